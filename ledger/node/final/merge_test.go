package final

import (
	"log/slog"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/internal/pebbledb"
	"github.com/quorate-pki/quorate/internal/testkit"
)

// A heldFS makes compactions wait until release is closed.
type heldFS struct {
	vfs.FS
	release chan struct{}
}

func (h heldFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if category == "pebble-compaction" {
		<-h.release
	}
	return h.FS.Create(name, category)
}

func TestMergeDuringACompaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fsys := heldFS{vfs.NewMem(), make(chan struct{})}
		options := &pebble.Options{FS: fsys, L0CompactionThreshold: 4, LBaseMaxBytes: 20_000,
			FormatMajorVersion: pebble.FormatNewest}
		db := testkit.Must(pebbledb.Open("index", options, slog.New(slog.DiscardHandler)))
		defer db.Close()
		testkit.Check(t, db.Set([]byte("m"), make([]byte, 1<<20), nil))
		for range 3 {
			testkit.Check(t, db.Set([]byte("a"), nil, nil))
			testkit.Check(t, db.Set([]byte("z"), nil, nil))
			testkit.Check(t, db.Flush())
			synctest.Wait()
		}
		merged := make(chan error)
		go func() { merged <- (&index{db}).merge(t.Context()) }()
		synctest.Wait()
		close(fsys.release)
		testkit.Check(t, <-merged)
		if tables := db.Metrics().ReadAmp(); tables != 1 {
			t.Errorf("a lookup reads %d tables", tables)
		}
	})
}
