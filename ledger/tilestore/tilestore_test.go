package tilestore_test

import (
	"bytes"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/tilestore"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// TestAppendHashedChecksRoot checks that AppendHashed writes the same tiles as computing the hashes would, and writes
// nothing if the hashes give a different root.
func TestAppendHashedChecksRoot(t *testing.T) {
	var newEntries [][]byte
	var hashes []tlog.Hash
	for i := range 2*tlog.TileWidth + 3 {
		newEntries = append(newEntries, fmt.Appendf(nil, "entry %d", i))
		hashes = append(hashes, tlog.LeafHash(newEntries[i]))
	}
	root := tlog.Root(hashes)
	open := func(fs vfs.FS, size int) *tilestore.Store {
		s, err := tilestore.Open(fs, "", "log", uint64(size))
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	for _, cut := range []int{1, tlog.TileWidth, len(newEntries)} { // within the edge, and beyond it
		fs := vfs.NewMem()
		s := open(fs, 0)
		if err := s.AppendHashed(newEntries[:cut], hashes[:cut], tlog.Root(hashes[:cut])); err != nil {
			t.Fatal(err)
		}
		if err := s.Append(newEntries[cut:]); err != nil {
			t.Fatal(err)
		}
		if s = open(fs, len(newEntries)); s.Root() != root {
			t.Errorf("cut at %d: the root on disk differs", cut)
		}
		for i, want := range newEntries {
			if got, err := s.Entry(uint64(i)); err != nil || string(got) != string(want) {
				t.Fatalf("cut at %d: entry %d is %q: %v", cut, i, got, err)
			}
		}
	}
	wrong := append([]tlog.Hash{hashes[1]}, hashes[1:]...)
	for name, given := range map[string][]tlog.Hash{"another entry's": wrong, "one too few": hashes[1:]} {
		fs := vfs.NewMem()
		if err := open(fs, 0).AppendHashed(newEntries, given, root); err == nil {
			t.Errorf("%s hash was accepted", name)
		}
		if names, err := fs.List("log/tile"); err != nil || len(names) > 0 {
			t.Errorf("%s hash: tiles are written: %v %v", name, names, err)
		}
	}
}

// largeLog returns a log with two full bundles of large entries, and a few more entries.
func largeLog(t *testing.T, fs vfs.FS) (*tilestore.Store, [][]byte) {
	t.Helper()
	var newEntries [][]byte
	for i := range 2*tlog.TileWidth + 3 {
		newEntries = append(newEntries, bytes.Repeat([]byte{byte(i), byte(i >> 8)}, 30_000))
	}
	s, err := tilestore.Open(fs, "", "log", 0)
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Append(newEntries); err != nil {
		t.Fatal(err)
	}
	return s, newEntries
}

// TestEntryBundlesOfAnyWidth checks that a bundle of any width has the right entries, whether or not it is stored as a
// file.
func TestEntryBundlesOfAnyWidth(t *testing.T) {
	s, newEntries := largeLog(t, vfs.NewMem())
	for _, tile := range []tlog.Tile{
		{Index: 0, Width: 256},
		{Index: 1, Width: 256},
		{Index: 1, Width: 7},
		{Index: 2, Width: 3},
		{Index: 2, Width: 1},
	} {
		tile.Level = tlog.EntriesLevel
		data, err := s.ReadTile(tile)
		if err != nil {
			t.Fatal(err)
		}
		entries, err := tlog.SplitBundle(data)
		first := int(tile.Index) * tlog.TileWidth
		if err != nil || !slices.EqualFunc(entries, newEntries[first:first+tile.Width], bytes.Equal) {
			t.Errorf("%s: got %d entries that differ, %v", tile.Path(), len(entries), err)
		}
	}
	for _, tile := range []tlog.Tile{{Index: 2, Width: 4}, {Index: 3, Width: 1}} {
		tile.Level = tlog.EntriesLevel
		if _, err := s.ReadTile(tile); !errors.Is(err, ledger.ErrNotFound) {
			t.Errorf("%s: %v", tile.Path(), err)
		}
	}
	if _, err := s.Entry(uint64(len(newEntries))); !errors.Is(err, ledger.ErrNotFound) {
		t.Errorf("the entry after the last: %v", err)
	}
}

// TestEntryDoesNotRetainBundle checks that keeping an entry of 60 kB does not keep its group of 1 MB in memory.
func TestEntryDoesNotRetainBundle(t *testing.T) {
	s, _ := largeLog(t, vfs.NewMem())
	used := func() uint64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return m.HeapAlloc
	}
	before := used()
	var kept [][]byte
	for i := range uint64(10) {
		entry, err := s.Entry(16 * i)
		if err != nil {
			t.Fatal(err)
		}
		kept = append(kept, entry)
	}
	if more := int64(used() - before); more > 5<<20 {
		t.Errorf("%d entries keep %d MiB", len(kept), more>>20)
	}
	runtime.KeepAlive(kept)
	runtime.KeepAlive(s)
}

// concurrencyFS counts the files that are open at once.
type concurrencyFS struct {
	vfs.FS
	open, most atomic.Int64
}

func (c *concurrencyFS) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	f, err := c.FS.Open(name, opts...)
	n := c.open.Add(1)
	for most := c.most.Load(); n > most && !c.most.CompareAndSwap(most, n); most = c.most.Load() {
	}
	time.Sleep(time.Millisecond) // let other readers overlap
	return &countedFile{f, c}, err
}

type countedFile struct {
	vfs.File
	of *concurrencyFS
}

func (f *countedFile) Close() error {
	f.of.open.Add(-1)
	return f.File.Close()
}

// TestConcurrentBundleReadsAreBounded checks that only a few groups are in memory, however many callers read single
// entries.
func TestConcurrentBundleReadsAreBounded(t *testing.T) {
	fs := &concurrencyFS{FS: vfs.NewMem()}
	s, newEntries := largeLog(t, fs)
	fs.most.Store(0)
	var all sync.WaitGroup
	for i := range uint64(40) {
		all.Go(func() {
			if entry, err := s.Entry(i); err != nil || !bytes.Equal(entry, newEntries[i]) {
				t.Errorf("entry %d differs: %v", i, err)
			}
		})
	}
	all.Wait()
	if n := fs.most.Load(); n < 2 || n > 8 {
		t.Errorf("%d groups were read at once", n)
	}
}
