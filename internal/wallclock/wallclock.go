// Package wallclock measures the age of things that expire by the wall clock, such as a cached certificate.
//
// Go subtracts two results of time.Now by the monotonic clock. That clock stands still while a machine is suspended,
// and ignores a step by NTP. A cache that relied on it would keep a certificate that has expired or is not yet valid.
package wallclock

import "time"

// Age returns how far now is from then, by the wall clock or by the monotonic clock, whichever is more. It is never
// negative, so something that was dated by a clock that was ahead counts as old once the clock is right.
func Age(then, now time.Time) time.Duration {
	return max(now.Sub(then).Abs(), now.Round(0).Sub(then).Abs())
}

// maxSetBack is how far the clock may go back before a Term ends. It is less than any certificate is backdated.
const maxSetBack = 10 * time.Second

// A Term is the time for which a daemon keeps something that it has issued to itself. The zero Term is over.
type Term struct {
	Start  time.Time
	Length time.Duration
}

// Over reports whether the term has passed, or the clock was set back to before its start.
func (t Term) Over(now time.Time) bool {
	return Age(t.Start, now) >= t.Length || now.Round(0).Before(t.Start.Add(-maxSetBack))
}
