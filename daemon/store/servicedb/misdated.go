package servicedb

import (
	"context"
	"fmt"
	"time"

	"github.com/quorate-pki/quorate/daemon/store"
)

const day = 24 * time.Hour

// A correction describes rows that only a clock that was ahead can have written.
type correction struct {
	table   string
	where   string        // $1 is the present plus horizon
	horizon time.Duration // more than the service ever dates this column ahead
	set     string        // $2 is the present; if set is empty, the rows are deleted
}

// corrections has the dates for which the service waits before it does something by itself.
var corrections = []correction{
	// Queued work becomes due.
	{"enroll_requests", "log_index IS NULL AND refusal = 0 AND retry_at > $1", time.Hour, "retry_at = $2"},
	{"enroll_requests", "revoke_for > 0 AND retry_at > $1", time.Hour, "retry_at = $2"},
	{"enroll_compromised_keys", "sweep_at > 0 AND sweep_at > $1", time.Hour, "sweep_at = $2"},
	{"foreign_crls", "fetch_at > $1", 2 * time.Hour, "fetch_at = $2"},
	{"foreign_devices", "check_at > $1", time.Hour, "check_at = $2"},
	{"webhook_events", "next_at > $1", time.Hour, "next_at = $2"},
	{"oidc_logouts", "next_at > $1", time.Hour, "next_at = $2"},
	{"match_membership", "built_at > $1", time.Hour, "built_at = $2"},
	{"app_proofs", "due_at > $1 AND checked_at > $1", time.Hour,
		"due_at = $2, checked_at = 0, valid_until = CASE WHEN valid_until > $2 THEN $2 ELSE valid_until END"},

	// Keys rotate again. A credential key starts at midnight. A matching key has its date as its id, so it is replaced.
	{"oidc_keys", "active_from > $1", 2 * day, "active_from = $2"},
	{"credential_keys", "active_from > $1", 8 * day, "active_from = CAST($2 AS BIGINT) / 86400000 * 86400000"},
	{"match_keys", "epoch > $1", day, ""},

	// Logins end, and the unanswered ones stop counting against a person's limits. A stopped instance is forgotten.
	{"oidc_sessions", "purge_at > $1", 32 * day, ""},
	{"oidc_sessions", "sender IS NOT NULL AND purge_at > $1", day + time.Hour, ""},
	{"issuer_instances", "seen > $1", time.Hour, ""},
}

// CorrectDates repairs the rows that an instance has written while its clock was ahead, and returns the names of the
// tables that had some. Without it, a clock that was once 200 days ahead would put off a queued revocation, the next
// fetch of a vendor's CRL and the rotation of keys for 200 days.
//
// All rows look like that to an instance whose clock is behind. So CorrectDates changes nothing unless confirmed
// reports that now is right. It calls confirmed only if it finds such a row.
func CorrectDates(ctx context.Context, db *store.DB, now time.Time, confirmed func() bool) ([]string, error) {
	var tables []string
	for _, c := range corrections {
		limit := now.Add(c.horizon).UnixMilli()
		first := db.QueryRowContext(ctx, `SELECT 1 FROM `+c.table+` WHERE `+c.where+` LIMIT 1`, limit)
		found, err := store.Found(first, new(int))
		if err != nil {
			return tables, fmt.Errorf("looking for future dates in %s: %w", c.table, err)
		}
		if !found {
			continue
		}
		if !confirmed() {
			break
		}
		if c.set == "" {
			_, err = db.ExecContext(ctx, `DELETE FROM `+c.table+` WHERE `+c.where, limit)
		} else {
			_, err = db.ExecContext(ctx, `UPDATE `+c.table+` SET `+c.set+` WHERE `+c.where, limit, now.UnixMilli())
		}
		if err != nil {
			return tables, fmt.Errorf("correcting future dates in %s: %w", c.table, err)
		}
		tables = append(tables, c.table)
	}
	return tables, nil
}
