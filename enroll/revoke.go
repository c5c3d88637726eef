package enroll

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"math/big"
	"slices"

	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// The CRLReasons (RFC 5280 section 5.3.1) of the revocations that the service makes by itself.
const (
	reasonKeyCompromise      = 1
	reasonSuperseded         = 4
	reasonUnconfirmed        = 5 // cessationOfOperation
	reasonPrivilegeWithdrawn = 9
)

// scheduledUnspecified stands for the reason unspecified in the column revoke_for, where 0 means that no revocation is
// scheduled. RFC 5280 does not use this value.
const scheduledUnspecified = 7

// A revocation asks to revoke a certificate that is in the journal.
type revocation struct {
	id       string // of the certificate's request
	cert     *x509.Certificate
	issuer   ledger.Hash // as in certRow
	logIndex uint64      // 0 if the ledger lacks the certificate
	reason   uint64      // a CRLReason
}

func newRevocation(row certRow, crlReason uint64) (revocation, error) {
	cert, err := parseStored(row.id, row.der)
	if err != nil {
		return revocation{}, err
	}
	return revocation{id: row.id, cert: cert, issuer: row.issuer, logIndex: row.logIndex, reason: crlReason}, nil
}

// Revoke implements [Issuer]. It accepts the reasons unspecified, keyCompromise, affiliationChanged, superseded,
// cessationOfOperation and privilegeWithdrawn.
func (s *Service) Revoke(ctx context.Context, c *Client, serial *big.Int, crlReason int) error {
	row, owner, err := s.journal.bySerial(ctx, serial)
	if errors.Is(err, ErrNotFound) {
		return s.revokeImported(ctx, c, serial, crlReason)
	}
	if err != nil {
		return err
	}
	r, err := newRevocation(row, uint64(crlReason))
	if err != nil {
		return err
	}
	if err := s.checkMayRevoke(ctx, c, r.cert, row.device, owner, crlReason); err != nil {
		return err
	}
	if err := checkCRLReason(crlReason); err != nil {
		return err
	}
	if row.revoked && c == nil && crlReason == reasonKeyCompromise {
		// A thief may have renewed the certificate and then revoked it for a harmless reason.
		return s.journal.write(ctx, func(t *store.Tx) { recordCompromise(t, `id = $1`, row.id, s.cfg.Now()) })
	}
	if row.revoked {
		return reason.New(reason.CertificateAlreadyRevoked, "certificate %x", serial)
	}

	ctx = revocationContext(ctx, c)
	codes, err := s.revoke(ctx, []revocation{r})
	switch {
	case err != nil:
		return s.revokeLater(ctx, c, r, err)
	case codes[0] == reason.Accepted:
		return nil
	case codes[0] == reason.AlreadyRevoked:
		return reason.New(reason.CertificateAlreadyRevoked, "certificate %x", serial)
	}
	return reason.New(codes[0], "the ledger refused to revoke certificate %x", serial)
}

// checkCRLReason refuses a reason that Revoke does not accept.
func checkCRLReason(crlReason int) error {
	if !slices.Contains([]int{0, 1, 3, 4, 5, 9}, crlReason) {
		return reason.New(reason.RevocationReasonRefused, "CRL reason %d is not accepted; use 0, 1, 3, 4, 5 or 9",
			crlReason)
	}
	return nil
}

// revocationContext returns the context in which a client's revocation runs. It names the client for the audit trail,
// and is never cancelled, so that the client cannot avoid its record by disconnecting.
func revocationContext(ctx context.Context, c *Client) context.Context {
	return audittrail.WithActor(context.WithoutCancel(ctx), actorOf(ctx, c))
}

// revokeLater schedules a revocation that did not become final, and returns the error for the client. A node keeps a
// transaction only in memory, and a stock client does not repeat its request, so the service must. It records a
// compromise at once, so that a thief can neither renew meanwhile nor replace the reason with a harmless one.
func (s *Service) revokeLater(ctx context.Context, c *Client, r revocation, cause error) error {
	s.cfg.Logger.Warn("a revocation is not final; the service will repeat it", "log_index", r.logIndex, "error", cause)
	err := s.journal.write(ctx, func(t *store.Tx) {
		t.Change(`UPDATE enroll_requests SET revoke_for = $2, retry_at = 0
			WHERE id = $1 AND revoked = 0 AND revoke_for <> $3`,
			r.id, int64(cmp.Or(r.reason, scheduledUnspecified)), reasonKeyCompromise)
		s.journal.recordRevocation(t, r.cert.SerialNumber, r.reason, reason.LedgerUnavailable)
		if r.reason == reasonKeyCompromise {
			recordCompromise(t, `id = $1`, r.id, s.cfg.Now())
		}
	})
	if err != nil {
		return err
	}
	if c == nil && errors.Is(cause, errNoAdmins) {
		return reason.New(reason.Uniting, "CRLs and OCSP now have the certificate as revoked, but only quorate unite can revoke it on the new ledger; stop the daemon, and run quorate unite again")
	}
	return reason.New(reason.LedgerUnavailable,
		"the certificate is not revoked yet; the service repeats the revocation until it is final")
}

