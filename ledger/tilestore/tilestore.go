// Package tilestore stores a log's entries and hash tiles in files. Nodes use it for their log, and auditors for their
// copy.
//
// Each full entry bundle and full hash tile is written once, at its C2SP tlog-tiles path, so other tools can read or
// serve the directory. A bundle is compressed with gzip, and its name ends in ".gz". The package does not interpret or
// verify entries. After opening a store, the caller must compare [Store.Root] with the root in its own index.
package tilestore

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/internal/durable/durablefs"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// A Store holds a log's entries and tiles. The entries of the incomplete last bundle are in an append-only file named
// "edge", after the bundle's u64 number. Partial hash tiles are computed when the store is opened and kept in memory.
//
// Entries are durable when Append returns. Reads may run concurrently with one Append, but must stay within a tree size
// that the caller's index has committed.
type Store struct {
	fs   vfs.FS
	dir  string
	edge vfs.File // used only by the appending goroutine
	made []string // directories known to be durable; used only by the appending goroutine

	groupReads chan struct{} // semaphore that limits the groups that are decompressed concurrently
	// recent has the groups that were read last, each at its number modulo the length. A proof reads the same entry
	// several times, and devices that were published together tend to be looked up together.
	recent [256]atomic.Pointer[group]

	mu      sync.RWMutex
	tree    *tlog.TileTree
	number  uint64            // number of the bundle in which entries starts
	entries [][]byte          // entries that are not yet in a durable full bundle
	fresh   map[string][]byte // completed hash tiles that are not yet durable, but must be visible to readers
	cache   map[string][]byte // full hash tiles
}

// A group is the part of a full bundle that is decompressed at once. It never changes.
type group struct {
	number  uint64 // the log index of its first entry, divided by groupSize
	entries [][]byte
}

const (
	cacheTiles = 1 << 11 // full hash tiles kept in memory: at most 16 MiB

	// MaxBundle is the maximum size of an entry bundle, in bytes.
	MaxBundle = tlog.TileWidth * (2 + ledger.MaxEntry)

	maxGroupReads  = 8        // groups that are decompressed concurrently, of at most 1 MiB each
	maxRecentGroup = 64 << 10 // size in bytes of the largest group in Store.recent, so that it has about 16 MiB
)

// Open opens or creates the store in dir, which must be below the existing directory root. size is the number of
// entries that the caller's index has committed. Open ignores any later entries, which the caller will append again.
func Open(fsys vfs.FS, root, dir string, size uint64) (*Store, error) {
	t := &Store{
		fs:         fsys,
		dir:        dir,
		number:     size / tlog.TileWidth,
		fresh:      map[string][]byte{},
		cache:      map[string][]byte{},
		groupReads: make(chan struct{}, maxGroupReads),
	}
	if err := durablefs.MkdirAll(fsys, root, path.Join(dir, "tile")); err != nil {
		return nil, fmt.Errorf("opening the tile store: %w", err)
	}
	var err error
	if t.entries, err = t.recoverEdge(size); err != nil {
		return nil, fmt.Errorf("opening the log in %s: %w", dir, err)
	}
	if t.tree, err = tlog.OpenTileTree(edgeReader{t, size}, size); err != nil {
		return nil, fmt.Errorf("opening the log in %s: %w", dir, err)
	}
	if err := t.replaceEdge(size / tlog.TileWidth); err != nil {
		return nil, fmt.Errorf("opening the log in %s: %w", dir, err)
	}
	return t, nil
}

// recoverEdge returns the entries of the last, incomplete bundle of a tree with the given size. They are normally in
// the edge file. If a crash happened after the bundle was completed but before the index committed, they are in the
// full bundle.
func (t *Store) recoverEdge(size uint64) ([][]byte, error) {
	number := size / tlog.TileWidth
	want := int(size % tlog.TileWidth)
	if want == 0 {
		return nil, nil
	}
	data, err := durablefs.Read(t.fs, path.Join(t.dir, layout.Edge), layout.EdgeHeader+MaxBundle)
	if err != nil {
		return nil, fmt.Errorf("reading the edge file: %w", err)
	}
	if len(data) < layout.EdgeHeader {
		return nil, errors.New("the edge file is truncated")
	}
	if at := binary.BigEndian.Uint64(data); at > number {
		return t.stored(number, want)
	} else if at < number {
		return nil, fmt.Errorf("the edge file holds bundle %d, but the index expects bundle %d", at, number)
	}
	entries, _ := SplitPrefix(data[layout.EdgeHeader:])
	if len(entries) < want {
		return nil, fmt.Errorf("bundle %d has %d entries, but the index expects %d", number, len(entries), want)
	}
	return slices.Clip(entries[:want]), nil
}

