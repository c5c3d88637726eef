//go:build !wrongclock

package server

import (
	"time"
)

// Clock is the clock of the members that run here.
func Clock() time.Time { return time.Now() }
