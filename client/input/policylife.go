package input

import (
	"fmt"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

const secondsPerDay = 24 * 60 * 60

// PolicyExpiry returns the expiry of a trust policy that a user asks for at now, in seconds since 1970. A policy for
// longer than [ledger.PolicyLifetime] ends at the following midnight UTC, and no other does. That is how [Misdated]
// tells a user's choice from a wrong clock.
func PolicyExpiry(now time.Time, valid time.Duration) int64 {
	expires := now.Add(valid).Unix()
	sinceMidnight := expires % secondsPerDay
	switch {
	case valid > ledger.PolicyLifetime:
		return expires - sinceMidnight + secondsPerDay
	case sinceMidnight == 0:
		return expires - 1
	}
	return expires
}

// Misdated reports whether p was written with a clock that was more than a day ahead of now. Nobody can tell how old
// such a policy is. A policy that never expires, or that a user has made long-lived, is not misdated.
func Misdated(p *tlog.Policy, now time.Time) bool {
	deliberate := p.Expires%secondsPerDay == 0
	return !deliberate && p.Expires > now.Add(ledger.PolicyLifetime).Unix()+secondsPerDay
}

// DescribeMisdated returns the start of an error message about a policy that is [Misdated].
func DescribeMisdated(p *tlog.Policy, now time.Time) string {
	return fmt.Sprintf("the trust policy lasts until %s, so it is from a clock that was ahead of this one; check that today is %s",
		time.Unix(p.Expires, 0).UTC().Format(time.RFC3339), now.UTC().Format(time.DateOnly))
}
