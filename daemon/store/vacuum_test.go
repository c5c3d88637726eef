//go:build e2e

package store_test

import (
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/daemon/store/servicedb"
	"github.com/quorate-pki/quorate/e2e/harness"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
)

// TestErasureGuide shows that a large file keeps parts of deleted rows after Scrub, and that the guide's command
// removes them.
func TestErasureGuide(t *testing.T) {
	testtier.Peer(t, "sqlite3")
	ctx, dir := t.Context(), t.TempDir()
	path := filepath.Join(dir, "corp", "state", "service.db")
	testkit.Check(t, os.MkdirAll(filepath.Dir(path), 0o700))
	db := testkit.Must(servicedb.Open(ctx, path))
	testkit.Must(db.Exec(`CREATE TABLE notes (note TEXT PRIMARY KEY)`))
	random := rand.New(rand.NewPCG(1, 1))
	testkit.Check(t, store.NewStatements(db).Transact(ctx, func(tx *store.Tx) error {
		for i := range 20000 {
			word := "-stays"
			if i%4 == 0 {
				word = "-leaver"
			}
			tx.Change(`INSERT INTO notes VALUES ($1)`, fmt.Sprint(random.Uint64(), strings.Repeat(word, 1+i%9)))
		}
		return nil
	}))
	testkit.Must(db.Exec(`DELETE FROM notes WHERE note LIKE '%-leaver'`))
	testkit.Check(t, store.Scrub(ctx, db))
	testkit.Check(t, db.Close())
	if filesWith(path, "-leaver") == nil {
		t.Fatal("the file has no traces, so the guide's command has nothing to remove")
	}

	section := harness.Section(t, "../../docs/guides/operator/persons.md", "### Remove the last traces from SQLite")
	cmd := exec.CommandContext(ctx, "sh", "-ec", harness.Blocks(section, "sh")[0])
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	if left := filesWith(path, "-leaver"); left != nil {
		t.Errorf("deleted rows are still in %q", left)
	}
	db = testkit.Must(servicedb.Open(ctx, path))
	defer db.Close()
	if n := countNotes(ctx, db); n != 15000 {
		t.Errorf("the table has %d rows, want 15000", n)
	}
}
