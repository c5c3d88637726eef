// Package policies validates certificates against the consortium's admission rules. A rule is a Starlark program that
// the members review and vote on (see docs/guides/member/rules.md). It is a pure function of the facts about a
// certificate (ledger.Candidate), and returns either True or the reason for rejection.
//
// This package checks that a rule stays within a small subset of Starlark. The machine of package policies/contract
// runs it, and charges every operation against a limit on work and a limit on memory.
//
// An upgrade of go.starlark.net must not change testdata/vectors.txt, which records which rules compile and the result
// and cost of each. An upgrade that changes it needs a new protocol version.
package policies
