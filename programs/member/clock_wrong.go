//go:build wrongclock

package member

import (
	"fmt"
	"os"
	"time"
)

// Clock returns the current time plus the offset in $QUORATE_CLOCK, such as "1h" or "-1h". This build is only for tests
// of a member with a wrong clock.
func Clock() time.Time {
	off, err := time.ParseDuration(os.Getenv("QUORATE_CLOCK"))
	if err != nil {
		panic(fmt.Errorf("QUORATE_CLOCK: %w", err))
	}
	return time.Now().Add(off)
}
