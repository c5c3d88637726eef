package tlog

import (
	"bytes"
	"crypto/sha256"
	"fmt"
)

// tileLevels is the number of levels of hash tiles that a tree of maxSize leaves has.
const tileLevels = 8

// CompletedTile is a full hash tile that will never change again.
type CompletedTile struct {
	Tile Tile
	Data []byte // 8,192 bytes
}

// A TileTree computes a log's hash tiles as leaves are appended. It keeps only the partial tiles on the right edge, at
// most 64 KiB, and returns each full tile once from Append. The zero value is the empty tree. A TileTree is not safe
// for concurrent use.
type TileTree struct {
	frontier Frontier
	partial  [tileLevels][]byte // the hashes of the partial tile at each level
}

// OpenTileTree restores the tree of size leaves from its partial tiles, of which there is at most one per level. It
// does not authenticate the tiles, so the caller must compare Root with a trusted root.
func OpenTileTree(r TileReader, size uint64) (*TileTree, error) {
	if size > maxSize {
		return nil, fmt.Errorf("opening the tile tree: a tree of %d leaves", size)
	}
	t := &TileTree{}
	t.frontier.size = size
	for level := range tileLevels {
		hashes := size >> (tileHeight * level)
		width := int(hashes % TileWidth)
		if width == 0 {
			continue
		}
		data, err := readHashes(r, Tile{Level: level, Index: hashes / TileWidth, Width: width})
		if err != nil {
			return nil, fmt.Errorf("opening the tile tree: %w", err)
		}
		t.partial[level] = append(make([]byte, 0, TileWidth*sha256.Size), data...)
		// Each set bit of width corresponds to a complete subtree in the tile. The highest bit is the leftmost subtree.
		for bit := tileHeight - 1; bit >= 0; bit-- {
			if width>>bit&1 == 1 {
				n := sha256.Size << bit
				t.frontier.edge[tileHeight*level+bit] = hashesRoot(data[:n])
				data = data[n:]
			}
		}
	}
	return t, nil
}

// Append appends a leaf hash and returns the hash tiles that it completes, lowest level first. Only every 256th leaf
// completes a tile. The caller owns the returned data.
func (t *TileTree) Append(leaf Hash) []CompletedTile {
	var done []CompletedTile
	position := t.frontier.size
	t.frontier.add(leaf, func(level int, root Hash) {
		if level%tileHeight != 0 {
			return
		}
		p := &t.partial[level/tileHeight]
		if *p == nil {
			*p = make([]byte, 0, TileWidth*sha256.Size)
		}
		*p = append(*p, root[:]...)
		if len(*p) == TileWidth*sha256.Size {
			tile := Tile{Level: level / tileHeight, Index: position >> (level + tileHeight), Width: TileWidth}
			done = append(done, CompletedTile{Tile: tile, Data: *p})
			*p = nil
		}
	})
	return done
}

// Size returns the number of leaves.
func (t *TileTree) Size() uint64 { return t.frontier.size }

// Root returns the tree's root hash.
func (t *TileTree) Root() Hash { return t.frontier.Root() }

// Frontier returns a copy of the tree's right edge.
func (t *TileTree) Frontier() Frontier { return t.frontier }

// ReadTile returns a copy of a partial hash tile on the right edge, at its current width or a smaller one. It returns
// [ErrNoTile] for any other tile.
func (t *TileTree) ReadTile(tile Tile) ([]byte, error) {
	if tile.Level < 0 || tile.Level >= tileLevels || tile.Width < 1 {
		return nil, ErrNoTile
	}
	have := t.partial[tile.Level]
	edge := t.frontier.size >> (tileHeight * tile.Level) / TileWidth
	if tile.Index != edge || tile.Width > len(have)/sha256.Size {
		return nil, ErrNoTile
	}
	return bytes.Clone(have[:tile.Width*sha256.Size]), nil
}
