//go:build !wrongclock

package member

import (
	"time"
)

// Clock returns the current time for the members in this process.
func Clock() time.Time { return time.Now() }
