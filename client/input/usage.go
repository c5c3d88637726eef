// Package input reads and writes the files that a user names, and parses the names that a user types. It reports a
// user's mistake as a [UsageError].
package input

import (
	"fmt"

	"github.com/quorate-pki/quorate/reason"
)

// UsageError is a mistake in the command line or in a file that it names. The command exits with code 2.
type UsageError struct{ err error }

// Usage marks err as a mistake in the user's input.
func Usage(err error) error { return UsageError{err} }

// BadFlag returns a usage error about the value of a flag, which is named without dashes. See [reason.InField].
func BadFlag(flag, format string, args ...any) error {
	return Usage(reason.InField(flag, fmt.Errorf(format, args...)))
}

func (u UsageError) Error() string { return u.err.Error() }

func (u UsageError) Unwrap() error { return u.err }
