// Package tilestore keeps a log's entries and tiles in files: a node's, and an auditor's copy of it. Full bundles and
// full hash tiles are files under their C2SP paths (tlog-tiles), written once, so that a directory can be served, or
// read, by whoever knows those. It knows no PKI and verifies nothing: whoever opens it compares Root with what an index
// beside it says.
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

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// Store is a log's entries and tiles. What is not full yet is one append-only file, `edge`: u64 bundle number, then the
// bundle's entries so far, in bundle form; partial hash tiles are computed from it and live in memory.
//
// Leaves are durable when append returns. Readers may ask only within a size that the index committed to.
type Store struct {
	fs   vfs.FS
	dir  string
	edge vfs.File // owned by Append
	made []string // directories that are durable; owned by Append

	single chan struct{} // has one for each bundle that is read for one of its entries
	recent recentBundles

	mu      sync.RWMutex
	tree    *tlog.TileTree
	number  uint64            // of the bundle that entries begin with
	entries [][]byte          // of the bundle that is not full, behind those that are full and not durable as files yet
	fresh   map[string][]byte // hash tiles completed and not durable yet: readers must not miss them
	cache   map[string][]byte // full hash tiles
}

const (
	cacheTiles = 1 << 11 // full hash tiles kept in memory: at most 16 MiB

	// MaxBundle is the largest an entry bundle can be, in bytes.
	MaxBundle = tlog.TileWidth * (2 + ledger.MaxEntry)

	maxSingle = 8 // bundles that are read at once for one entry of each
)

