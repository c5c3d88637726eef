package mirror_test

import (
	"archive/tar"
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/client/mirror"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/devnet/devnettest"
)

func TestImport(t *testing.T) {
	n, other := devnettest.Start(t, 1), devnettest.Start(t, 1)
	export := func(of *devnettest.Net, sync bool) []byte {
		m := testkit.Must(mirror.Open(mirror.Config{Client: of.Client, Dir: t.TempDir(), MaxAge: time.Hour}))
		defer m.Close()
		if sync {
			testkit.Check(t, m.Sync(t.Context()))
		}
		var archive bytes.Buffer
		testkit.Check(t, m.Export(&archive))
		return archive.Bytes()
	}
	ofAnother, empty := export(other, true), export(n, false)
	before := n.PublishFor(t, "ACME-A", "op-one")
	seen := 0
	cfg := mirror.Config{Client: n.Client, Dir: t.TempDir(), MaxAge: time.Hour, Rebuild: true,
		Hooks: []mirror.Hook{{Name: "count", Apply: func(*mirror.Tx, *mirror.Entry) error { seen++; return nil }}}}
	source := testkit.Must(mirror.Open(cfg))
	defer source.Close()
	testkit.Check(t, source.Sync(t.Context()))
	var good, escaping bytes.Buffer
	testkit.Check(t, source.Export(&good))
	copied := seen
	after := n.PublishFor(t, "ACME-B", "op-one")

	archive := tar.NewWriter(&escaping)
	testkit.Check(t, archive.WriteHeader(&tar.Header{Name: "../outside"}))
	testkit.Check(t, archive.Close())
	parent := t.TempDir()
	cfg.Dir = filepath.Join(parent, "mirror")
	plain := cfg
	plain.Hooks = nil
	for _, c := range []struct {
		name, want string
		archive    []byte
	}{
		{"another log", "checking the copy", ofAnother},
		{"no entries", "it is empty", empty},
		{"other hooks", "it was built for", good.Bytes()},
		{"truncated", "unexpected EOF", good.Bytes()[:600]},
		{"a path", "not a file of a mirror", escaping.Bytes()},
	} {
		_, err := mirror.Import(t.Context(), plain, bytes.NewReader(c.archive))
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %v, want %q", c.name, err, c.want)
		}
		if left := testkit.Must(os.ReadDir(parent)); len(left) > 0 {
			t.Fatalf("%s: the import left %v", c.name, left)
		}
	}

	size := testkit.Must(mirror.Import(t.Context(), cfg, bytes.NewReader(good.Bytes())))
	if size != uint64(seen) || seen == copied {
		t.Errorf("the two mirrors read %d entries together, and the copy covers %d", seen, size)
	}
	m := testkit.Must(mirror.Open(cfg))
	defer m.Close()
	for _, der := range [][]byte{before.DER, after.DER} {
		if testkit.Must(m.Lookup(ledger.Sum(der), time.Now())) == nil {
			t.Error("the copy lacks a certificate")
		}
	}
	if _, err := mirror.Import(t.Context(), cfg, &good); err == nil {
		t.Error("an import replaced a mirror that is in use")
	}
}
