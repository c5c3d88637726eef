package tlog

import (
	"crypto/sha256"
	"math/bits"
)

// A Frontier is the right edge of a Merkle tree, which is enough to append leaves and compute the root. The zero value
// is the empty tree. A Frontier is a plain value of about 2 KiB, so it can be copied by assignment and compared with
// ==.
type Frontier struct {
	size uint64
	// If bit l of size is set, edge[l] is the root of the corresponding complete subtree of 2^l leaves. Otherwise it is
	// zero.
	edge [63]Hash
}

// Append appends a leaf hash to the tree. It computes one node hash on average and 62 at most. It panics if the tree
// already has 2^63-1 leaves, which cannot happen by appending leaves one at a time.
func (f *Frontier) Append(leaf Hash) { f.add(leaf, nil) }

// add appends a leaf. If completed is not nil, add calls it for each subtree that the leaf completes, starting with the
// leaf itself at level 0. A subtree at level l has 2^l leaves.
func (f *Frontier) add(leaf Hash, completed func(level int, root Hash)) {
	if f.size >= maxSize {
		panic("tlog: the tree is full")
	}
	h := leaf
	for level := 0; ; level++ {
		if completed != nil {
			completed(level, h)
		}
		if f.size>>level&1 == 0 {
			f.edge[level] = h
			break
		}
		h = NodeHash(f.edge[level], h)
		f.edge[level] = Hash{}
	}
	f.size++
}

// Size returns the number of leaves.
func (f *Frontier) Size() uint64 { return f.size }

// Root returns the tree's root hash (RFC 6962 section 2.1).
func (f *Frontier) Root() Hash {
	if f.size == 0 {
		return sha256.Sum256(nil)
	}
	level := bits.TrailingZeros64(f.size)
	root := f.edge[level]
	for level++; f.size>>level != 0; level++ {
		if f.size>>level&1 == 1 {
			root = NodeHash(f.edge[level], root)
		}
	}
	return root
}

// Clone returns an independent copy of f.
func (f *Frontier) Clone() Frontier { return *f }
