package fsck

import (
	"bytes"
	"encoding/binary"
	"math"
	"path"
	"strings"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/tilestore"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

const maxTile = 2 * tlog.TileWidth * 32

// tree reads a log's files and rebuilds the Merkle tree twice: from the entries, and from the stored level-0 hash
// tiles. If the two differ, the cosigned root shows which is wrong.
type tree struct {
	c       *checker
	size    uint64
	onEntry func(raw []byte) // called for each entry in order, until one cannot be read
	leaves  tlog.TileTree    // built from the entries, or from stored hashes where they are unreadable
	stored  tlog.TileTree    // built from the stored hashes, or from the entries where there are none
	roots   map[uint64]ledger.Hash

	unread   bool // some entries are missing
	lost     bool // their hashes are missing too, so the tree cannot be built
	disagree []disagreement
}

// disagreement is an entry bundle that does not match its hash tile.
type disagreement struct {
	number   uint64
	logIndex uint64 // log index of the first mismatch
}

func (t *tree) name(tile tlog.Tile) string { return path.Join(layout.Log(0), tilestore.FileName(tile)) }

func bundleTile(n uint64) tlog.Tile {
	return tlog.Tile{Level: tlog.EntriesLevel, Index: n, Width: tlog.TileWidth}
}

// entryFile returns the path of the file that contains an entry.
func (t *tree) entryFile(index uint64) string {
	if index/tlog.TileWidth < t.size/tlog.TileWidth {
		return t.name(bundleTile(index / tlog.TileWidth))
	}
	return path.Join(layout.Log(0), layout.Edge)
}

// run reads t.size entries. It fills in the root for each size that is a key of t.roots.
func (t *tree) run() {
	for n := range t.size / tlog.TileWidth {
		t.bundle(n)
		if t.lost {
			return
		}
	}
	t.edge()
}

func (t *tree) bundle(n uint64) {
	entries := t.entries(n)
	hashes := t.hashes(n)
	if entries == nil && hashes == nil {
		t.unread = true
		t.lost = true
		return
	}
	t.unread = t.unread || entries == nil
	agreed := true
	for i := range tlog.TileWidth {
		var byEntry, byTile tlog.Hash
		if entries != nil {
			byEntry = tlog.LeafHash(entries[i])
			byTile = byEntry
		}
		if hashes != nil {
			byTile = tlog.Hash(hashes[32*i : 32*i+32])
			if entries == nil {
				byEntry = byTile
			}
		}
		if byEntry != byTile && agreed {
			agreed = false
			t.disagree = append(t.disagree, disagreement{n, n*tlog.TileWidth + uint64(i)})
		}
		if entries != nil && !t.unread {
			t.onEntry(entries[i])
		}
		t.add(byEntry, byTile)
	}
}

// entries reads a full bundle. On failure it reports a difference and returns nil.
func (t *tree) entries(n uint64) [][]byte {
	name := t.name(bundleTile(n))
	data, ok := t.c.read(name, tilestore.MaxFile)
	if !ok {
		return nil
	}
	bundle, err := tilestore.Decompress(data)
	if err != nil {
		t.c.differs(name, "is not a valid entry bundle: %v", err)
		return nil
	}
	entries, _ := tlog.SplitBundle(bundle) // Decompress has checked the lengths.
	return entries
}

// hashes reads a full hash tile of level 0.
func (t *tree) hashes(n uint64) []byte {
	name := t.name(tlog.Tile{Index: n, Width: tlog.TileWidth})
	data, ok := t.c.read(name, maxTile)
	if !ok {
		return nil
	}
	if len(data) != tlog.TileWidth*32 {
		t.c.differs(name, "has %d bytes, want %d", len(data), tlog.TileWidth*32)
		return nil
	}
	return data
}

// add appends a hash to both trees. Each tile above level 0 that this completes must match one of the trees.
func (t *tree) add(byEntry, byTile tlog.Hash) {
	done := t.leaves.Append(byEntry)
	other := t.stored.Append(byTile)
	for i, d := range done {
		if d.Tile.Level == 0 {
			continue
		}
		name := t.name(d.Tile)
		data, ok := t.c.read(name, maxTile)
		if ok && !bytes.Equal(data, d.Data) && !bytes.Equal(data, other[i].Data) {
			t.c.differs(name, "differs from the tiles below it")
		}
	}
	if _, wanted := t.roots[t.leaves.Size()]; wanted {
		t.roots[t.leaves.Size()] = t.leaves.Root()
	}
}

// edge reads the entries of the last, partial bundle. They are normally in the edge file. If the node crashed after it
// filled the bundle but before it updated the index, they are in the bundle file.
func (t *tree) edge() {
	name := path.Join(layout.Log(0), layout.Edge)
	number := t.size / tlog.TileWidth
	want := int(t.size % tlog.TileWidth)
	data, ok := t.c.read(name, layout.EdgeHeader+tilestore.MaxBundle)
	if ok && len(data) < layout.EdgeHeader {
		t.c.differs(name, "has %d bytes", len(data))
		ok = false
	}
	if !ok {
		t.unread = t.unread || want > 0
		t.lost = t.lost || want > 0
		return
	}
	entries, rest := tilestore.SplitPrefix(data[layout.EdgeHeader:])
	switch at := binary.BigEndian.Uint64(data); {
	case at == number && len(entries) >= want:
		if len(entries) > want || rest > 0 {
			t.c.note(name, "goes beyond the index's size by %d entries and %d bytes; this is normal after a crash",
				len(entries)-want, rest)
		}
	case at > number && t.c.bundlesFrom(number, at):
		t.c.note(name, "belongs to bundle %d, but the index ends in bundle %d; this is normal after a crash",
			at, number)
		if want == 0 {
			return
		}
		entries = t.entries(number)
		if entries == nil {
			t.unread = true
			t.lost = true
			return
		}
	default:
		t.c.differs(name, "has %d entries of bundle %d, want %d of bundle %d", len(entries), at, want, number)
		t.unread = t.unread || want > 0
		t.lost = t.lost || want > 0
		return
	}
	for _, raw := range entries[:want] {
		if !t.unread {
			t.onEntry(raw)
		}
		h := tlog.LeafHash(raw)
		t.add(h, h)
	}
}

// bundlesFrom reports whether all full bundles in [low, high) exist.
func (c *checker) bundlesFrom(low, high uint64) bool {
	for n := low; n < high; n++ {
		if _, ok := c.files[path.Join(layout.Log(0), tilestore.FileName(bundleTile(n)))]; !ok {
			return false
		}
	}
	return true
}

// readable returns the number of entries in the files. It is used when no checkpoint or index gives the size.
func (c *checker) readable() uint64 {
	n := uint64(0)
	for c.bundlesFrom(n, n+1) {
		n++
	}
	edge := path.Join(layout.Log(0), layout.Edge)
	if _, ok := c.files[edge]; !ok {
		return n * tlog.TileWidth
	}
	data, ok := c.read(edge, layout.EdgeHeader+tilestore.MaxBundle)
	if !ok || len(data) < layout.EdgeHeader || binary.BigEndian.Uint64(data) != n {
		return n * tlog.TileWidth
	}
	entries, _ := tilestore.SplitPrefix(data[layout.EdgeHeader:])
	return n*tlog.TileWidth + min(uint64(len(entries)), tlog.TileWidth-1)
}

// compareRoots compares both trees with the expected root, and reports the files that are wrong. It returns true if all
// entries were read and match that root.
func (t *tree) compareRoots(want anchor) bool {
	if t.lost {
		return false
	}
	byEntries := t.leaves.Root() == want.root
	byTiles := t.stored.Root() == want.root
	for _, d := range t.disagree {
		bundle := t.name(bundleTile(d.number))
		tile := t.name(tlog.Tile{Index: d.number, Width: tlog.TileWidth})
		if !byTiles {
			t.c.differs(tile, "differs from the entries, starting at entry %d", d.logIndex)
		}
		if !byEntries {
			t.c.differs(bundle, "differs from its hash tile, starting at entry %d", d.logIndex)
		}
	}
	if !byEntries && len(t.disagree) == 0 {
		name := layout.Log(0)
		if t.size%tlog.TileWidth != 0 {
			name = path.Join(name, layout.Edge)
		}
		t.c.differs(name, "the log's root at size %d does not match %s", t.size, want.by)
	}
	return byEntries && !t.unread
}

// isLogFile reports whether a file belongs to the log. It adds a note for a tile beyond the log's size.
func (c *checker) isLogFile(name string) bool {
	if _, ok := logOf(name); ok {
		return true // It has been verified or reported already.
	}
	rest, ok := strings.CutPrefix(name, layout.Log(0)+"/")
	if !ok {
		return false
	}
	if rest == layout.Edge {
		return true
	}
	t, ok := tileIn(rest)
	if !ok || t.Index > math.MaxInt64/tlog.TileWidth {
		return false
	}
	if !t.In(c.want.size) {
		c.note(name, "is beyond the index's size; this is normal after a crash, and the node will write it again")
	}
	return true
}

// tileIn returns the tile that a file holds, and false if no tile has that file. The name is relative to the log.
func tileIn(name string) (tlog.Tile, bool) {
	t, err := tlog.ParseTilePath(strings.TrimSuffix(name, ".gz"))
	return t, err == nil && tilestore.FileName(t) == name
}
