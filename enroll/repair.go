package enroll

import (
	"context"
	"fmt"
	"time"

	"github.com/quorate-pki/quorate/ca/crl"
	"github.com/quorate-pki/quorate/client/mirror"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/ledger"
)

// repairJournal compares the journal with a mirror that has just read the whole log. After a lost quorum, the log may
// lack certificates and revocations that the journal has, and uses their log indexes for other entries. The service
// then publishes and revokes them again. That is harmless if the mirror was merely behind.
func (s *Service) repairJournal(ctx context.Context) error {
	err := s.journal.eachPage(ctx, s.cfg.Mirror, func(state *mirror.State, rows []certRow) error {
		return s.repairRows(ctx, state, rows)
	}, `state = 'published' AND log_index + 0 > 0 AND created < $2 AND not_after > $2`, s.cfg.Mirror.AsOf().UnixMilli())
	if err != nil {
		return err
	}
	return s.journal.write(ctx, func(t *store.Tx) { // These log indexes may be in the lost part.
		t.Change(`UPDATE enroll_requests SET recheck = log_index WHERE recheck > 0 AND state = 'published'`)
		t.Change(`UPDATE enroll_position SET size = 0`)
	})
}

// eachPage passes the certificates that meet a condition to f, a few at a time and with the mirror's state. In the
// condition, $2 stands for value.
func (j journal) eachPage(
	ctx context.Context, m *mirror.Mirror, f func(*mirror.State, []certRow) error, where string, value any,
) error {
	for after := ""; ; {
		rows, err := j.certificates(ctx, `id > $1 AND `+where+` ORDER BY id`, after, value)
		if err != nil {
			return err
		}
		if len(rows) == 0 {
			return nil
		}
		after = rows[len(rows)-1].id
		if err := m.Read(func(state *mirror.State) error { return f(state, rows) }); err != nil {
			return err
		}
	}
}

// repairRows schedules the publications and revocations of the certificates that the state lacks.
func (s *Service) repairRows(ctx context.Context, state *mirror.State, rows []certRow) error {
	var unpublished, unrevoked []certRow
	for _, row := range rows {
		c, err := state.Lookup(ledger.Sum(row.der))
		if err != nil {
			return err
		}
		if c == nil || c.Index != row.logIndex {
			unpublished = append(unpublished, row)
		}
		if row.revoked && (c == nil || c.Status != ledger.Revoked) {
			unrevoked = append(unrevoked, row)
		}
	}
	if len(unpublished)+len(unrevoked) == 0 {
		return nil
	}
	s.cfg.Logger.Warn("the log lacks entries that the journal has; submitting them again",
		"certificates", len(unpublished), "revocations", len(unrevoked))
	return s.journal.write(ctx, func(t *store.Tx) {
		for _, row := range unrevoked {
			t.Change(`UPDATE enroll_requests SET revoked = 0, revoke_for = COALESCE(`+recordedReason()+`, $2)
				WHERE id = $1`, row.id, reasonPrivilegeWithdrawn)
		}
		for _, row := range unpublished { // A client that has confirmed its certificate does not do so again.
			t.Change(`UPDATE enroll_requests SET state = 'signed', log_index = NULL, recheck = 0,
				confirm_within = CASE WHEN confirm_by > 0 THEN confirm_within ELSE 0 END WHERE id = $1`, row.id)
		}
	})
}

// recordedReason returns the SQL for the reason why a row of enroll_requests is revoked, as a value of revoke_for. The
// audit trail has the reason if the service has sent the revocation. Of anybody else's, the database records only a
// compromised key, so the result may be NULL.
func recordedReason() string {
	// The concatenation and the call of lower make SQLite use the index of the targets.
	return fmt.Sprintf(`COALESCE(
		(SELECT COALESCE(NULLIF(CAST(replace(detail, 'crl_reason=', '') AS BIGINT), 0), %d) FROM audit_records
			WHERE %s = lower(enroll_requests.serial) AND action || '' = 'certificate.revoke' AND result = 'ok'
			AND detail LIKE 'crl_reason=_' ORDER BY time LIMIT 1),
		NULLIF(revoke_for, 0),
		(SELECT %d FROM enroll_compromised_keys k
			WHERE k.key_id = enroll_requests.key_id AND k.device IN ('', enroll_requests.device) LIMIT 1))`,
		scheduledUnspecified, audittrail.TargetID(), reasonKeyCompromise)
}

// RevokedInJournal returns the certificates that a service's database has as revoked or as waiting for that, by the
// SHA-256 of their issuer's certificate. It leaves out those that have expired, or have stayed on an earlier ledger.
// Only the ledger has a revocation's date, so each entry gets the time now. An unknown reason is unspecified.
func RevokedInJournal(ctx context.Context, db *store.DB, now time.Time) (map[ledger.Hash][]crl.Entry, error) {
	type row struct {
		id, serial string
		issuer     ledger.Hash
		notAfter   time.Time
		revoked    bool
		reason     int
	}
	columns := func(r *row) []any {
		return []any{&r.id, &r.serial, (*hashColumn)(&r.issuer), store.Millis(&r.notAfter), &r.revoked, &r.reason}
	}
	found := map[ledger.Hash][]crl.Entry{}
	for after := ""; ; {
		// A query for the revoked rows alone could search a large table for longer than a statement may take.
		rows, err := store.Collect(ctx, db, columns, `SELECT id, COALESCE(serial, ''), issuer, not_after,
			revoked + revoke_for > 0 AND COALESCE(log_index, 1) > 0,
			CASE WHEN revoked + revoke_for > 0 THEN COALESCE(`+recordedReason()+`, 0) ELSE 0 END
			FROM enroll_requests WHERE id > $1 ORDER BY id LIMIT 5000`, after)
		if err != nil {
			return nil, store.Wrap("reading the revocations", err)
		}
		if len(rows) == 0 {
			return found, nil
		}
		for _, r := range rows {
			after = r.id
			if !r.revoked || r.notAfter.Before(now) {
				continue
			}
			serial, err := ParseSerial(r.serial)
			if err != nil {
				return nil, err
			}
			e := crl.Entry{Serial: serial, NotAfter: r.notAfter, Since: now}
			if r.reason != scheduledUnspecified {
				e.Reason = r.reason
			}
			found[r.issuer] = append(found[r.issuer], e)
		}
		daemon.Progress(ctx)
	}
}
