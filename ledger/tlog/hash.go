package tlog

import "crypto/sha256"

// Hash is a SHA-256 value.
type Hash = [sha256.Size]byte

// maxSize is the maximum number of leaves. Other implementations store sizes as int64. With this limit, an audit path
// has at most 63 hashes.
const maxSize = 1<<63 - 1

// LeafHash returns the leaf hash of an entry: SHA-256(0x00 || entry) (RFC 6962 section 2.1).
func LeafHash(entry []byte) Hash {
	h := sha256.New()
	h.Write([]byte{0x00})
	h.Write(entry)
	var sum Hash
	h.Sum(sum[:0])
	return sum
}

// NodeHash returns the hash of an interior node: SHA-256(0x01 || l || r) (RFC 6962 section 2.1).
func NodeHash(l, r Hash) Hash {
	var b [1 + 2*sha256.Size]byte
	b[0] = 0x01
	copy(b[1:], l[:])
	copy(b[1+sha256.Size:], r[:])
	return sha256.Sum256(b[:])
}

// Root returns the Merkle tree hash of the given leaf hashes (RFC 6962 section 2.1). The root of an empty tree is the
// SHA-256 of the empty string.
func Root(hashes []Hash) Hash {
	var f Frontier
	for _, h := range hashes {
		f.Append(h)
	}
	return f.Root()
}
