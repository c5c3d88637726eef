package tlog

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
)

const (
	// TileWidth is the number of hashes or entries in a full tile. It equals 2^tileHeight.
	TileWidth  = 256
	tileHeight = 8

	// EntriesLevel is the level of entry bundles.
	EntriesLevel = -1

	// maxLevel is the highest level that a tile path may name (c2sp.org/tlog-tiles). Trees in this package never exceed
	// level 7.
	maxLevel = 63

	// maxTilePath is the length of the longest valid tile path, in bytes.
	maxTilePath = len("tile/entries/x018/x446/x744/x073/x709/x551/615.p/255")
)

// A Tile identifies a tile (c2sp.org/tlog-tiles). The tile holds Width consecutive hashes at level Level, starting at
// hash number Index*256. A hash at level L is the root of 256^L leaves.
type Tile struct {
	Level int    // 0 to 63, or EntriesLevel for an entry bundle
	Index uint64 // position of the tile within its level
	Width int    // 1 to 256; a tile narrower than 256 is partial
}

// A TileReader reads tiles. If an implementation has only a wider version of a tile, it returns the requested prefix.
type TileReader interface {
	// ReadTile returns exactly t.Width*32 bytes for a hash tile, or t.Width entries encoded by AppendBundleEntry for a
	// bundle. The caller must not modify the result, and must check it against a trusted root before relying on it.
	ReadTile(t Tile) ([]byte, error)
}

// ErrNoTile means that a reader does not have the tile. Another reader may have it.
var ErrNoTile = errors.New("no such tile")

// TileAt returns the widest tile at the given level and index in a tree of size leaves, and false if the tree has no
// such tile.
func TileAt(level int, index, size uint64) (Tile, bool) {
	if level < EntriesLevel || level > maxLevel {
		return Tile{}, false
	}
	hashes := size >> (tileHeight * max(level, 0))
	if index > hashes/TileWidth {
		return Tile{}, false
	}
	width := min(hashes-index*TileWidth, TileWidth)
	return Tile{Level: level, Index: index, Width: int(width)}, width > 0
}

// In reports whether a tree of size leaves contains the tile at its full t.Width.
func (t Tile) In(size uint64) bool {
	widest, ok := TileAt(t.Level, t.Index, size)
	return ok && t.Width >= 1 && t.Width <= widest.Width
}

// Full returns the same tile with the width TileWidth.
func (t Tile) Full() Tile {
	t.Width = TileWidth
	return t
}

// Path returns the tile's path relative to the log's prefix, in the form tile/<L>/<N>[.p/<W>]. N is split into groups
// of three digits, and all groups but the last start with "x". Examples are tile/0/x001/x234/067.p/8 and
// tile/entries/000.
func (t Tile) Path() string {
	level := "entries"
	if t.Level != EntriesLevel {
		level = strconv.Itoa(t.Level)
	}
	index := fmt.Sprintf("%03d", t.Index%1000)
	for n := t.Index / 1000; n > 0; n /= 1000 {
		index = fmt.Sprintf("x%03d/%s", n%1000, index)
	}
	path := "tile/" + level + "/" + index
	if t.Width != TileWidth {
		path += ".p/" + strconv.Itoa(t.Width)
	}
	return path
}

// ParseTilePath is the inverse of [Tile.Path]. It accepts only the paths that Path returns for valid tiles.
func ParseTilePath(path string) (Tile, error) {
	malformed := fmt.Errorf("malformed tile path %.80q", path)
	if len(path) > maxTilePath {
		return Tile{}, malformed
	}
	rest, ok := strings.CutPrefix(path, "tile/")
	if !ok {
		return Tile{}, malformed
	}
	level, rest, ok := strings.Cut(rest, "/")
	if !ok {
		return Tile{}, malformed
	}
	t := Tile{Level: EntriesLevel, Width: TileWidth}
	if level != "entries" {
		l, err := strconv.ParseUint(level, 10, 8)
		if err != nil || l > maxLevel {
			return Tile{}, malformed
		}
		t.Level = int(l)
	}
	if index, width, ok := strings.Cut(rest, ".p/"); ok {
		w, err := strconv.ParseUint(width, 10, 16)
		if err != nil || w < 1 || w >= TileWidth {
			return Tile{}, malformed
		}
		t.Width = int(w)
		rest = index
	}
	for element := range strings.SplitSeq(rest, "/") {
		n, err := strconv.ParseUint(strings.TrimPrefix(element, "x"), 10, 16)
		if err != nil || n > 999 || t.Index > (math.MaxUint64-n)/1000 {
			return Tile{}, malformed
		}
		t.Index = t.Index*1000 + n
	}
	if t.Path() != path { // leading zeros, a missing or superfluous x, too few digits
		return Tile{}, malformed
	}
	return t, nil
}

// readHashes reads a hash tile and checks its length.
func readHashes(r TileReader, t Tile) ([]byte, error) {
	data, err := r.ReadTile(t)
	if err != nil {
		return nil, fmt.Errorf("reading %s: %w", t.Path(), err)
	}
	if len(data) != t.Width*sha256.Size {
		return nil, fmt.Errorf("reading %s: %d bytes, want %d", t.Path(), len(data), t.Width*sha256.Size)
	}
	return data, nil
}

// hashesRoot returns the root of the concatenated hashes in data. Their number must be a power of two.
func hashesRoot(data []byte) Hash {
	if len(data) == sha256.Size {
		return Hash(data)
	}
	half := len(data) / 2
	return NodeHash(hashesRoot(data[:half]), hashesRoot(data[half:]))
}
