package tilestore_test

import (
	"bytes"
	"fmt"
	"os"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger/tilestore"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

type countingFS struct {
	vfs.FS
	opened, read int // files and bytes
}

func (c *countingFS) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	c.opened++
	f, err := c.FS.Open(name, opts...)
	return countingFile{f, c}, err
}

type countingFile struct {
	vfs.File
	of *countingFS
}

func (f countingFile) ReadAt(p []byte, offset int64) (int, error) {
	n, err := f.File.ReadAt(p, offset)
	f.of.read += n
	return n, err
}

// TestEntryReadsOneGroup checks that a request for a receipt cannot make a node decompress a whole bundle.
func TestEntryReadsOneGroup(t *testing.T) {
	const size = 2000
	fs := &countingFS{FS: vfs.NewMem()}
	s := testkit.Must(tilestore.Open(fs, "/", "/log", 0))
	defer s.Close()
	var newEntries [][]byte
	for i := range tlog.TileWidth {
		newEntries = append(newEntries, randomBytes(i, size))
	}
	testkit.Check(t, s.Append(newEntries))
	for _, i := range []uint64{255, 0, 100} {
		fs.read = 0
		if entry, err := s.Entry(i); err != nil || !bytes.Equal(entry, newEntries[i]) {
			t.Errorf("entry %d differs: %v", i, err)
		}
		if fs.read < size || fs.read > 20*size {
			t.Errorf("entry %d needed %d bytes of the file", i, fs.read)
		}
	}
}

func TestDamagedBundleIsNotServed(t *testing.T) {
	dir := t.TempDir()
	s := testkit.Must(tilestore.Open(vfs.Default, dir, dir+"/log", 0))
	defer s.Close()
	var newEntries [][]byte
	for i := range tlog.TileWidth {
		newEntries = append(newEntries, randomBytes(i, 100))
	}
	testkit.Check(t, s.Append(newEntries))
	tile := tlog.Tile{Level: tlog.EntriesLevel, Width: tlog.TileWidth}
	file := testkit.Must(s.Compressed(0))
	file[len(file)/2] ^= 1
	testkit.Check(t, os.WriteFile(dir+"/log/"+tilestore.FileName(tile), file, 0o600))
	_, plainErr := s.ReadTile(tile)
	if _, err := s.Compressed(0); err == nil || plainErr == nil {
		t.Errorf("a damaged bundle gets the errors %v and %v", err, plainErr)
	}
}

func TestEntryKeepsRecentGroups(t *testing.T) {
	const bundles = 32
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
	// The second pass finds that the first groups were evicted.
	for range 2 {
		fs.opened = 0
		for i, want := range newEntries {
			for range 2 {
				entry, err := s.Entry(uint64(i))
				if err != nil || string(entry) != string(want) {
					t.Fatalf("Entry(%d) = %q, %v", i, entry, err)
				}
				clear(entry) // This must not change the kept group.
			}
		}
		if fs.opened != 16*bundles {
			t.Errorf("reading %d bundles of 16 groups opened %d files", bundles, fs.opened)
		}
	}
}
