package daemon

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// After a failure, Every waits firstRetry. The pause doubles up to the interval, within these bounds.
const (
	firstRetry       = 100 * time.Millisecond
	minLongestRetry  = time.Second
	maxLongestRetry  = 15 * time.Second
	repeatedWarnings = 10 * time.Minute // between the warnings about a failure that lasts
)

// clockInterval is how soon Every notices that the daemon's clock has jumped.
const clockInterval = 250 * time.Millisecond

// stuckAfter is how long a step may run without progress before it counts as failing.
const stuckAfter = time.Minute

// progressKey is the key, in the context of a step, of the function that Progress calls.
type progressKey struct{}

// daemonKey is the key of the Daemon in the context of its background work.
type daemonKey struct{}

func newFailingTasks() *prometheus.GaugeVec {
	return prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: "quorate_task_failing",
		Help: "1 while the last run of a repeated task has failed, or the current one is stuck."}, []string{"task"})
}

// Every calls step at once, and again an interval after each call, until ctx ends. After a failure it retries within
// 100 ms, and then backs off to the interval, but to no less than a second and no more than 15 seconds.
//
// Every logs the first failure of a series, a reminder every ten minutes, and the recovery. The text what completes the
// sentence "cannot ...", as in "publish the status list".
//
// In the background work of a daemon, Every reports failures in the metric quorate_task_failing. It also ends a pause
// once that has passed on the daemon's clock, because timers stand still while a machine is suspended. It does so
// too if the clock is set back by as much, because the last step may have dated something ahead.
//
// A step also counts as failing while it has run for a minute without calling [Progress]. Every does not cancel it,
// because it may rightly take long. The limits of its connections end a step that waits for a lost peer.
func Every(
	ctx context.Context, log *slog.Logger, what string, interval time.Duration, step func(context.Context) error,
) {
	Watch(ctx, log, what, interval, func() uint64 { return 0 }, step)
}

// Watch is like [Every], and also ends a pause when the result of version differs from that before the last step.
func Watch(ctx context.Context, log *slog.Logger, what string, interval time.Duration, version func() uint64,
	step func(context.Context) error) {
	now := time.Now
	failing := func(float64) {}
	if d, ok := ctx.Value(daemonKey{}).(*Daemon); ok {
		now = d.Now
		failing = d.failing.WithLabelValues(what).Set
	}
	var retry time.Duration // 0 while step works
	var warned time.Time
	for {
		began := time.Now()
		wall := now().Round(0)
		seen := version()
		err := runStep(ctx, log, what, failing, step)
		if ctx.Err() != nil {
			return
		}
		failing(oneIf(err != nil))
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
		for due := time.Since(began) + pause; ; {
			left := due - max(time.Since(began), now().Sub(wall).Abs())
			if left <= 0 {
				break
			}
			if !Sleep(ctx, min(left, clockInterval)) {
				return
			}
			if version() != seen {
				break
			}
		}
	}
}

// runStep calls step, and sets the task's metric while the step is stuck.
func runStep(
	ctx context.Context, log *slog.Logger, what string, failing func(float64), step func(context.Context) error,
) error {
	var mu sync.Mutex
	var stuck, returned bool
	timer := time.AfterFunc(stuckAfter, func() {
		mu.Lock()
		defer mu.Unlock()
		if !returned {
			stuck = true
			failing(1)
			log.Warn("cannot "+what+" in time; still waiting", "waited", stuckAfter)
		}
	})
	progress := func() {
		mu.Lock()
		defer mu.Unlock()
		timer.Reset(stuckAfter)
		if stuck {
			stuck = false
			failing(0)
		}
	}
	err := step(context.WithValue(ctx, progressKey{}, progress))
	mu.Lock()
	defer mu.Unlock()
	returned = true
	timer.Stop()
	return err
}

// Progress tells [Every] that the step with this context is not stuck. A step that works through a queue calls it for
// each batch, because a busy queue may never be empty. With any other context, it does nothing.
func Progress(ctx context.Context) {
	if progress, ok := ctx.Value(progressKey{}).(func()); ok {
		progress()
	}
}

// Sleep waits for a time, and reports false if ctx ends first.
func Sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}
