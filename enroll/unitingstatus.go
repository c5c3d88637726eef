package enroll

import (
	"context"
	"crypto/x509"
	"fmt"
	"time"

	"github.com/quorate-pki/quorate/ca/crl"
	"github.com/quorate-pki/quorate/client/mirror"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/enroll/imported"
	"github.com/quorate-pki/quorate/ledger"
)

// This file has one rule of uniting: if the destination lacks a certificate, and either ledger has revoked or suspended
// it, the database gets that status. The rule reads the two verified mirrors and not the journal, because a restored
// journal lacks certificates. It does not depend on why the destination has refused one.

// advanceKey returns the key under which [Hook] keeps the CRLReason of the operator's status in advance for a target.
// No host name starts with its first character.
func advanceKey(scope ledger.Scope, target ledger.Hash) []byte {
	return fmt.Appendf(nil, "!advance %d %x", scope, target[:])
}

// A restriction is a revocation or a suspension of a certificate that the destination lacks.
type restriction struct {
	reason    uint64 // a CRLReason, which is ledger.CertificateHold for a suspension
	since     time.Time
	why       string // for the owner; empty if the old ledger has this status
	stolenKey bool   // the admins have reported the certificate's key as compromised
}

// A restrictionFinder returns the restrictions of a certificate, given the results of [mirror.State.Missing].
type restrictionFinder func(
	ctx context.Context, there *mirror.State, c *mirror.Certificate, bulk *ledger.BulkRevocationEffect,
) ([]restriction, error)

// restrictMissing brings the destination's mirror up to date. It then stores the restrictions that find returns for
// each certificate of the service's CAs that only the old ledger has.
func (u Uniting) restrictMissing(ctx context.Context, next *mirror.Mirror, find restrictionFinder) error {
	if err := next.Sync(ctx); err != nil {
		return fmt.Errorf("reading the new ledger's log: %w", err)
	}
	return u.s.cfg.Mirror.Read(func(old *mirror.State) error {
		return next.Read(func(there *mirror.State) error { return u.storeRestrictions(ctx, old, there, find) })
	})
}

// storeRestrictions is restrictMissing for one state of each ledger.
func (u Uniting) storeRestrictions(ctx context.Context, old, there *mirror.State, find restrictionFinder) error {
	issuers := map[ledger.Hash]string{}
	for _, chain := range u.s.cfg.CAs().Chains {
		issuers[ledger.Sum(chain[0].RawSubjectPublicKeyInfo)] = imported.IssuerKey(chain[0])
	}
	pending := map[*mirror.Certificate][]restriction{}
	flush := func() error {
		defer clear(pending)
		return u.s.journal.write(ctx, func(t *store.Tx) {
			for c, all := range pending {
				for _, r := range all {
					r.store(t, issuers[c.CAKey], c)
				}
			}
		})
	}
	oldestExpiry := u.s.cfg.Now().Add(-crl.MaxLifetime)
	visit := func(c *mirror.Certificate, bulk *ledger.BulkRevocationEffect) error {
		if issuers[c.CAKey] == "" || c.NotAfter.Before(oldestExpiry) {
			return nil
		}
		found, err := find(ctx, there, c, bulk)
		if err != nil {
			return err
		}
		if len(found) > 0 {
			pending[c] = found
		}
		if len(pending) < store.MaxBatch {
			return nil
		}
		return flush()
	}
	if err := there.Missing(old, u.s.cfg.Destination.Operator, visit); err != nil {
		return err
	}
	return flush()
}

// store adds a restriction to the CRLs and to OCSP, where the most severe one counts. If the journal has the
// certificate, a revocation also keeps it from being copied or renewed.
func (r restriction) store(t *store.Tx, issuerKey string, c *mirror.Certificate) {
	listed := imported.Record{
		Issuer:      issuerKey,
		Certificate: &x509.Certificate{SerialNumber: c.SerialNumber, NotAfter: c.NotAfter},
	}
	listed.Revoke(t, int(r.reason), r.since)

	const unrevoked = `serial = $1 AND revoked + revoke_for = 0`
	serial := c.SerialNumber.Text(16)
	if r.why != "" {
		t.Change(`INSERT INTO moved_requests (id, why) SELECT id, CAST($2 AS TEXT) FROM enroll_requests
			WHERE `+unrevoked+` ON CONFLICT (id) DO UPDATE SET why = excluded.why`, serial, r.why)
	}
	if r.reason != ledger.CertificateHold {
		setRevoked(t, unrevoked, serial)
	}
	if r.stolenKey {
		recordCompromise(t, `serial = $1`, serial, r.since)
	}
}

// revokedInBulk is the restrictionFinder for the destination's bulk revocations.
func (u Uniting) revokedInBulk(
	_ context.Context, _ *mirror.State, c *mirror.Certificate, bulk *ledger.BulkRevocationEffect,
) ([]restriction, error) {
	now := u.s.cfg.Now()
	if bulk == nil || c.Status == ledger.Revoked || now.After(c.NotAfter) {
		return nil, nil
	}
	why := fmt.Sprintf("a bulk revocation on the new ledger (%s) covers it, so the service has revoked it", bulk.Scope)
	return []restriction{{reason: bulk.Reason, since: now, why: why}}, nil
}

// restrictedAnywhere is the restrictionFinder for all that either ledger says.
func (u Uniting) restrictedAnywhere(
	ctx context.Context, there *mirror.State, c *mirror.Certificate, bulk *ledger.BulkRevocationEffect,
) ([]restriction, error) {
	found, err := u.revokedInBulk(ctx, there, c, bulk)
	if err != nil {
		return nil, err
	}
	if c.Status != ledger.Good {
		found = append(found, restriction{reason: c.Reason, since: c.Since})
	}
	now := u.s.cfg.Now()
	if c.Status == ledger.Revoked || now.After(c.NotAfter) {
		return found, nil
	}

	logEntry, err := u.s.cfg.Ledger.Entry(ctx, c.Index)
	if err != nil {
		return nil, fmt.Errorf("reading entry %d of the old log: %w", c.Index, err)
	}
	cert, err := x509.ParseCertificate(ledger.PublishedIn(logEntry))
	if err != nil {
		return nil, fmt.Errorf("reading the certificate in entry %d of the old log: %w", c.Index, err)
	}
	targets := []struct {
		scope ledger.Scope
		id    ledger.Hash
	}{
		{ledger.ScopeCertificate, ledger.Sum(cert.RawTBSCertificate)},
		{ledger.ScopeKey, ledger.Sum(cert.RawSubjectPublicKeyInfo)},
	}
	for _, target := range targets {
		value, err := there.Get(identitiesHook, advanceKey(target.scope, target.id))
		if err != nil {
			return nil, err
		}
		if len(value) == 0 {
			continue
		}
		r := restriction{reason: uint64(value[0]), since: now}
		r.stolenKey = target.scope == ledger.ScopeKey && r.reason == ledger.KeyCompromise
		switch {
		case r.reason != ledger.CertificateHold:
			r.why = "the new ledger refuses it and has it as revoked in advance, so the service has revoked it"
		case c.Status == ledger.Good:
			r.why = "the new ledger refuses it and has it as suspended in advance, so the service has suspended it"
		}
		found = append(found, r)
	}
	return found, nil
}
