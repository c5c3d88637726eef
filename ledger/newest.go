//go:build !nextversion

package ledger

const newestRules uint64 = 1
