package enroll

import (
	"errors"
	"time"
)

// A limitError is a refusal with reason.IssuanceLimitReached that ends by itself.
type limitError struct {
	error
	wait time.Duration
}

func (e limitError) Unwrap() error { return e.error }

// RetryAfter returns how long a client should wait after a refusal with reason.IssuanceLimitReached. It is at least a
// second.
func RetryAfter(err error) time.Duration {
	if e, ok := errors.AsType[limitError](err); ok {
		return max(e.wait, time.Second)
	}
	return time.Hour
}
