package daemon

import (
	"context"
	"log/slog"
	"time"
)

// After a failure, Every waits firstRetry. The pause doubles up to the interval, within these bounds.
const (
	firstRetry       = 100 * time.Millisecond
	minLongestRetry  = time.Second
	maxLongestRetry  = 15 * time.Second
	repeatedWarnings = 10 * time.Minute // between the warnings about a failure that lasts
)

// Every calls step at once, and again an interval after each call, until ctx ends. After a failure it retries within
// 100 ms, and then backs off to the interval, but to no less than a second and no more than 15 seconds.
//
// Every logs the first failure of a series, a reminder every ten minutes, and the recovery. The text what completes the
// sentence "cannot ...", as in "publish the status list".
func Every(ctx context.Context, log *slog.Logger, what string, interval time.Duration, step func(context.Context) error) {
	var retry time.Duration // 0 while step works
	var warned time.Time
	for {
		err := step(ctx)
		if ctx.Err() != nil {
			return
		}
		pause := interval
		if err != nil {
			if retry == 0 || time.Since(warned) >= repeatedWarnings {
				log.Warn("cannot "+what+"; retrying", "error", err)
				warned = time.Now()
			}
			retry = min(max(2*retry, firstRetry), max(interval, minLongestRetry), maxLongestRetry)
			pause = retry
		} else if retry != 0 {
			log.Info("can " + what + " again")
			retry = 0
		}
		if !sleep(ctx, pause) {
			return
		}
	}
}

// sleep waits for a time, and reports false if ctx ends first.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}
