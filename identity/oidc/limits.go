package oidc

// A login is stored when the person chooses a method, which needs no credential. This file has the limits on logins
// that nobody has approved. Each one counts for pageLifetime, or until it is approved.
//
// A number's allowance is divided among senders, so that strangers cannot use it up. senders.go says who they are.

import (
	"context"
	"sync"
	"time"

	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/reason"
)

const (
	// maxUnapproved is how many requests a phone number receives from one sender.
	maxUnapproved = 5
	// maxStrangers is how many it receives from all addresses together, and maxLinks is the same for onboarding links.
	maxStrangers = 10
	maxLinks     = 6
	// maxMissed is how many prompts without a matching code it receives from one app. They count for missedLifetime.
	maxMissed      = 3
	missedLifetime = 24 * time.Hour

	// defaultPerAddress is the default of Config.MaxUnapproved.
	defaultPerAddress = 200
	// maxAnonymous limits the requests of all addresses together.
	maxAnonymous = 100_000
	// freeShares is the number of addresses for which an address must leave as much room as it takes.
	freeShares = 100
	// minPerAddress is what an address may have even if the table is full. The oldest requests then make room.
	minPerAddress = 3

	// maxApproved is how many logins one key approves at one instance within pageLifetime. The audit trail keeps each
	// for years, so one subscriber could otherwise fill the database.
	maxApproved = 200
	// maxKept is how many logins of one person to one app the provider keeps, and how many signed-in browsers.
	maxKept = 100
)

// part returns the part of its number's allowance against which a request counts. It consists of the senders that match
// a pattern. The sender's own requests count 1+weight times, so its share shrinks as the part fills.
func (q *prompt) part() (pattern string, weight, size int) {
	switch {
	case q.sender.unsolicited():
		return string(q.sender), 0, maxMissed
	case !q.sender.anonymous():
		return string(q.sender), 0, maxUnapproved
	case q.Method == methodLink: // Each link costs a message, so one address gets two.
		return addressPrefix + "%", maxLinks/2 - 1, maxLinks
	}
	return addressPrefix + "%", maxStrangers/maxUnapproved - 1, maxStrangers
}

// forgetMissed lets all apps prompt a number again.
func (t *sessions) forgetMissed(ctx context.Context, target string) error {
	_, err := t.writer.Exec(ctx, `UPDATE oidc_sessions SET sender = NULL WHERE target = $1 AND sender || '' LIKE $2`,
		target, cibaPrefix+"%")
	return err
}

// allowance returns how many requests one address may have while all addresses have this many. It shrinks as the table
// fills, so that filling it takes several hundred addresses.
func allowance(perAddress, total int) int {
	return min(perAddress, max(minPerAddress, (maxAnonymous-total+freeShares-1)/freeShares))
}

// promptLimits stores the sessions that wait for an answer, within the limits of their number and their sender.
type promptLimits struct {
	db         *store.Statements
	writer     *store.Writer
	now        func() time.Time
	perAddress int // see Config.MaxUnapproved

	mu        sync.Mutex
	anonymous int       // the unapproved requests of all addresses
	counted   time.Time // when they were counted
}

// currentAllowance returns the allowance of an address. Once a second, it counts the requests of all addresses, and
// deletes the oldest ones beyond maxAnonymous.
func (l *promptLimits) currentAllowance(ctx context.Context) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if now := l.now(); now.Sub(l.counted).Abs() >= time.Second {
		err := l.db.QueryRowContext(ctx,
			`SELECT count(*) FROM oidc_sessions WHERE sender IS NOT NULL AND sender LIKE $1 AND purge_at > $2`,
			addressPrefix+"%", now.UnixMilli()).Scan(&l.anonymous)
		if err != nil {
			return 0, err
		}
		if excess := l.anonymous - maxAnonymous; excess > 0 {
			_, err = l.writer.Exec(ctx, `DELETE FROM oidc_sessions WHERE id IN (SELECT id FROM oidc_sessions
				WHERE sender LIKE $1 AND purge_at > $2 ORDER BY purge_at LIMIT $3)`, addressPrefix+"%",
				now.UnixMilli(), excess)
			if err != nil {
				return 0, err
			}
		}
		l.counted = now
	}
	return allowance(l.perAddress, l.anonymous), nil
}

