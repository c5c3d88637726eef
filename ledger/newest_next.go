//go:build nextversion

package ledger

// This build stands in for a future release in the upgrade test. It knows one protocol version more.
const newestRules uint64 = 2
