package tlog

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
)

// A ChunkTree is a Merkle tree (RFC 6962 section 2.1) over chunks that can be replaced and appended, such as status
// chunks. Its leaves are the [LeafHash] values of the chunks.
//
// A ChunkTree is immutable and safe for concurrent use. [ChunkTree.Overlay] returns a new tree that shares all
// unchanged nodes, so pending states can be built on the final state and discarded cheaply. The zero value is an empty
// tree.
//
// A tree of n chunks uses about 96 bytes per chunk. An overlay uses about 50*log2(n) bytes per changed chunk.
type ChunkTree struct {
	root *chunkNode // nil when empty
	n    uint64
}

// A chunkNode is the root of a subtree, split as in RFC 6962. The size of the subtree is not stored, because it follows
// from the node's position. A leaf has no children.
type chunkNode struct {
	hash        Hash
	left, right *chunkNode
}

type chunkChange struct {
	index uint64
	hash  Hash
}

// NewChunkTree returns the tree with the given leaf hashes.
func NewChunkTree(hashes []Hash) *ChunkTree {
	changes := make([]chunkChange, len(hashes))
	for i, h := range hashes {
		changes[i] = chunkChange{uint64(i), h}
	}
	return (&ChunkTree{}).apply(changes, uint64(len(hashes)))
}

// Overlay returns a tree of n chunks that is t with the leaf hashes in changes replaced or added. It does not modify t.
// It computes about log2(n) hashes per change.
//
// Overlay panics if n is less than t.Len(), if changes lacks a hash for an added chunk, or if it has an index of n or
// more.
func (t *ChunkTree) Overlay(changes map[uint64]Hash, n uint64) *ChunkTree {
	sorted := make([]chunkChange, 0, len(changes))
	for _, i := range slices.Sorted(maps.Keys(changes)) {
		sorted = append(sorted, chunkChange{i, changes[i]})
	}
	return t.apply(sorted, n)
}

// apply implements Overlay for changes that are sorted by index.
func (t *ChunkTree) apply(changes []chunkChange, n uint64) *ChunkTree {
	if n < t.n {
		panic(fmt.Sprintf("tlog: a tree of %d chunks cannot shrink to %d", t.n, n))
	}
	at := searchChange(changes, t.n)
	if added := changes[at:]; uint64(len(added)) != n-t.n || len(added) > 0 && added[len(added)-1].index != n-1 {
		panic(fmt.Sprintf("tlog: %d changes do not take a tree of %d chunks to %d", len(changes), t.n, n))
	}
	if len(changes) == 0 {
		return t
	}
	return &ChunkTree{root: t.root.update(t.n, n, 0, changes), n: n}
}

// update returns the node for the n chunks that start at index first, with changes applied. c is the existing node for
// the first old of these chunks, or nil if old is 0. All changes must be in this range, and they must include every
// added chunk.
func (c *chunkNode) update(old, n, first uint64, changes []chunkChange) *chunkNode {
	if len(changes) == 0 {
		return c // nothing added, so old == n
	}
	if n == 1 {
		return &chunkNode{hash: changes[0].hash}
	}
	k := split(n)
	at := searchChange(changes, first+k)
	var left, right *chunkNode
	if old <= k {
		left = c.update(old, k, first, changes[:at])
		right = (*chunkNode)(nil).update(0, n-k, first+k, changes[at:])
	} else { // k < old <= n, so old splits at k too
		left = c.left.update(k, k, first, changes[:at])
		right = c.right.update(old-k, n-k, first+k, changes[at:])
	}
	return &chunkNode{hash: NodeHash(left.hash, right.hash), left: left, right: right}
}

// searchChange returns the position of the first change whose index is at least i.
func searchChange(changes []chunkChange, i uint64) int {
	at, _ := slices.BinarySearchFunc(changes, i, func(c chunkChange, i uint64) int { return cmp.Compare(c.index, i) })
	return at
}

// Len returns the number of chunks.
func (t *ChunkTree) Len() uint64 { return t.n }

// Root returns the tree's root hash.
func (t *ChunkTree) Root() Hash {
	if t.root == nil {
		return Root(nil)
	}
	return t.root.hash
}

// Leaf returns the leaf hash of chunk i. It panics if i is out of range.
func (t *ChunkTree) Leaf(i uint64) Hash {
	return t.descend(i, func(Hash) {})
}

// Path returns the audit path of chunk i, from the leaf's sibling upwards (RFC 6962 section 2.1.1). It panics if i is
// out of range.
func (t *ChunkTree) Path(i uint64) (path []Hash) {
	t.descend(i, func(sibling Hash) { path = append(path, sibling) })
	slices.Reverse(path)
	return path
}

// descend returns the leaf hash of chunk i. It passes each sibling on the way down to visit.
func (t *ChunkTree) descend(i uint64, visit func(sibling Hash)) Hash {
	if i >= t.n {
		panic(fmt.Sprintf("tlog: chunk %d of a tree of %d chunks", i, t.n))
	}
	node := t.root
	for n := t.n; n > 1; {
		k := split(n)
		if i < k {
			visit(node.right.hash)
			node = node.left
			n = k
		} else {
			visit(node.left.hash)
			node = node.right
			n -= k
			i -= k
		}
	}
	return node.hash
}