// SplitPrefix splits a bundle into entries. It leaves out a last entry that a crash has truncated, and returns the
// number of bytes that it has left out.
func SplitPrefix(data []byte) (out [][]byte, rest int) {
	for len(data) >= 2 {
		n := int(binary.BigEndian.Uint16(data))
		if len(data) < 2+n {
			break
		}
		out = append(out, data[2:2+n:2+n])
		data = data[2+n:]
	}
	return out, len(data)
}

// edgeReader provides the partial tiles that OpenTileTree needs. It computes them from the level below.
type edgeReader struct {
	t    *Store
	size uint64
}

func (r edgeReader) ReadTile(tile tlog.Tile) ([]byte, error) {
	if tile.Level == 0 {
		var out []byte
		for _, e := range r.t.entries[:tile.Width] {
			h := tlog.LeafHash(e)
			out = append(out, h[:]...)
		}
		return out, nil
	}
	var out []byte
	for i := range uint64(tile.Width) {
		below, err := r.t.readFile(tlog.Tile{
			Level: tile.Level - 1,
			Index: tile.Index*tlog.TileWidth + i,
			Width: tlog.TileWidth,
		})
		if err != nil {
			return nil, err
		}
		hashes := make([]tlog.Hash, tlog.TileWidth)
		for k := range hashes {
			copy(hashes[k][:], below[k*32:])
		}
		h := tlog.Root(hashes)
		out = append(out, h[:]...)
	}
	return out, nil
}

// Append appends entries to the log and makes them durable.
func (t *Store) Append(newEntries [][]byte) error {
	hashes := make([]tlog.Hash, len(newEntries))
	for i, l := range newEntries {
		hashes[i] = tlog.LeafHash(l)
	}
	return t.write(newEntries, t.add(newEntries, hashes))
}

// AppendHashed is like Append for a caller that already has the entries' leaf hashes and the expected root. If the
// resulting root differs, it writes nothing and returns an error. The store must then be reopened before further use.
func (t *Store) AppendHashed(newEntries [][]byte, hashes []tlog.Hash, root tlog.Hash) error {
	if len(hashes) != len(newEntries) {
		return fmt.Errorf("got %d hashes for %d entries", len(hashes), len(newEntries))
	}
	files := t.add(newEntries, hashes)
	if t.tree.Root() != root {
		return errors.New("the entries do not produce the expected root")
	}
	return t.write(newEntries, files)
}

// add appends entries in memory and returns the hash tiles that they complete.
func (t *Store) add(newEntries [][]byte, hashes []tlog.Hash) (files []durablefs.File) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, h := range hashes {
		for _, d := range t.tree.Append(h) {
			t.fresh[d.Tile.Path()] = d.Data
			files = append(files, durablefs.File{Name: d.Tile.Path(), Data: d.Data})
		}
	}
	t.entries = append(t.entries, newEntries...)
	return files
}

// write makes the entries and tiles from add durable.
func (t *Store) write(newEntries [][]byte, files []durablefs.File) error {
	if len(t.entries) >= tlog.TileWidth {
		return t.complete(files)
	}
	if len(newEntries) == 0 {
		return nil
	}
	unwritten, err := appendBundle(make([]byte, 0, bundleSize(newEntries)), newEntries)
	if err != nil {
		return err
	}
	if _, err := t.edge.Write(unwritten); err != nil {
		return fmt.Errorf("writing the edge: %w", err)
	}
	// A crash before the sync may leave some of these entries in the file. That is safe, because the index has not
	// committed them.
	if err := t.edge.Sync(); err != nil {
		return fmt.Errorf("writing the edge: %w", err)
	}
	return nil
}

