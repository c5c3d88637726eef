package describe

import (
	"fmt"
	"slices"

	"github.com/quorate-pki/quorate/ledger"
)

// plural lets a review merge x with the operations that differ from it only in their target. many returns
// their summary, as [Description.Plural] does.
func (x *Description) plural(target ledger.Hash, many func(count, holders string) *Description) *Description {
	x.Target = target
	x.Plural = func(count, holders string) *Description {
		all := many(count, holders)
		all.Details = slices.DeleteFunc(slices.Clone(x.Details), aboutTarget)
		return all
	}
	return x
}

// counted returns the argument of plural for a format whose first value is the count.
func counted(format string, args ...any) func(count, holders string) *Description {
	return func(count, _ string) *Description { return summary(format, append([]any{count}, args...)...) }
}

// aboutTarget reports whether a detail only says which device, key or certificate an operation acts on. Operations
// that differ in any other detail are never merged.
func aboutTarget(d Detail) bool {
	switch d.Label {
	case "key", "owner", "holder", "only after", "appointee", "warning",
		"subject", "DNS name", "valid", "certified key", "certificate", "commitment", "listed as":
		return true
	}
	return false
}

// Number writes a number that is not negative, with its thousands separated.
func Number[T int | int64 | uint64](n T) string {
	digits := fmt.Sprint(n)
	for i := len(digits) - 3; i > 0; i -= 3 {
		digits = digits[:i] + "," + digits[i:]
	}
	return digits
}
