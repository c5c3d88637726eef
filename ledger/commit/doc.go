// Package commit decides when a member executes a block, when it may sign, and when a block is final.
//
// The logic is a pure state machine: [Machine.Step] takes one input and the time, and returns outputs. It uses no
// goroutines, files or clocks. The driver, ledger/node, performs the outputs in order and reports what has become
// durable.
//
// The machine guarantees the following:
//
//   - It never requests a signature that contradicts an earlier signature of this member.
//   - It neither sends nor counts this member's signature until the driver reports that the signature is durable.
//   - A block is final only when a quorum of distinct members has cosigned the root that this node computed, and all
//     lower blocks are final too.
//   - If there is more than one member, a block is executed and cosigned only after a quorum has voted for it.
//   - It signs nothing in a log that this member has sealed.
//
// # Terms
//
//   - A vote is a signature on a block's header. A certificate is a quorum's votes for one header. It is unrelated to
//     X.509.
//   - A cosignature is a signature on the checkpoint that results from executing a block.
//   - The signer memory is the durable record of what this member has signed. See package ledger/cosign.
//   - A seal is a member's promise to sign nothing more in a log. An opening combines a quorum's seals and starts the
//     next log.
//   - A handover is a block that changes the member set.
//
// DESIGN.md explains how the members recover from a dishonest leader.
package commit
