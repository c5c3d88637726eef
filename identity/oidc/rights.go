package oidc

// This file checks an app's rights whenever it uses a code or a token, and records each release of personal data.

import (
	"context"
	"strings"
	"sync"
	"time"

	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/reason"
)

// checkRights fails with reason.LoginEnded if an app has lost the right that a session rests on.
func (r *clientRecord) checkRights(s *session) error {
	switch {
	case s.Ask.Epoch < r.Epoch:
		return reason.New(reason.LoginEnded, "the app has lost its exemption since the login began")
	case s.Flow == flowClient && !r.SIMSwap:
		return reason.New(reason.LoginEnded, "the app may no longer ask about SIM swaps without the person")
	case s.Flow == flowCIBA && !r.CIBA:
		return reason.New(reason.LoginEnded, "the app may no longer use CIBA")
	case s.Flow == flowCode && s.State != stateRedeemed && !redirectsTo(r.Kind, r.RedirectURIs, s.Ask.RedirectURI):
		return reason.New(reason.LoginEnded, "the code went to a redirect URI that is no longer registered")
	}
	return nil
}

// claimsDetail names released claims in an audit record. It is empty if there are none.
func claimsDetail(claims []string) string {
	if len(claims) == 0 {
		return ""
	}
	return " claims=" + strings.Join(claims, ",")
}

// maxRepeats is how many identical releases one instance records within pageLifetime. The audit trail keeps each record
// for years, so an app could otherwise fill the database by repeating one request.
const maxRepeats = 20

// releaseCounts counts the recorded releases of the current period.
type releaseCounts struct {
	mu       sync.Mutex
	period   time.Time
	recorded map[audittrail.Event]int
}

// add adds n to the count of an event, and returns the sum.
func (c *releaseCounts) add(e audittrail.Event, n int, now time.Time) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	if period := now.Truncate(pageLifetime); !period.Equal(c.period) {
		c.period = period
		c.recorded = map[audittrail.Event]int{}
	}
	c.recorded[e] += n
	return c.recorded[e]
}

// A releaseLog records in the audit trail who gets a person's data.
type releaseLog struct {
	cfg *Config

	counts releaseCounts
}

// recordRelease records that a recipient is about to get a person's data. The caller must release nothing if it fails.
// The record of a login covers its first tokens, so that a login needs no further commit.
func (l *releaseLog) recordRelease(ctx context.Context, recipient, did, detail string) error {
	e := audittrail.Event{Actor: recipient, Action: "person.release", Target: "person:" + did, Detail: detail}
	record := e
	switch n := l.counts.add(e, 0, l.cfg.Now()); {
	case n >= maxRepeats:
		return nil
	case n == maxRepeats-1:
		record.Detail += " repeats=omitted"
	}
	if err := l.cfg.Trail.Write(ctx, record); err != nil {
		return err
	}
	l.counts.add(e, 1, l.cfg.Now())
	return nil
}

// recordClaims is recordRelease for the claims of a login. It records nothing if there are none.
func (l *releaseLog) recordClaims(ctx context.Context, recipient, via string, r *release) error {
	if len(r.Claims) == 0 {
		return nil
	}
	return l.recordRelease(ctx, recipient, r.DID, "via="+via+claimsDetail(r.Claims))
}
