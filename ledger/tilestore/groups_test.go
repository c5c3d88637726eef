package tilestore_test

import (
	"fmt"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/ledger/tilestore"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

type countingFS struct {
	vfs.FS
	opened int
}

func (c *countingFS) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	c.opened++
	return c.FS.Open(name, opts...)
}

func TestEntryKeepsRecentBundles(t *testing.T) {
	const bundles = 40
	fs := &countingFS{FS: vfs.NewMem()}
	s, err := tilestore.Open(fs, "/", "/log", 0)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	var newEntries [][]byte
	for i := range bundles * tlog.TileWidth {
		newEntries = append(newEntries, fmt.Append(nil, i))
	}
	if err := s.Append(newEntries); err != nil {
		t.Fatal(err)
	}
	// The second pass finds that the first bundles were evicted.
	for range 2 {
		fs.opened = 0
		for i, want := range newEntries {
			for range 2 {
				entry, err := s.Entry(uint64(i))
				if err != nil || string(entry) != string(want) {
					t.Fatalf("Entry(%d) = %q, %v", i, entry, err)
				}
				clear(entry) // This must not change the kept bundle.
			}
		}
		if fs.opened != bundles {
			t.Errorf("reading %d bundles opened %d files", bundles, fs.opened)
		}
	}
}