// complete writes the full bundles and the completed hash tiles. It then writes a new edge file with the remaining
// entries.
func (t *Store) complete(tiles []durablefs.File) error {
	n := len(t.entries) / tlog.TileWidth
	bundles := make([]durablefs.File, n)
	errs := make([]error, n)
	// A block waits for this function, so the bundles are compressed while the disk syncs the hash tiles.
	var compressing sync.WaitGroup
	for i := range n {
		bundles[i] = durablefs.File{Name: bundleName(t.number + uint64(i)), Given: true}
		compressing.Go(func() { bundles[i].Data, errs[i] = Compress(t.entries[i*tlog.TileWidth:][:tlog.TileWidth]) })
	}
	err := t.writeFiles(tiles)
	compressing.Wait()
	if err != nil {
		return fmt.Errorf("writing tiles: %w", err)
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("writing tiles: %w", err)
	}
	if err := t.writeFiles(bundles); err != nil {
		return fmt.Errorf("writing tiles: %w", err)
	}
	t.mu.Lock()
	t.number += uint64(n)
	t.entries = slices.Clone(t.entries[n*tlog.TileWidth:])
	clear(t.fresh)
	t.mu.Unlock()
	// A crash at this point leaves the same entries in both the old edge file and the full bundle, which recoverEdge
	// handles.
	return t.replaceEdge(t.number)
}

func bundleName(number uint64) string {
	return FileName(tlog.Tile{Level: tlog.EntriesLevel, Index: number})
}

// writeFiles durably writes files whose names are relative to the store's directory.
func (t *Store) writeFiles(files []durablefs.File) error {
	for i := range files {
		files[i].Name = path.Join(t.dir, files[i].Name)
		if err := t.mkdir(path.Dir(files[i].Name)); err != nil {
			return err
		}
	}
	return durablefs.ReplaceAll(t.fs, files)
}

// bundleSize returns the size of entries when they are encoded as a bundle.
func bundleSize(entries [][]byte) (n int) {
	for _, e := range entries {
		n += 2 + len(e)
	}
	return n
}

// appendBundle appends the bundle encoding of entries to out.
func appendBundle(out []byte, entries [][]byte) (_ []byte, err error) {
	for _, e := range entries {
		if out, err = tlog.AppendBundleEntry(out, e); err != nil {
			return nil, err
		}
	}
	return out, nil
}

// mkdir creates a directory durably. It remembers recent directories, because each one receives a thousand tiles.
func (t *Store) mkdir(dir string) error {
	if slices.Contains(t.made, dir) {
		return nil
	}
	if err := durablefs.MkdirAll(t.fs, t.dir, dir); err != nil {
		return err
	}
	t.made = append(t.made[max(0, len(t.made)-7):], dir) // eight is enough for the directories in use at one time
	return nil
}

// replaceEdge rewrites the edge file for the given bundle number, from the entries in memory.
func (t *Store) replaceEdge(number uint64) error {
	if t.edge != nil {
		old := t.edge
		t.edge = nil // never close it twice, even if a later step fails
		if err := old.Close(); err != nil {
			return fmt.Errorf("closing the edge file: %w", err)
		}
	}
	data, err := appendBundle(binary.BigEndian.AppendUint64(make([]byte, 0, layout.EdgeHeader+bundleSize(t.entries)),
		number), t.entries)
	if err != nil {
		return err
	}
	name := path.Join(t.dir, layout.Edge)
	if err := durablefs.ReplaceAll(t.fs, []durablefs.File{{Name: name, Data: data, Given: true}}); err != nil {
		return fmt.Errorf("replacing the edge file: %w", err)
	}
	f, err := durablefs.OpenAppend(t.fs, name)
	if err != nil {
		return fmt.Errorf("opening the edge file: %w", err)
	}
	t.edge = f
	return nil
}

// readFile returns a full hash tile.
func (t *Store) readFile(tile tlog.Tile) ([]byte, error) {
	t.mu.RLock()
	data, ok := t.fresh[tile.Path()]
	if !ok {
		data, ok = t.cache[tile.Path()]
	}
	t.mu.RUnlock()
	if ok {
		return data, nil
	}
	data, err := durablefs.Read(t.fs, path.Join(t.dir, tile.Path()), MaxBundle)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, ledger.ErrNotFound
	}
	if err != nil {
		return nil, fmt.Errorf("reading tile %s: %w", tile.Path(), err)
	}
	if len(data) != tlog.TileWidth*32 {
		return nil, fmt.Errorf("tile %s has %d bytes", tile.Path(), len(data))
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.cache) >= cacheTiles {
		clear(t.cache)
	}
	t.cache[tile.Path()] = data
	return data, nil
}

