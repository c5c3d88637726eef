package daemon

import (
	"fmt"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// MaxReadyAge is the age of its view from which a daemon that decides on access is not ready. It keeps deciding until
// its own max_age, but traffic should go to an instance that knows of newer revocations.
const MaxReadyAge = 5 * time.Minute

// A View is a daemon's copy of the log, such as a mirror.Mirror.
type View interface {
	// AsOf returns the time of the ledger state that the view shows, or the zero time.
	AsOf() time.Time
	// Err returns why the last attempt to follow the log failed, or nil.
	Err() error
}

// Follows adds the metrics that say whether the daemon can follow the log. The follower itself logs its failures.
func (d *Daemon) Follows(v View) {
	gauge := func(name, help string, value func() float64) {
		d.Metrics.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, value))
	}
	gauge("quorate_log_following", "1 unless the last attempt to follow the log failed.",
		func() float64 { return oneIf(v.Err() == nil) })
	gauge("quorate_view_timestamp_seconds", "The time of the ledger state that the daemon's view shows, or 0.",
		func() float64 { return float64(max(v.AsOf().Unix(), 0)) })
}

// CheckRecent returns an error if a view of the time asOf is too old for its daemon to be ready. It also does so if
// the view is so far ahead of the clock that the daemon cannot tell its age.
func CheckRecent(asOf, now time.Time) error {
	if ahead := asOf.Sub(now); ahead > MaxReadyAge {
		return fmt.Errorf("the view of the ledger is dated %s ahead of this machine's clock", ahead.Round(time.Second))
	}
	if age := now.Sub(asOf); age >= MaxReadyAge {
		return fmt.Errorf("the view of the ledger is %s old, and the limit for readiness is %s",
			age.Round(time.Second), MaxReadyAge)
	}
	return nil
}

func oneIf(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
