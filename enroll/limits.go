package enroll

import (
	"cmp"
	"encoding/json"
	"errors"
	"time"

	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// Limits bound the requests of each client in any 24 hours, so that none can use up the operator's quota on the ledger.
// Zero means the default, and a negative number means no limit.
//
// Renewals that a certificate's key signs are counted apart from other requests. A stolen key therefore cannot keep a
// device from enrolling with its identity. A system's renewal that is due passes the limits that it shares with other
// holders. It is due after a quarter of the previous certificate's lifetime, or after a day if that is sooner.
type Limits struct {
	// Device is the limit of each device. The default is 20.
	Device int `json:"device,omitempty"`
	// Account is the limit of each ACME account and each credential. The default is 100.
	Account int `json:"account,omitempty"`
	// Renewals is the limit of the renewals that go back to one enrolment. The default is 10.
	Renewals int `json:"renewals,omitempty"`
	// Open is the limit of all accounts of an open credential together, because anybody can create more accounts. An
	// account's order of the same names as before is a renewal. The default is 1000.
	Open int `json:"open,omitempty"`
}

// WithDefaults returns the limits with the default in place of each zero.
func (l Limits) WithDefaults() Limits {
	return Limits{cmp.Or(l.Device, 20), cmp.Or(l.Account, 100), cmp.Or(l.Renewals, 10), cmp.Or(l.Open, 1000)}
}

const (
	limitWindow = 24 * time.Hour
	// refusalWindow is how long a request counts after the ledger has refused it. The cause may be the operator's, and
	// the whole fleet should not wait a day once that is fixed.
	refusalWindow = time.Hour
	// dueParts is the number of parts of a certificate's lifetime, after the first of which its renewal is due. A
	// client that renews after two thirds and loses the response is then due once more before the expiry.
	dueParts = 4

	// A device's family is one enrolment and the renewals that go back to it. The ledger revokes a device's oldest
	// certificate beyond ledger.MaxOperatorCertificates, so a family gets only a part of those.
	familySize = ledger.MaxOperatorCertificates / 2
	// familySlack is the number of superseded certificates that may still wait for their revocation.
	familySlack = 2
)

// A limitError is a refusal with reason.IssuanceLimitReached that ends by itself.
type limitError struct {
	error
	wait time.Duration
}

func (e limitError) Unwrap() error { return e.error }

// RetryAfter returns how long a client should wait after a refusal with reason.IssuanceLimitReached. It is at least a
// second.
func RetryAfter(err error) time.Duration {
	if e, ok := errors.AsType[limitError](err); ok {
		return max(e.wait, time.Second)
	}
	return time.Hour
}

// checkLimits returns the refusal of a new request that exceeds a limit, or nil. Instances do not wait for each other,
// so each may admit one request more.
func (a *applicant) checkLimits(t *store.Tx, templateLife time.Duration, limits Limits, now time.Time) error {
	limit := limits.Account
	who := "this account or credential"
	if a.isDevice() {
		limit = limits.Device
		who = "this device"
	}
	if a.party == "" {
		return nil
	}
	if !a.isRenewal() {
		return checkRate(t, `party = $3 AND family = ''`, a.party, limit, who+" has had %d certificates", now)
	}
	err := checkRate(t, `family = $3 AND family <> ''`, a.family, limits.Renewals,
		"this enrolment has had %d renewals", now)
	if err != nil {
		return err
	}
	if !a.isDevice() {
		last, found, err := newestRequest(t, `family = $1 AND family <> ''`, a.family)
		if err != nil {
			return err
		}
		if !found || last.isDue(templateLife, limits, now) {
			return nil
		}
	}
	return checkRate(t, `party = $3 AND family <> ''`, a.party, limit, who+" has had %d renewals", now)
}

// checkOpenLimit refuses a party's new request that exceeds Limits.Open, and reports whether it counts towards that
// limit. A renewal that is due neither counts nor is refused, so newcomers cannot keep the existing accounts from
// renewing.
func (p *permit) checkOpenLimit(
	t *store.Tx, party string, templateLife time.Duration, limits Limits, now time.Time,
) (counts bool, _ error) {
	if !p.open {
		return false, nil
	}
	names, _ := json.Marshal(p.names) // strings cannot fail
	last, found, err := newestRequest(t, `party = $1 AND names = $2 AND family = ''`, party, string(names))
	if err != nil {
		return false, err
	}
	if found && last.isDue(templateLife, limits, now) {
		return false, nil
	}
	return true, checkRate(t, `credential = $3 AND open_limit > 0`, p.credential, limits.Open,
		"this open directory has had %d new certificates", now)
}

// A lifespan is the time from a request to the expiry of its certificate.
type lifespan struct{ created, notAfter time.Time }

// newestRequest returns the lifespan of the newest request that meets a condition and was not refused, if any.
func newestRequest(t *store.Tx, where string, args ...any) (lifespan, bool, error) {
	var l lifespan
	found, err := t.Row(`SELECT created, not_after FROM enroll_requests WHERE `+where+` AND refusal = 0
		ORDER BY created DESC LIMIT 1`, args, store.Millis(&l.created), store.Millis(&l.notAfter))
	return l, found, unavailable(err)
}

// isDue reports whether the certificate's renewal is due. A client can ask for a shorter lifetime than its template
// gives. That makes it due at most Limits.Renewals times a day, so that it cannot escape the shared limits.
func (l lifespan) isDue(templateLife time.Duration, limits Limits, now time.Time) bool {
	renewals := Limits{Renewals: max(limits.Renewals, 0)}.WithDefaults().Renewals
	least := min(templateLife/dueParts, limitWindow/time.Duration(renewals))
	pause := max(l.notAfter.Sub(l.created)/dueParts, least)
	return now.Sub(l.created).Abs() >= min(pause, limitWindow)
}

// checkRate counts the recent requests that meet a condition, in which $3 stands for value. It ignores those that a
// wrong clock has dated far ahead, which would otherwise count until their date has passed.
func checkRate(t *store.Tx, where, value string, limit int, format string, now time.Time) error {
	if limit < 0 {
		return nil
	}
	var count int
	var oldest time.Time // as if each request counted for limitWindow
	_, err := t.Row(`SELECT COUNT(*), COALESCE(MIN(CASE WHEN refusal = 0 THEN created ELSE created - $2 + $1 END), 0)
		FROM enroll_requests WHERE `+where+` AND created > $1 AND created < $4 AND (refusal = 0 OR created > $2)`,
		[]any{now.Add(-limitWindow).UnixMilli(), now.Add(-refusalWindow).UnixMilli(), value,
			now.Add(limitWindow).UnixMilli()},
		&count, store.Millis(&oldest))
	if err != nil {
		return unavailable(err)
	}
	if count < limit {
		return nil
	}
	end := oldest.Add(limitWindow)
	return limitError{reason.New(reason.IssuanceLimitReached, format+" in 24 hours; retry after %s", count,
		end.UTC().Format(time.RFC3339)), end.Sub(now)}
}

// makeRoom keeps a device's renewal from pushing out a certificate that the renewing key does not descend from. If the
// family is full, it schedules the revocation of the oldest predecessor. If there is none, it returns a refusal.
func (a *applicant) makeRoom(t *store.Tx, now time.Time) error {
	if !a.isDevice() {
		return nil
	}
	var live int
	_, err := t.Row(`SELECT COUNT(*) FROM enroll_requests WHERE (id = $1 OR family = $1 AND family <> '')
		AND refusal = 0
		AND revoked = 0 AND (not_after = 0 OR not_after > $2)`, []any{a.family, now.UnixMilli()}, &live)
	if err != nil {
		return unavailable(err)
	}
	if live < familySize {
		return nil
	}
	if live < familySize+familySlack && t.Change(predecessors+`UPDATE enroll_requests SET revoke_for = $3 WHERE id = (
		SELECT r.id FROM predecessors JOIN enroll_requests r USING (id) WHERE r.revoked = 0 AND r.revoke_for = 0
		AND r.not_after > $2
		ORDER BY r.log_index LIMIT 1)`, a.parent, now.UnixMilli(), reasonSuperseded) {
		return nil
	}
	return reason.New(reason.IssuanceLimitReached,
		"%d valid certificates go back to the same enrolment; renew the newest, or enrol with the device's identity", live)
}

// predecessors starts a statement. It selects the requests whose certificates were renewed, step by step, into that of
// the request $1.
const predecessors = `WITH RECURSIVE predecessors (id) AS (SELECT parent FROM enroll_requests WHERE id = $1
	UNION SELECT r.parent FROM predecessors JOIN enroll_requests r USING (id)) `
