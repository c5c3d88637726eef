package device

import (
	"errors"
	"io"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/quorate-pki/quorate/console"
	"github.com/quorate-pki/quorate/internal/testkit"
)

func TestExport(t *testing.T) {
	pages := map[string]*console.Inventory{
		"":  {Devices: []console.InventoryDevice{{Serial: "A-1"}}, Next: 9},
		"9": {Next: 7},
		"7": {Devices: []console.InventoryDevice{{Serial: "=1+1"}}},
	}
	fetch := func(query url.Values) (*console.Inventory, error) {
		if page := pages[query.Get("before")]; page != nil {
			return page, nil
		}
		return nil, errors.New("the node is gone")
	}
	path := filepath.Join(t.TempDir(), "devices.csv")
	if got := testkit.Must(export(path, url.Values{}, fetch, io.Discard)); got.Exported != 2 {
		t.Errorf("exported %d devices, want 2", got.Exported)
	}
	delete(pages, "7")
	if _, err := export(path, url.Values{}, fetch, io.Discard); err == nil {
		t.Error("an incomplete export has succeeded")
	}
	if got := testkit.Must(os.ReadFile(path)); !regexp.MustCompile(`^serial,.*\nA-1,.*\n'=1\+1,.*\n$`).Match(got) {
		t.Errorf("the file has:\n%s", got)
	}
}