// checkMayRevoke refuses a client that may not revoke a certificate. A certificate's key may be stolen, so it has no
// say over the device's other certificates, and none at all once its certificate has expired.
//
// The reason keyCompromise also ends the key's other certificates and their renewals. A client may therefore give it
// only if it has the key, or if all those certificates are its own.
func (s *Service) checkMayRevoke(
	ctx context.Context, c *Client, cert *x509.Certificate, device ledger.Hash, owner *origin, crlReason int,
) error {
	if c == nil {
		return nil // The caller has authorised the revocation itself.
	}
	if c.Certificate != nil {
		if err := checkValidity(c.Certificate, s.cfg.Now()); err != nil {
			return err
		}
	}
	key := ledger.Sum(cert.RawSubjectPublicKeyInfo)
	switch {
	case c.KeyID == key:
		return nil
	case c.Device != nil && c.Device.record.ID == device && c.KeyID == c.Device.record.KeyID:
		return s.journal.checkNotCompromised(ctx, c.KeyID, device)
	case c.Account != "" && c.Account == owner.account:
		row := s.cfg.DB.QueryRowContext(ctx,
			`SELECT 1 FROM enroll_requests WHERE key_id = $1 AND party <> $2 AND refusal = 0
			UNION ALL SELECT 1 FROM imported_certificates WHERE key_id = $1 AND account <> $3 LIMIT 1`,
			hashText(key), owner.party, owner.account)
		shared, err := store.Found(row, new(int))
		if err != nil {
			return unavailable(err)
		}
		if !shared || crlReason != reasonKeyCompromise {
			return nil
		}
		return reason.New(reason.RevocationReasonRefused,
			"another client has a certificate for this key; sign the request with the key")
	case c.own != nil && crlReason == reasonKeyCompromise:
		return reason.New(reason.RevocationReasonRefused,
			"to report another key as compromised, sign with that key or with the device's identity")
	case c.own != nil:
		row := s.cfg.DB.QueryRowContext(ctx, predecessors+`SELECT 1 FROM predecessors WHERE id = $2`,
			c.own.id, owner.id)
		found, err := store.Found(row, new(int))
		if err != nil {
			return unavailable(err)
		}
		if found {
			return nil
		}
	}
	return reason.New(reason.NotOwnCertificate,
		"the certificate has another key, and the client's certificate does not renew it")
}

// revokeScheduled is like revoke, for the reasons that the journal has scheduled.
func (s *Service) revokeScheduled(ctx context.Context, rows []certRow) ([]reason.Code, error) {
	revocations := make([]revocation, len(rows))
	for i, row := range rows {
		crlReason := row.revokeFor
		if crlReason == scheduledUnspecified {
			crlReason = 0
		}
		r, err := newRevocation(row, crlReason)
		if err != nil {
			return nil, err
		}
		revocations[i] = r
	}
	return s.revoke(ctx, revocations)
}

// revoke revokes certificates, records that, and returns the ledger's result for each.
func (s *Service) revoke(ctx context.Context, revocations []revocation) ([]reason.Code, error) {
	codes, err := s.local.send(ctx, revocations)
	if err != nil {
		return nil, unavailable(err)
	}
	return codes, s.journal.write(ctx, func(t *store.Tx) {
		for i, r := range revocations {
			s.journal.recordRevocation(t, r.cert.SerialNumber, r.reason, codes[i])
			if s.cfg.Destination != nil { // See Stay.
				t.Change(`INSERT INTO moved_requests (id, revoke_for) VALUES ($1, $2)
					ON CONFLICT (id) DO UPDATE SET revoke_for = $2`,
					r.id, int64(cmp.Or(r.reason, scheduledUnspecified)))
			}
			if isRevoked(codes[i]) {
				setRevoked(t, `id = $1`, r.id)
				if r.reason == reasonKeyCompromise {
					recordCompromise(t, `id = $1`, r.id, s.cfg.Now())
				}
			}
		}
	})
}

func isRevoked(code reason.Code) bool {
	return code == reason.Accepted || code == reason.AlreadyRevoked
}
