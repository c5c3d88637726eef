//go:build wrongclock

package server

import (
	"fmt"
	"os"
	"time"
)

// Clock is that of a machine that is set wrong, by as much as $QUORATE_CLOCK says: "1h" ahead, "-1h" behind. This build
// is good for tests and nothing else.
func Clock() time.Time {
	off, err := time.ParseDuration(os.Getenv("QUORATE_CLOCK"))
	if err != nil {
		panic(fmt.Errorf("QUORATE_CLOCK: %w", err))
	}
	return time.Now().Add(off)
}
