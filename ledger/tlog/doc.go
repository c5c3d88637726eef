// Package tlog implements the data structures of a transparency log: Merkle trees, tiles, checkpoints, cosignatures,
// trust policies and proofs. It knows nothing about certificates. An entry is a byte string, and a member is a name and
// a key.
//
// The package follows these specifications, with the restrictions that are stated in docs/reference/formats:
//
//   - RFC 6962 section 2.1: tree hashes, audit paths and consistency proofs with SHA-256. They are verified as in RFC
//     9162 sections 2.1.3.2 and 2.1.4.2.
//   - c2sp.org/tlog-tiles: tiles of 256 hashes, entry bundles and their paths.
//   - c2sp.org/signed-note and c2sp.org/tlog-checkpoint: Ed25519 signatures (type 0x01), without extension lines.
//   - c2sp.org/tlog-cosignature: Ed25519 cosignatures (type 0x04).
//   - c2sp.org/tlog-policy: one origin, one witness or one flat group, and a quorum of more than two thirds.
//   - c2sp.org/tlog-proof.
//
// Each parser accepts only the canonical encoding, so formatting a parsed value reproduces the input. Policies are the
// exception, because they may contain blank lines, comments and extra white space. Parsers check sizes before they
// allocate. Errors that a verifier reports to its user have the type *reason.Error.
//
// The package never trusts a checkpoint without a quorum of cosignatures. It does no I/O and reads no clock.
package tlog
