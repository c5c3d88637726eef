package enroll

import (
	"context"
	"encoding/hex"
	"fmt"
	"time"

	"github.com/quorate-pki/quorate/client/mirror"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/enroll/imported"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// This file contains a key once one of its certificates is revoked for key compromise. The ledger blocklists a key only
// on the key's own signature, so the service keeps a list of its own.

// sweepPause is the time between two searches for the certificates of a compromised key. It is longer than sqlTimeout,
// so a search sees every request that another instance accepted during the one before.
const sweepPause = 2 * sqlTimeout

// A report names a compromised key and the device whose certificate had it, or no device for a system. It does not
// touch another device whose identity has that key. That device cannot change its key, and the certificate may have
// come from a copy of its request.
type report struct{ key, device string }

func (r *report) columns() []any { return []any{&r.key, &r.device} }

// certifiedKeyRecord names the mirror's record of a certificate's key. It has no space, so no identityKey matches it.
func certifiedKeyRecord(logIndex uint64) []byte { return fmt.Appendf(nil, "#%d", logIndex) }

// recordCertifiedKey keeps the id of an operator certificate's key in the mirror, followed by that of its device if it
// has one. The journal has both too, but a restore or a failover can lose them.
func recordCertifiedKey(tx *mirror.Tx, e *mirror.Entry) error {
	if e.Certificate == nil {
		return nil
	}
	if err := recordGroups(tx, e); err != nil {
		return err
	}
	key := ledger.Sum(e.Certificate.SPKI)
	ids := key[:]
	if device := e.Op.Effects.Device; device != nil {
		ids = append(ids, device[:]...)
	}
	return tx.SetUntil(certifiedKeyRecord(e.Index), ids, e.Certificate.NotAfter)
}

// reportsOf returns the reports of the operator certificates that were revoked for key compromise, by log index. It
// ignores a revocation after the expiry, because the key itself may have asked for it, and a discarded key must not end
// its successors.
func reportsOf(state *mirror.State, revoked []*mirror.Certificate) (map[uint64]report, error) {
	const idSize = len(ledger.Hash{})
	reports := map[uint64]report{}
	for _, c := range revoked {
		if c.Reason != reasonKeyCompromise || !c.Since.Before(c.NotAfter) {
			continue
		}
		ids, err := state.Get(identitiesHook, certifiedKeyRecord(c.Index))
		if err != nil {
			return nil, err
		}
		if len(ids) >= idSize {
			reports[c.Index] = report{key: hex.EncodeToString(ids[:idSize]), device: hex.EncodeToString(ids[idSize:])}
		}
	}
	return reports, nil
}

// recordCompromise records a report for the request that meets a condition, and reports whether there is one.
func recordCompromise(t *store.Tx, where string, arg any, now time.Time) bool {
	var r report
	found, _ := t.Row(`SELECT key_id, device FROM enroll_requests WHERE `+where, []any{arg}, r.columns()...)
	if found {
		r.record(t, now)
	}
	return found
}

// record lists the key as compromised, and schedules the revocations that follow from that.
func (r report) record(t *store.Tx, now time.Time) {
	added := t.Change(`INSERT INTO enroll_compromised_keys (key_id, device, created, sweep_at) VALUES ($1, $2, $3, $4)
		ON CONFLICT DO NOTHING`, r.key, r.device, now.UnixMilli(), now.Add(sweepPause).UnixMilli())
	if added {
		r.sweep(t, now)
		r.suspect(t, now.UnixMilli())
	}
}

// sweep schedules the revocation of a compromised key's certificates, of those that it has requested, and of all their
// renewals. It reports whether it found any. The other keys may belong to the genuine device, so they are not listed as
// compromised.
func (r report) sweep(t *store.Tx, now time.Time) bool {
	found := imported.RevokeKey(t, r.key, now)
	return t.Change(`WITH RECURSIVE tainted (id) AS (
			SELECT id FROM enroll_requests WHERE key_id = $1 AND device = $4
			UNION SELECT id FROM enroll_requests WHERE requester = $1 AND party = $5
			UNION SELECT r.id FROM tainted JOIN enroll_requests r ON r.parent = tainted.id AND r.parent <> '')
		UPDATE enroll_requests
		SET revoke_for = CASE WHEN key_id = $1 THEN CAST($2 AS BIGINT) ELSE CAST($3 AS BIGINT) END
		WHERE id IN (SELECT id FROM tainted) AND revoked = 0 AND revoke_for = 0 AND refusal = 0`,
		r.key, reasonKeyCompromise, reasonPrivilegeWithdrawn, r.device, devicePrefix+r.device) || found
}

// sweepAgain repeats the search for each compromised key until it finds nothing new.
func (s *Service) sweepAgain(ctx context.Context) error {
	now := s.cfg.Now()
	reports, err := store.Collect(ctx, s.cfg.DB, (*report).columns,
		`SELECT key_id, device FROM enroll_compromised_keys WHERE sweep_at > 0 AND sweep_at <= $1 LIMIT 256`,
		now.UnixMilli())
	if err != nil {
		return err
	}
	if len(reports) == 0 {
		return nil
	}
	return s.journal.write(ctx, func(t *store.Tx) {
		for _, r := range reports {
			var next int64
			if r.sweep(t, now) {
				next = now.Add(sweepPause).UnixMilli()
			}
			t.Change(`UPDATE enroll_compromised_keys SET sweep_at = $3 WHERE key_id = $1 AND device = $2`,
				r.key, r.device, next)
		}
	})
}

// checkKeys returns the refusal of a new request that involves a compromised key, or nil. key is the one to certify.
//
// It also keeps a device and any other party from sharing a key. A proof of possession can be copied from another
// party's request, and the copier could then report that party's key as compromised. For the same reason, a request
// cannot take the id of a purged one that another party's renewals go back to.
func (a *applicant) checkKeys(t *store.Tx, id string, key ledger.Hash) error {
	var compromised, shared, parentEnded, adopted int
	_, err := t.Row(`SELECT (SELECT COUNT(*) FROM enroll_compromised_keys
		WHERE key_id IN ($1, $2) AND (key_id <> $5 OR device = $3)),
		(SELECT COUNT(*) FROM (SELECT 1 FROM enroll_requests WHERE key_id = $1 AND device <> $3
		AND refusal = 0 LIMIT 1) others),
		(SELECT COUNT(*) FROM enroll_requests WHERE id = $4 AND (revoked > 0 OR revoke_for > 0)),
		(SELECT COUNT(*) FROM enroll_requests WHERE parent = $6 AND parent <> '' AND party <> $7) +
		(SELECT COUNT(*) FROM enroll_requests WHERE family = $6 AND family <> '' AND party <> $7)`,
		[]any{
			hashText(key), hashText(a.key), hashText(a.deviceID()), a.parent, hashText(a.identity()), id, a.party,
		},
		&compromised, &shared, &parentEnded, &adopted)
	switch {
	case err != nil:
		return unavailable(err)
	case adopted > 0:
		return replayed()
	case compromised > 0:
		return compromisedKey()
	case shared > 0 && key != a.identity():
		return reason.New(reason.KeyNotAccepted,
			"the key has a certificate for another device or system; generate a new key")
	case parentEnded > 0:
		return reason.New(reason.ClientRevoked, "the certificate is being revoked")
	}
	return nil
}

// checkNotCompromised refuses a device whose identity key is listed as compromised.
func (j journal) checkNotCompromised(ctx context.Context, key, device ledger.Hash) error {
	found, err := store.Found(j.db.QueryRowContext(ctx,
		`SELECT 1 FROM enroll_compromised_keys WHERE key_id = $1 AND device = $2`,
		hashText(key), hashText(device)), new(int))
	if err != nil {
		return unavailable(err)
	}
	if found {
		return compromisedKey()
	}
	return nil
}

func compromisedKey() error {
	return reason.New(reason.KeyRevokedAsCompromised, "the request uses a key that was reported as compromised")
}
