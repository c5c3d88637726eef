// Package policies validates certificates against the consortium's admission rules. A rule is a Starlark program that
// the members review and vote on (see docs/guides/member/rules.md). It is a pure function of the facts about a
// certificate (ledger.Candidate), and returns either True or the reason for rejection.
//
// Each evaluation has a limit on work and a limit on allocated size. Every operation whose cost is not constant is
// charged against them. Costs are computed from the syntax tree, not from interpreter instructions, so they are the
// same for every version of go.starlark.net. To achieve this, the compiler checks the tree against a list of allowed
// constructs and rewrites operators, methods and list elements into calls of this package's metered functions (see
// rewrite.go). Rules cannot reach Starlark's own built-in functions.
//
// An upgrade of go.starlark.net must not change testdata/vectors.txt, which records which rules compile and the result
// and cost of each. An upgrade that changes it needs a new protocol version.
package policies
