// Package ledger defines the ledger's data types and their encodings: transactions, blocks, log entries, receipts and
// status proofs. Other code writes to a ledger through a [Submitter], and reads it through package ledger/record.
//
// Every value has exactly one encoding, which is deterministic CBOR (RFC 8949 section 4.2.1). Decoding rejects input
// that does not re-encode to the same bytes, and the parsers check sizes before they allocate memory. The formats are
// specified in docs/reference/formats, and operation.go has the table of operations.
//
// This package does no I/O and reads no clock. It checks only that data is well formed. Package ledger/state decides
// whether a transaction is accepted.
//
// # Terms
//
//   - A consortium's members run the nodes. A quorum is more than two thirds of the n members, and f is n minus the
//     quorum. A block is final once a quorum has cosigned a checkpoint that contains it.
//   - A channel is one ledger of the consortium. It has one Merkle tree, whose leaves are the log entries.
//   - A channel's logs are numbered. To recover from a dishonest leader, the members seal the current log and open the
//     next one, which continues the same tree.
//   - An epoch is the last entry of a block. It commits to the status of all earlier entries.
//   - A receipt proves that an entry is in the log. A status proof proves an entry's status as of an epoch.
//   - A line key is a factory's signing key. A certificate's endorser is the line key or CA that is responsible for it.
//   - In the layout of a key or a message, u16 and u64 are big-endian integers and || is concatenation.
package ledger