// Open brings the files below dir to size, which the index committed to: what lies beyond is ignored and will be
// rewritten identical.
func Open(fsys vfs.FS, root, dir string, size uint64) (*Store, error) {
	t := &Store{fs: fsys, dir: dir, number: size / tlog.TileWidth, fresh: map[string][]byte{}, cache: map[string][]byte{}, single: make(chan struct{}, maxSingle)}
	if err := durable.MkdirAll(fsys, root, path.Join(dir, "tile")); err != nil {
		return nil, err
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

// recoverEdge returns the entries of the bundle that size cuts. They are in the edge file, or, when a crash came
// after the bundle was completed and before the index committed, in the full bundle.
func (t *Store) recoverEdge(size uint64) ([][]byte, error) {
	number, want := size/tlog.TileWidth, int(size%tlog.TileWidth)
	if want == 0 {
		return nil, nil
	}
	data, err := durable.Read(t.fs, path.Join(t.dir, layout.Edge), layout.EdgeHeader+MaxBundle)
	if err != nil {
		return nil, err
	}
	if len(data) < layout.EdgeHeader {
		return nil, errors.New("the edge file is cut")
	}
	var entries [][]byte
	if at := binary.BigEndian.Uint64(data); at > number {
		if data, err = t.readFile(tlog.Tile{Level: tlog.EntriesLevel, Index: number, Width: tlog.TileWidth}); err != nil {
			return nil, err
		}
		if entries, err = tlog.SplitBundle(data); err != nil {
			return nil, err
		}
	} else if at < number {
		return nil, fmt.Errorf("the edge file is of bundle %d, the index of bundle %d", at, number)
	} else {
		entries = splitPrefix(data[layout.EdgeHeader:])
	}
	if len(entries) < want {
		return nil, fmt.Errorf("bundle %d has %d entries, the index %d", number, len(entries), want)
	}
	return slices.Clip(entries[:want]), nil
}

// splitPrefix splits a bundle whose last entry a crash may have cut.
func splitPrefix(data []byte) (out [][]byte) {
	for len(data) >= 2 {
		n := int(binary.BigEndian.Uint16(data))
		if len(data) < 2+n {
			break
		}
		out = append(out, data[2:2+n:2+n])
		data = data[2+n:]
	}
	return out
}

// edgeReader serves what OpenTileTree needs: partial tiles, computed from the tiles below them.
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
		below, err := r.t.readFile(tlog.Tile{Level: tile.Level - 1, Index: tile.Index*tlog.TileWidth + i, Width: tlog.TileWidth})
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

// Append makes leaves durable at the end of the log.
func (t *Store) Append(leaves [][]byte) error {
	hashes := make([]tlog.Hash, len(leaves))
	for i, l := range leaves {
		hashes[i] = tlog.LeafHash(l)
	}
	return t.write(leaves, t.add(leaves, hashes))
}

// AppendHashed is Append by who has the leaves' hashes, and the root that they lead to. It writes nothing that leads to
// another one; the log is of no use then until it is opened again.
func (t *Store) AppendHashed(leaves [][]byte, hashes []tlog.Hash, root tlog.Hash) error {
	if len(hashes) != len(leaves) {
		return fmt.Errorf("%d hashes of %d leaves", len(hashes), len(leaves))
	}
	files := t.add(leaves, hashes)
	if t.tree.Root() != root {
		return errors.New("the leaves lead to another root than was said")
	}
	return t.write(leaves, files)
}

// add takes leaves into memory and returns the hash tiles that they complete.
func (t *Store) add(leaves [][]byte, hashes []tlog.Hash) (files []durable.File) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, h := range hashes {
		for _, d := range t.tree.Append(h) {
			t.fresh[d.Tile.Path()] = d.Data
			files = append(files, durable.File{Name: d.Tile.Path(), Data: d.Data})
		}
	}
	t.entries = append(t.entries, leaves...)
	return files
}

// write makes durable what was added.
func (t *Store) write(leaves [][]byte, files []durable.File) error {
	if len(t.entries) >= tlog.TileWidth {
		return t.complete(files)
	}
	if len(leaves) == 0 {
		return nil
	}
	unwritten, err := appendBundle(make([]byte, 0, bundleSize(leaves)), leaves)
	if err != nil {
		return err
	}
	if _, err := t.edge.Write(unwritten); err != nil {
		return fmt.Errorf("writing the edge: %w", err)
	}
	// A crash before this leaves part of these entries; the index did not commit to them.
	if err := t.edge.Sync(); err != nil {
		return fmt.Errorf("writing the edge: %w", err)
	}
	return nil
}

// complete writes the bundles that are full, beside the hash tiles completed with them, then a new edge with the
// entries that are left.
func (t *Store) complete(files []durable.File) error {
	number, left := t.number, t.entries
	for ; len(left) >= tlog.TileWidth; number, left = number+1, left[tlog.TileWidth:] {
		full := left[:tlog.TileWidth]
		bundle, err := appendBundle(make([]byte, 0, bundleSize(full)), full)
		if err != nil {
			return err
		}
		tile := tlog.Tile{Level: tlog.EntriesLevel, Index: number, Width: tlog.TileWidth}
		files = append(files, durable.File{Name: tile.Path(), Data: bundle, Given: true})
	}
	for i := range files {
		files[i].Name = path.Join(t.dir, files[i].Name)
		if err := t.mkdir(path.Dir(files[i].Name)); err != nil {
			return err
		}
	}
	if err := durable.ReplaceAll(t.fs, files); err != nil {
		return err
	}
	t.mu.Lock()
	t.number, t.entries = number, slices.Clone(left)
	clear(t.fresh)
	t.mu.Unlock()
	// A crash before this leaves the old edge and the full bundle: the same entries twice.
	return t.replaceEdge(number)
}

// bundleSize is the length of entries in bundle form.
func bundleSize(entries [][]byte) (n int) {
	for _, e := range entries {
		n += 2 + len(e)
	}
	return n
}

// appendBundle appends entries in bundle form.
func appendBundle(out []byte, entries [][]byte) (_ []byte, err error) {
	for _, e := range entries {
		if out, err = tlog.AppendBundleEntry(out, e); err != nil {
			return nil, err
		}
	}
	return out, nil
}

// mkdir makes a directory durable, once: a thousand tiles follow.
func (t *Store) mkdir(dir string) error {
	if slices.Contains(t.made, dir) {
		return nil
	}
	if err := durable.MkdirAll(t.fs, t.dir, dir); err != nil {
		return err
	}
	t.made = append(t.made[max(0, len(t.made)-7):], dir) // as many as are in use at once: two, and one for each level above
	return nil
}

// replaceEdge writes the edge file anew for a bundle, with the entries in memory.
func (t *Store) replaceEdge(number uint64) error {
	if t.edge != nil {
		old := t.edge
		t.edge = nil // closed once, whatever comes
		if err := old.Close(); err != nil {
			return err
		}
	}
	data, err := appendBundle(binary.BigEndian.AppendUint64(make([]byte, 0, layout.EdgeHeader+bundleSize(t.entries)), number), t.entries)
	if err != nil {
		return err
	}
	name := path.Join(t.dir, layout.Edge)
	if err := durable.ReplaceAll(t.fs, []durable.File{{Name: name, Data: data, Given: true}}); err != nil {
		return err
	}
	f, err := durable.OpenAppend(t.fs, name)
	if err != nil {
		return err
	}
	t.edge = f
	return nil
}

func (t *Store) remember(tile tlog.Tile, data []byte) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.cache) >= cacheTiles {
		clear(t.cache)
	}
	t.cache[tile.Path()] = data
}

