package enroll

import (
	"context"
	"crypto/x509"
	"fmt"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/mirror"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/enroll/imported"
	"github.com/quorate-pki/quorate/ledger"
)

// This file revokes a thief's lost certificates: those that the ledger has, but that a restore or a failover has
// removed from the journal.
//
// Only the journal knew which certificate had requested which. But a renewal keeps its holder, which is a device or a
// set of names. So once a key or a credential is reported as stolen, its holders are suspect, and the service revokes
// all their lost certificates. The owner loses little by that, because a lost certificate cannot renew itself anyway.

// groupRecord returns the prefix of the mirror's records of a group's certificates. A group is a holder or a key id.
// The prefix is followed by a certificate's hash, and the value is its key id and its holder.
func groupRecord(group string) []byte { return []byte("@" + group + ":") }

// recordGroups adds an operator certificate to the group of its holder. A system's certificate also joins the group of
// its key, because that key may have several holders.
func recordGroups(tx *mirror.Tx, e *mirror.Entry) error {
	key := ledger.Sum(e.Certificate.SPKI)
	var groups []string
	if device := e.Op.Effects.Device; device != nil {
		groups = []string{devicePrefix + hashText(*device)}
	} else {
		cert, err := x509.ParseCertificate(e.Certificate.Raw)
		if err != nil {
			return nil // No service has issued it, because a service parses each certificate that it signs.
		}
		groups = []string{imported.Holder(cert), hashText(key)}
	}
	holder := groups[0]
	hash := ledger.Sum(e.Certificate.Raw)
	for _, group := range groups {
		err := tx.SetUntil(append(groupRecord(group), hash[:]...), append(key[:], holder...), e.Certificate.NotAfter)
		if err != nil {
			return err
		}
	}
	return nil
}

// suspect schedules the search for a group's lost certificates. now is in Unix milliseconds.
func suspect(t *store.Tx, group string, now int64) {
	t.Change(`INSERT INTO enroll_suspects (name, created) VALUES ($1, $2) ON CONFLICT DO NOTHING`, group, now)
}

// suspectHolders is like suspect for each result of a query. The query selects the column holder, and has value as $1.
func suspectHolders(t *store.Tx, query, value string, now int64) {
	t.Change(`INSERT INTO enroll_suspects (name, created) SELECT holder, CAST($2 AS BIGINT) FROM (`+query+`) held
		WHERE holder IS NOT NULL ON CONFLICT DO NOTHING`, value, now)
}

// suspect schedules the search for the lost certificates of a compromised key and of its holders.
func (r report) suspect(t *store.Tx, now int64) {
	if r.device != "" {
		suspect(t, devicePrefix+r.device, now)
		return
	}
	suspect(t, r.key, now)
	suspectHolders(t, `SELECT holder FROM enroll_requests WHERE key_id = $1
		UNION SELECT holder FROM imported_certificates WHERE key_id = $1`, r.key, now)
}

// lostCertificates is the part of a Service that searches the suspect groups.
type lostCertificates struct{ s *Service }

// revoke handles some of the suspect groups, and returns their number. A group waits until the mirror has all that was
// published before it became suspect, unless a wrong clock has dated it in the future.
func (l lostCertificates) revoke(ctx context.Context) (int, error) {
	cfg := l.s.cfg
	asOf := cfg.Mirror.AsOf()
	if asOf.IsZero() {
		return 0, nil
	}
	groups, err := store.Collect(ctx, cfg.DB, func(name *string) []any { return []any{name} },
		`SELECT name FROM enroll_suspects WHERE created <= $1 OR created > $2 LIMIT $3`,
		asOf.UnixMilli(), cfg.Now().Add(time.Minute).UnixMilli(), store.MaxBatch)
	if err != nil {
		return 0, err
	}
	if len(groups) == 0 {
		return 0, nil
	}
	for _, group := range groups {
		if err := l.revokeGroup(ctx, group); err != nil {
			return 0, fmt.Errorf("revoking certificates that the journal has lost: %w", err)
		}
		daemon.Progress(ctx)
	}
	return len(groups), l.s.journal.write(ctx, func(t *store.Tx) {
		for _, group := range groups {
			t.Change(`DELETE FROM enroll_suspects WHERE name = $1`, group)
		}
	})
}

// revokeGroup revokes the lost certificates of each holder that has a certificate in a group.
func (l lostCertificates) revokeGroup(ctx context.Context, group string) error {
	var items []client.Revocation
	err := l.s.cfg.Mirror.Read(func(state *mirror.State) error {
		holders := map[string]bool{}
		for record, err := range state.Scan(identitiesHook, groupRecord(group)) {
			if err != nil {
				return err
			}
			holders[string(record.Value[len(ledger.Hash{}):])] = true
		}
		for holder := range holders {
			lost, err := l.find(ctx, state, holder)
			if err != nil {
				return err
			}
			items = append(items, lost...)
		}
		return nil
	})
	if err != nil {
		return err
	}
	if len(items) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, submitTimeout)
	defer cancel()
	changes, err := l.s.cfg.Publisher.Revoke(ctx, items)
	if err != nil {
		return err
	}
	for i, change := range changes {
		switch {
		case change.Err != nil:
			return change.Err
		case isRevoked(change.Code):
			l.s.cfg.Logger.Warn("revoked a certificate that the journal has lost, because a thief may have requested it",
				"log_index", items[i].LogIndex)
		default:
			l.s.cfg.Logger.Error("the ledger refused to revoke a certificate that a thief may have requested; use quorate cert revoke",
				"log_index", items[i].LogIndex, "reason", change.Code)
		}
	}
	return nil
}

// find returns a revocation for each of a holder's lost certificates that is neither revoked nor expired. The journal
// has a certificate before the ledger does, so a new one never seems lost.
func (l lostCertificates) find(ctx context.Context, state *mirror.State, holder string) ([]client.Revocation, error) {
	var items []client.Revocation
	prefix := groupRecord(holder)
	for record, err := range state.Scan(identitiesHook, prefix) {
		if err != nil {
			return nil, err
		}
		c, err := state.Lookup(ledger.Hash(record.Key[len(prefix):]))
		if err != nil {
			return nil, err
		}
		if c == nil || c.Status == ledger.Revoked || c.NotAfter.Before(l.s.cfg.Now()) {
			continue
		}
		known, err := store.Found(l.s.journal.reads.QueryRowContext(ctx,
			`SELECT 1 FROM enroll_requests WHERE serial = $1`, c.SerialNumber.Text(16)), new(int))
		if err != nil {
			return nil, err
		}
		if !known {
			items = append(items,
				client.Revocation{LogIndex: c.Index, Key: ledger.Hash(record.Value), Reason: reasonPrivilegeWithdrawn})
		}
	}
	return items, nil
}
