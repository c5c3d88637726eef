// Package commit is the commit path of one member as a pure machine: Step(input, now) -> outputs. It decides when
// a block takes effect, when this member may sign, and when a quorum has made a height final. It has no
// goroutine, file or clock; ledger/node performs the outputs, in order, and feeds back what became durable.
//
// It promises that a signature is requested only when it cannot contradict an earlier one of this member, that nothing
// is final without a quorum of distinct members on this node's own root, and that no height is final before all below
// it. With more than one member, nothing is executed or cosigned that no quorum voted for, and nothing in a log that
// this member sealed. See DESIGN.md for how a log that a dishonest leader halted is sealed, and the next one opened. It
// must never release or count this member's own signature before the driver said that it is remembered.
package commit