// approvalLimits counts the approved logins at this instance.
type approvalLimits struct {
	now func() time.Time

	mu     sync.Mutex
	counts map[string]int // by the name that count was given, since period began
	period time.Time
}

// count fails with reason.LoginFlood if a name has reached maxApproved. It names a key, or a person at one app.
func (l *approvalLimits) count(name string) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if period := l.now().Truncate(pageLifetime); !period.Equal(l.period) {
		l.period = period
		l.counts = map[string]int{}
	}
	l.counts[name]++
	if l.counts[name] > maxApproved {
		return reason.New(reason.LoginFlood, "this person has signed in too often; wait ten minutes")
	}
	return nil
}

// trim ends the oldest sessions beyond maxKept. One app's logins never displace those of another.
func (bs *browsers) trim(ctx context.Context) error {
	dids, err := store.Collect(ctx, bs.cfg.DB, store.Single[string],
		`SELECT did FROM oidc_sessions WHERE did IS NOT NULL GROUP BY did HAVING count(*) > $1`, maxKept)
	if err != nil {
		return err
	}
	for _, did := range dids {
		list, err := bs.sessions.of(ctx, did)
		if err != nil {
			return err
		}
		kept := map[string]int{}
		newer := map[string]bool{}
		for _, s := range list {
			sid := s.Ask.ClientID + s.appSession()
			if newer[sid] { // A notice would end the newer login's session at the app.
				s.Subject = ""
			}
			newer[sid] = true
			kept[s.Ask.ClientID]++
			if kept[s.Ask.ClientID] <= maxKept {
				continue
			}
			if s.Flow == flowBrowser {
				err = bs.end(ctx, s, "by=limit")
			} else {
				err = bs.notices.endNow(ctx, s)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// insert stores a draft that waits for an answer, and calls then in the same transaction, unless then is nil. It fails
// with reason.AddressFlood or reason.LoginFlood if that would exceed a limit. The statement checks the limits, so they
// hold for all instances.
func (l *promptLimits) insert(ctx context.Context, s *session, then func(*store.Tx)) error {
	columns, err := s.columns()
	if err != nil {
		return err
	}
	// One concatenation keeps the lookup on the target's index. The other keeps SQLite from planning again for each
	// pattern.
	query := insertSession +
		` AND (SELECT count(*) + COALESCE(sum(CASE WHEN sender = $7 THEN CAST($10 AS BIGINT) END), 0)
		FROM oidc_sessions WHERE target = $3 AND purge_at > $8 AND sender || '' LIKE $9 || '') < CAST($11 AS BIGINT)`
	now := l.now().UnixMilli()
	pattern, weight, size := s.Prompt.part()
	args := append(columns, now, pattern, weight, size)
	allowed := 0
	anonymous := s.Prompt.sender.anonymous()
	if anonymous {
		if allowed, err = l.currentAllowance(ctx); err != nil {
			return err
		}
		query += ` AND (SELECT count(*) FROM oidc_sessions WHERE sender = $7 AND purge_at > $8) < $12`
		args = append(args, allowed)
	}
	stored, err := l.writer.ExecThen(ctx, then, query+` ON CONFLICT DO NOTHING`, args...)
	if err != nil {
		return err
	}
	if stored {
		s.version++
		return nil
	}
	var exists bool
	var used int
	err = l.db.QueryRowContext(ctx, `SELECT EXISTS (SELECT 1 FROM oidc_sessions WHERE id = $1),
		(SELECT count(*) FROM oidc_sessions WHERE sender = $2 AND purge_at > $3)`,
		s.id, string(s.Prompt.sender), now).Scan(&exists, &used)
	switch {
	case err != nil:
		return err
	case exists: // The browser has sent its form twice.
		return reason.New(reason.LoginNotPending, "")
	case s.Prompt.target == "" || anonymous && used >= allowed:
		return reason.New(reason.AddressFlood, "")
	case s.Prompt.sender.unsolicited():
		return reason.New(reason.LoginFlood,
			"the person has left %d requests of this app unapproved; send matching_code=true", maxMissed)
	}
	return reason.New(reason.LoginFlood, "")
}
