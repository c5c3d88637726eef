package enroll

import (
	"context"
	"time"

	"github.com/quorate-pki/quorate/client/mirror"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/enroll/imported"
	"github.com/quorate-pki/quorate/ledger"
)

// This file keeps the status of the service's own certificates that have stayed behind in a move to another ledger.
// Their rows stay in the journal with the log index 0, so they renew as before, and a compromised key still leads to
// their renewals. Their revocations are stored with those of the imported certificates, from where CRLs and OCSP
// get them.

// offLedger reports whether the ledger lacks the certificate of an entry in the state statePublished.
func (e *entry) offLedger() bool { return e.logIndex == 0 }

// issuerKeyOf returns the imported.IssuerKey of the CA that signed an entry's certificate.
func (s *Service) issuerKeyOf(e *entry) string {
	return imported.IssuerKey(s.cfg.CAs().Chains[e.issuer][0]) // An issuer is never deleted.
}

// listOffLedger adds the revocation or the hold of an entry, whose cert is set, to the CRLs and to OCSP.
func (s *Service) listOffLedger(t *store.Tx, e *entry, crlReason uint64, since time.Time) {
	(&imported.Record{Certificate: e.cert, Issuer: s.issuerKeyOf(e)}).Revoke(t, int(crlReason), since)
}

// offLedgerStatus returns the revocation or the hold that listOffLedger has stored for an entry, or nil.
func (s *Service) offLedgerStatus(ctx context.Context, e *entry) (*imported.Revocation, error) {
	_, revocation, err := s.imported.Status(ctx, s.issuerKeyOf(e), e.cert.SerialNumber)
	return revocation, unavailable(err)
}

// followDevices does for the certificates that the ledger lacks what the ledger does for the others: it ends them when
// their device is no longer good or in use here. A suspension ends them too, because nothing lifts an imported hold.
// A certificate that has such a hold already keeps it.
func (s *Service) followDevices(ctx context.Context) error {
	return s.eachPage(ctx, func(_ *mirror.State, entries []*entry) error {
		ids := make([]ledger.Hash, len(entries))
		for i, e := range entries {
			ids[i] = e.device
		}
		devices, err := s.cfg.Ledger.Devices(ctx, ids)
		if err != nil {
			return err
		}
		return s.journal.write(ctx, func(t *store.Tx) {
			for i, d := range devices {
				if d != nil && (d.Status != ledger.Good && !s.independent(d) || d.Holder != s.cfg.Operator ||
					d.Activation > ledger.Good) {
					t.Change(`UPDATE enroll_requests SET revoke_for = $2 WHERE id = $1 AND revoked + revoke_for = 0`,
						entries[i].id, reasonPrivilegeWithdrawn)
				}
			}
		})
	}, `id IN (SELECT id FROM enroll_requests e WHERE log_index = 0 AND not_after > $2 AND device <> ''
		AND revoked + revoke_for = 0 AND NOT EXISTS (SELECT 1 FROM imported_revocations r
			WHERE r.issuer IN (SELECT issuer FROM imported_crls) AND r.serial = e.serial))`, s.cfg.Now().UnixMilli())
}