// ReadTile implements tlog.TileReader for all hash tiles and entry bundles that have been appended.
func (t *Store) ReadTile(tile tlog.Tile) ([]byte, error) {
	if tile.Level < 0 {
		return t.bundle(tile)
	}
	t.mu.RLock()
	data, err := t.tree.ReadTile(tile)
	t.mu.RUnlock()
	if err == nil {
		return data, nil
	}
	if data, err = t.readFile(tile.Full()); err != nil {
		return nil, err
	}
	return data[:tile.Width*32], nil
}

// atEdge returns the entries in memory, and reports whether they belong to the bundle with the given index.
func (t *Store) atEdge(index uint64) (entries [][]byte, ok bool) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.entries, t.number == index
}

// bundle returns the first tile.Width entries of a bundle, encoded.
func (t *Store) bundle(tile tlog.Tile) (_ []byte, err error) {
	entries, edge := t.atEdge(tile.Index)
	if !edge {
		if entries, err = t.stored(tile.Index, tile.Width); err != nil {
			return nil, err
		}
	}
	if len(entries) < tile.Width {
		return nil, ledger.ErrNotFound
	}
	return appendBundle(make([]byte, 0, bundleSize(entries[:tile.Width])), entries[:tile.Width])
}

// stored returns the first n entries in the file of a full bundle.
func (t *Store) stored(bundle uint64, n int) (entries [][]byte, _ error) {
	if n == tlog.TileWidth { // A cache keeps a full bundle for ever.
		if _, err := t.Compressed(bundle); err != nil {
			return nil, err
		}
	}
	for number := bundle * groups; len(entries) < n; number++ {
		group, err := t.group(number)
		if err != nil {
			return nil, err
		}
		entries = append(entries, group...)
	}
	return entries[:n], nil
}

// group returns the entries of a group, which share one buffer. The caller must not change them.
func (t *Store) group(number uint64) ([][]byte, error) {
	recent := &t.recent[number%uint64(len(t.recent))]
	if g := recent.Load(); g != nil && g.number == number {
		return g.entries, nil
	}
	t.groupReads <- struct{}{}
	defer func() { <-t.groupReads }()
	name := path.Join(t.dir, bundleName(number/groups))
	file, err := t.fs.Open(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, ledger.ErrNotFound
	}
	if err != nil {
		return nil, err
	}
	defer file.Close()
	data, err := appendGroup(make([]byte, 0, 16<<10), file, int(number%groups))
	if err != nil {
		return nil, fmt.Errorf("reading %s: %w", name, err)
	}
	entries, _ := SplitPrefix(data)
	if len(data) <= maxRecentGroup {
		recent.Store(&group{number, entries})
	}
	return entries, nil
}

// Compressed returns the file of a full bundle, which is a gzip stream. It fails if the file is damaged, because a
// cache would keep that answer.
func (t *Store) Compressed(bundle uint64) ([]byte, error) {
	file, err := durablefs.Read(t.fs, path.Join(t.dir, bundleName(bundle)), MaxFile)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, ledger.ErrNotFound
	}
	if err != nil {
		return nil, err
	}
	return file, verifyChecksum(file)
}

// Entry returns the log entry at index, or ledger.ErrNotFound. The caller must not modify it. The result does not keep
// other entries in memory.
func (t *Store) Entry(index uint64) ([]byte, error) {
	if entries, ok := t.atEdge(index / tlog.TileWidth); ok {
		if i := int(index % tlog.TileWidth); i < len(entries) {
			return entries[i], nil
		}
		return nil, ledger.ErrNotFound
	}
	entries, err := t.group(index / groupSize)
	if err != nil {
		return nil, err
	}
	return bytes.Clone(entries[index%groupSize]), nil
}

// Root returns the Merkle root of all appended entries. It must not be called concurrently with Append.
func (t *Store) Root() tlog.Hash { return t.tree.Root() }

// Frontier returns the right edge of the tree. It must not be called concurrently with Append.
func (t *Store) Frontier() tlog.Frontier { return t.tree.Frontier() }

// Close closes the store, which must not be used afterwards.
func (t *Store) Close() error {
	if t.edge == nil {
		return nil
	}
	return t.edge.Close()
}
