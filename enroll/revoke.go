package enroll

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"math/big"
	"slices"

	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/daemon/store"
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

// Revoke implements [Issuer]. It accepts the reasons unspecified, keyCompromise, affiliationChanged, superseded,
// cessationOfOperation and privilegeWithdrawn.
func (s *Service) Revoke(ctx context.Context, c *Client, serial *big.Int, crlReason int) error {
	e, err := s.bySerial(ctx, serial)
	if err != nil {
		return err
	}
	if c != nil {
		if err := s.checkMayRevoke(ctx, c, e, crlReason); err != nil {
			return err
		}
	}
	switch {
	case !slices.Contains([]int{0, 1, 3, 4, 5, 9}, crlReason):
		return reason.New(reason.RevocationReasonRefused, "CRL reason %d is not accepted; use 0, 1, 3, 4, 5 or 9",
			crlReason)
	case e.imported != nil && (c == nil || !e.revoked): // An admin may escalate the reason, also after a suspension.
	case e.revoked && c == nil && crlReason == reasonKeyCompromise:
		// A thief may have renewed the certificate and then revoked it for a harmless reason.
		return s.journal.write(ctx, func(t *store.Tx) { recordCompromise(t, `id = $1`, e.id, s.cfg.Now()) })
	case e.revoked:
		return reason.New(reason.CertificateAlreadyRevoked, "certificate %x", serial)
	}
	e.revokeFor = uint64(crlReason)
	// A client cannot avoid its record by disconnecting.
	ctx = audittrail.WithActor(context.WithoutCancel(ctx), actorOf(ctx, c))
	if e.imported != nil {
		return s.revokeImported(ctx, e)
	}
	codes, err := s.revoke(ctx, []*entry{e})
	switch {
	case err != nil:
		return e.revokeLater(ctx, s, c, err)
	case codes[0] == reason.Accepted:
		return nil
	case codes[0] == reason.AlreadyRevoked:
		return reason.New(reason.CertificateAlreadyRevoked, "certificate %x", serial)
	}
	return reason.New(codes[0], "the ledger refused to revoke certificate %x", serial)
}

// revokeLater schedules a revocation that did not become final, and returns the error for the client. A node keeps a
// transaction only in memory, and a stock client does not repeat its request, so the service must. It records a
// compromise at once, so that a thief can neither renew meanwhile nor replace the reason with a harmless one.
func (e *entry) revokeLater(ctx context.Context, s *Service, c *Client, cause error) error {
	s.cfg.Logger.Warn("a revocation is not final; the service will repeat it", "log_index", e.logIndex, "error", cause)
	err := s.journal.write(ctx, func(t *store.Tx) {
		t.Change(`UPDATE enroll_requests SET revoke_for = $2, retry_at = 0
			WHERE id = $1 AND revoked = 0 AND revoke_for <> $3`,
			e.id, int64(cmp.Or(e.revokeFor, scheduledUnspecified)), reasonKeyCompromise)
		s.journal.recordRevocation(t, e, reason.LedgerUnavailable)
		if e.revokeFor == reasonKeyCompromise {
			recordCompromise(t, `id = $1`, e.id, s.cfg.Now())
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
func (s *Service) checkMayRevoke(ctx context.Context, c *Client, e *entry, crlReason int) error {
	if c.Certificate != nil {
		if err := checkValidity(c.Certificate, s.cfg.Now()); err != nil {
			return err
		}
	}
	switch {
	case c.KeyID == e.key:
		return nil
	case c.Device != nil && c.Device.record.ID == e.device && c.KeyID == c.Device.record.KeyID:
		return s.journal.checkNotCompromised(ctx, c.KeyID, e.device)
	case c.Account != "" && c.Account == e.account:
		row := s.cfg.DB.QueryRowContext(ctx,
			`SELECT 1 FROM enroll_requests WHERE key_id = $1 AND party <> $2 AND refusal = 0
			UNION ALL SELECT 1 FROM imported_certificates WHERE key_id = $1 AND account <> $3 LIMIT 1`,
			hashText(e.key), e.party, e.account)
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
		row := s.cfg.DB.QueryRowContext(ctx, predecessors+`SELECT 1 FROM predecessors WHERE id = $2`, c.own.id, e.id)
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

// revoke revokes certificates for their revokeFor reasons, records that, and returns the ledger's result for each.
func (s *Service) revoke(ctx context.Context, entries []*entry) (_ []reason.Code, err error) {
	for _, e := range entries {
		if e.cert, err = x509.ParseCertificate(e.der); err != nil {
			return nil, fmt.Errorf("reading the certificate of request %s: %w", e.id, err)
		}
		if e.revokeFor == scheduledUnspecified {
			e.revokeFor = 0
		}
	}
	codes, err := s.local.send(ctx, entries)
	if err != nil {
		return nil, unavailable(err)
	}
	return codes, s.journal.write(ctx, func(t *store.Tx) {
		for i, e := range entries {
			s.journal.recordRevocation(t, e, codes[i])
			if s.cfg.Destination != nil { // See Stay.
				t.Change(`INSERT INTO moved_requests (id, revoke_for) VALUES ($1, $2)
					ON CONFLICT (id) DO UPDATE SET revoke_for = $2`,
					e.id, int64(cmp.Or(e.revokeFor, scheduledUnspecified)))
			}
			if isRevoked(codes[i]) {
				setRevoked(t, `id = $1`, e.id)
				if e.revokeFor == reasonKeyCompromise {
					recordCompromise(t, `id = $1`, e.id, s.cfg.Now())
				}
			}
		}
	})
}

func isRevoked(code reason.Code) bool {
	return code == reason.Accepted || code == reason.AlreadyRevoked
}
