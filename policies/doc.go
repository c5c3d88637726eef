// Package policies validates certificates against the consortium's admission rules. A rule is a Starlark program that
// the members review and vote on (see docs/guides/member/rules.md). It is a pure function of the facts about a
// certificate (ledger.Candidate), and returns either True or the reason for rejection.
//
// Rules are written in the contract language. Package policies/contract checks and runs them, and charges every
// operation against a limit on work and a limit on memory. This package supplies the facts and interprets the result.
// It has no access to the state. It also supplies the engines for rules and contracts that a node is configured with.
//
// An upgrade of go.starlark.net must not change testdata/vectors.txt, which records which rules compile and the result
// and cost of each. An upgrade that changes it needs a new protocol version.
package policies