// readFile returns a full tile or bundle.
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
	data, err := durable.Read(t.fs, path.Join(t.dir, tile.Path()), MaxBundle)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, ledger.ErrNotFound
	}
	if err != nil {
		return nil, err
	}
	if tile.Level >= 0 && len(data) != tlog.TileWidth*32 {
		return nil, fmt.Errorf("tile %s has %d bytes", tile.Path(), len(data))
	}
	if tile.Level >= 0 {
		t.remember(tile, data)
	}
	return data, nil
}

// ReadTile implements tlog.TileReader for any tile of the log as far as it is appended.
func (t *Store) ReadTile(tile tlog.Tile) ([]byte, error) {
	if tile.Level < 0 {
		data, _, err := t.bundle(tile)
		return data, err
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

// atEdge returns the entries of a bundle that is not a file yet, as far as there are any.
func (t *Store) atEdge(index uint64) (entries [][]byte, ok bool) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.entries, t.number == index
}

// bundle returns the first Width entries of a bundle, and their bytes as they are served. They share memory, if they
// are of a file: one entry keeps all of it.
func (t *Store) bundle(tile tlog.Tile) (data []byte, entries [][]byte, err error) {
	entries, edge := t.atEdge(tile.Index)
	if !edge {
		if data, err = t.readFile(tile.Full()); err != nil {
			return nil, nil, err
		}
		if entries, err = tlog.SplitBundle(data); err != nil {
			return nil, nil, err
		}
	}
	if len(entries) < tile.Width {
		return nil, nil, ledger.ErrNotFound
	}
	entries = entries[:tile.Width]
	if !edge {
		return data[:bundleSize(entries)], entries, nil
	}
	data, err = appendBundle(make([]byte, 0, bundleSize(entries)), entries)
	return data, entries, err
}

// Entry returns one leaf. Unless its bundle was read recently, Entry reads the whole bundle, which may be 16 MiB. It
// therefore limits the concurrent reads, and returns a copy that does not keep the bundle in memory.
func (t *Store) Entry(index uint64) ([]byte, error) {
	at, i := index/tlog.TileWidth, int(index%tlog.TileWidth)
	if entries, ok := t.atEdge(at); ok {
		if i >= len(entries) {
			return nil, ledger.ErrNotFound
		}
		return entries[i], nil
	}
	if entries := t.recent.get(at); entries != nil {
		return bytes.Clone(entries[i]), nil
	}
	t.single <- struct{}{}
	defer func() { <-t.single }()
	_, entries, err := t.bundle(tlog.Tile{Level: tlog.EntriesLevel, Index: at, Width: tlog.TileWidth})
	if err != nil {
		return nil, err
	}
	t.recent.add(at, entries)
	return bytes.Clone(entries[i]), nil
}

// Root is the root of the tree of what was appended.
func (t *Store) Root() tlog.Hash { return t.tree.Root() }

// Frontier is the right edge of the same tree. Not while Append runs.
func (t *Store) Frontier() tlog.Frontier { return t.tree.Frontier() }

// Close ends it; nothing may be asked any more.
func (t *Store) Close() error {
	if t.edge == nil {
		return nil
	}
	return t.edge.Close()
}
