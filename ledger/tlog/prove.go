package tlog

import (
	"crypto/sha256"
	"fmt"
	"math/bits"
	"slices"
	"sync"
)

// InclusionProof returns the audit path of the leaf at index in the tree of the given size, from the leaf's sibling
// upwards (RFC 6962 section 2.1.1). It does not authenticate the tiles, so the caller should check the result with
// [VerifyInclusion].
func InclusionProof(r TileReader, index, size uint64) ([]Hash, error) {
	return new(Prover).InclusionProof(r, index, size)
}

// A Prover remembers the hashes of subtrees between proofs. One proof takes several hundred hashes to compute from
// tiles, but the proofs of neighbouring leaves share nearly all. The zero value is ready for use. A Prover is safe for
// concurrent use, and must serve only one log, whose leaves never change.
type Prover struct {
	mu    sync.Mutex
	nodes map[[2]uint64]Hash // by the range of leaves
}

// keptNodes is the number of hashes at which a Prover forgets them all. They take less than 1 MiB.
const keptNodes = 1 << 12

// hash returns the result of tree.hash.
func (p *Prover) hash(tree *tiledTree, lo, hi uint64) (Hash, error) {
	p.mu.Lock()
	h, ok := p.nodes[[2]uint64{lo, hi}]
	p.mu.Unlock()
	if ok {
		return h, nil
	}
	h, err := tree.hash(lo, hi)
	if err != nil {
		return h, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.nodes == nil || len(p.nodes) == keptNodes {
		p.nodes = map[[2]uint64]Hash{}
	}
	p.nodes[[2]uint64{lo, hi}] = h
	return h, nil
}

// InclusionProof is like the function [InclusionProof].
func (p *Prover) InclusionProof(r TileReader, index, size uint64) ([]Hash, error) {
	if size > maxSize || index >= size {
		return nil, fmt.Errorf("proving inclusion: leaf %d of a tree of %d leaves", index, size)
	}
	tree := newTiledTree(r, size)
	var path []Hash
	lo, hi := uint64(0), size
	for hi-lo > 1 {
		mid := lo + split(hi-lo)
		var sibling Hash
		var err error
		if index < mid {
			sibling, err = p.hash(tree, mid, hi)
			hi = mid
		} else {
			sibling, err = p.hash(tree, lo, mid)
			lo = mid
		}
		if err != nil {
			return nil, fmt.Errorf("proving inclusion: %w", err)
		}
		path = append(path, sibling)
	}
	slices.Reverse(path) // the loop collected the hashes from the root down
	return path, nil
}

// ConsistencyProof returns the proof that the tree of old leaves is a prefix of the tree of size leaves (RFC 6962
// section 2.1.2). The proof is empty if old is 0 or equals size. ConsistencyProof does not authenticate the tiles.
func ConsistencyProof(r TileReader, old, size uint64) ([]Hash, error) {
	if size > maxSize || old > size {
		return nil, fmt.Errorf("proving consistency: from %d to %d leaves", old, size)
	}
	if old == 0 {
		return nil, nil
	}
	tree := newTiledTree(r, size)
	var path []Hash
	add := func(lo, hi uint64) error {
		h, err := tree.hash(lo, hi)
		if err != nil {
			return fmt.Errorf("proving consistency: %w", err)
		}
		path = append(path, h)
		return nil
	}
	// This is the RFC's SUBPROOF(m, D[lo:hi], b), unrolled from the root down. Unlike m, old is an absolute size. The
	// flag b is true while lo is 0.
	lo, hi := uint64(0), size
	for old != hi {
		mid := lo + split(hi-lo)
		var err error
		if old <= mid {
			err = add(mid, hi)
			hi = mid
		} else {
			err = add(lo, mid)
			lo = mid
		}
		if err != nil {
			return nil, err
		}
	}
	if lo != 0 {
		if err := add(lo, hi); err != nil {
			return nil, err
		}
	}
	slices.Reverse(path)
	return path, nil
}

// TreeRoot returns the root of the tree of size leaves, computed from the tiles on its right edge.
func TreeRoot(r TileReader, size uint64) (Hash, error) {
	t, err := OpenTileTree(r, size)
	if err != nil {
		return Hash{}, fmt.Errorf("computing the root: %w", err)
	}
	return t.Root(), nil
}

// split returns k of RFC 6962 section 2.1, the largest power of two that is less than n. n must be greater than 1.
func split(n uint64) uint64 { return 1 << (bits.Len64(n-1) - 1) }

// tiledTree computes hashes of one tree from its tiles, reading each tile once.
type tiledTree struct {
	r    TileReader
	size uint64
	read map[Tile][]byte
}

func newTiledTree(r TileReader, size uint64) *tiledTree {
	return &tiledTree{r: r, size: size, read: make(map[Tile][]byte)}
}

// hash returns MTH(D[lo:hi]). The range must be a node of the tree: a complete subtree, or a node on the right edge.
func (t *tiledTree) hash(lo, hi uint64) (Hash, error) {
	if n := hi - lo; n&(n-1) == 0 {
		return t.complete(bits.TrailingZeros64(n), lo)
	}
	mid := lo + split(hi-lo)
	left, err := t.hash(lo, mid)
	if err != nil {
		return Hash{}, err
	}
	right, err := t.hash(mid, hi)
	if err != nil {
		return Hash{}, err
	}
	return NodeHash(left, right), nil
}

// complete returns the root of the complete subtree of 2^level leaves that starts at leaf lo. The subtree corresponds
// to 2^(level%8) hashes in one tile at tile level level/8.
func (t *tiledTree) complete(level int, lo uint64) (Hash, error) {
	tileLevel := level / tileHeight
	first := lo >> (tileHeight * tileLevel) // index among the hashes at the tile's level
	tile, ok := TileAt(tileLevel, first/TileWidth, t.size)
	if !ok {
		return Hash{}, fmt.Errorf("no tile at level %d for leaf %d of %d", tileLevel, lo, t.size)
	}
	data, ok := t.read[tile]
	if !ok {
		var err error
		if data, err = readHashes(t.r, tile); err != nil {
			return Hash{}, err
		}
		t.read[tile] = data
	}
	from := int(first%TileWidth) * sha256.Size
	return hashesRoot(data[from : from+sha256.Size<<(level%tileHeight)]), nil
}
