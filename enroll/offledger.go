package enroll

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/mirror"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/enroll/imported"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// This file keeps the status of the service's own certificates that have stayed behind in uniting.
// Their rows stay in the journal with the log index 0, so they renew as before, and a compromised key still leads to
// their renewals. Their revocations are stored with those of the imported certificates, from where CRLs and OCSP
// get them.

// localStatuses is the part of a Service that chooses between the ledger and the database for a status.
type localStatuses struct{ s *Service }

// issuerKeyOf returns the imported.IssuerKey of the CA whose certificate has the SHA-256 issuer.
func (l localStatuses) issuerKeyOf(issuer ledger.Hash) string {
	return imported.IssuerKey(l.s.cfg.CAs().Chains[issuer][0]) // An issuer is never deleted.
}

// list adds the revocation or the suspension of a certificate to the CRLs and to OCSP.
func (l localStatuses) list(
	t *store.Tx, cert *x509.Certificate, issuer ledger.Hash, crlReason uint64, since time.Time,
) {
	record := imported.Record{Certificate: cert, Issuer: l.issuerKeyOf(issuer)}
	record.Revoke(t, int(crlReason), since)
}

// revocation returns the revocation or the suspension that list has stored for a certificate, or nil.
func (l localStatuses) revocation(
	ctx context.Context, cert *x509.Certificate, issuer ledger.Hash,
) (*imported.Revocation, error) {
	_, stored, err := l.s.imported.Status(ctx, l.issuerKeyOf(issuer), cert.SerialNumber)
	return stored, unavailable(err)
}

// status returns the status of a certificate in the journal, from the ledger if that has it.
func (l localStatuses) status(ctx context.Context, cert *x509.Certificate, row certRow) (ledger.Status, error) {
	if row.offLedger() {
		stored, err := l.revocation(ctx, cert, row.issuer)
		if err != nil {
			return ledger.NoStatus, err
		}
		return l.withAdvance(cert, stored)
	}
	verified, err := read(ctx, l.s.statuses, row.logIndex)
	if err != nil {
		return ledger.NoStatus, err
	}
	return verified.Status, l.s.checkAge(verified.AsOf)
}

// withAdvance returns the status of a certificate that the ledger lacks. That is the worse of its stored revocation,
// which may be nil, and the status that the admins have given it in advance.
func (l localStatuses) withAdvance(cert *x509.Certificate, stored *imported.Revocation) (ledger.Status, error) {
	var advance *imported.Revocation
	err := l.s.cfg.Mirror.Read(func(state *mirror.State) (err error) {
		advance, err = advanceOf(state, cert)
		return err
	})
	if err != nil {
		return ledger.NoStatus, unavailable(err)
	}
	return max(statusOf(stored), statusOf(advance)), nil
}

// advanceOf returns the worse of the statuses in advance for a certificate and for its key, or nil if there is none.
// The result has no time.
func advanceOf(state *mirror.State, cert *x509.Certificate) (*imported.Revocation, error) {
	var worst *imported.Revocation
	for _, key := range [][]byte{
		advanceKey(ledger.ScopeKey, ledger.Sum(cert.RawSubjectPublicKeyInfo)),
		advanceKey(ledger.ScopeCertificate, ledger.Sum(cert.RawTBSCertificate)),
	} {
		value, err := state.Get(identitiesHook, key)
		if err != nil {
			return nil, err
		}
		if len(value) > 0 && statusOf(worst) != ledger.Revoked {
			worst = &imported.Revocation{Reason: int(value[0])}
		}
	}
	return worst, nil
}

// followAdmins revokes the certificates that the ledger lacks, if the admins have revoked them there in advance, or
// have revoked everything of their CA or of the organisation.
func (l localStatuses) followAdmins(ctx context.Context) error {
	page := func(state *mirror.State, rows []certRow) error {
		reasons := map[string]int{}
		for _, row := range rows {
			cert, err := x509.ParseCertificate(row.der)
			if err != nil {
				return err
			}
			advance, err := advanceOf(state, cert)
			if err != nil {
				return err
			}
			ca := ledger.Sum(l.s.cfg.CAs().Chains[row.issuer][0].RawSubjectPublicKeyInfo)
			switch {
			case statusOf(advance) == ledger.Revoked:
				reasons[row.id] = cmp.Or(advance.Reason, reasonPrivilegeWithdrawn)
			case state.RevokesAll(l.s.cfg.Operator, ca):
				reasons[row.id] = reasonPrivilegeWithdrawn
			}
		}
		if len(reasons) == 0 {
			return nil
		}
		return l.s.journal.write(ctx, func(t *store.Tx) {
			for id, why := range reasons {
				t.Change(`UPDATE enroll_requests SET revoke_for = $2 WHERE id = $1 AND revoked + revoke_for = 0`,
					id, why)
			}
		})
	}
	return l.s.journal.eachPage(ctx, l.s.cfg.Mirror, page, `id IN (SELECT id FROM enroll_requests
		WHERE log_index = 0 AND not_after > $2 AND revoked + revoke_for = 0)`, l.s.cfg.Now().UnixMilli())
}

// send is the part of Service.revoke that makes the revocations final. The service lists by itself those that its
// ledger cannot take, because it lacks the certificate or is frozen.
func (l localStatuses) send(ctx context.Context, revocations []revocation) ([]reason.Code, error) {
	ctx, cancel := context.WithTimeout(ctx, submitTimeout)
	defer cancel()
	var own []revocation
	var items []client.Revocation
	var at []int
	for i, r := range revocations {
		if r.logIndex == 0 || l.s.cfg.Destination != nil {
			own = append(own, r)
			continue
		}
		item := client.Revocation{LogIndex: r.logIndex, Key: ledger.Sum(r.cert.RawSubjectPublicKeyInfo),
			Reason: r.reason}
		items = append(items, item)
		at = append(at, i)
	}
	if len(own) > 0 {
		err := l.s.journal.write(ctx, func(t *store.Tx) {
			for _, r := range own {
				l.list(t, r.cert, r.issuer, r.reason, l.s.cfg.Now())
			}
		})
		if err != nil {
			return nil, err
		}
	}
	codes := slices.Repeat([]reason.Code{reason.Accepted}, len(revocations))
	if to := l.s.cfg.Destination; to != nil {
		for some := range slices.Chunk(revocations, ledger.OperationsFor(len(to.Admins))) {
			if err := UnitingOf(l.s).revokeThere(ctx, some); err != nil {
				return nil, err
			}
		}
	}
	changes, err := l.s.cfg.Publisher.Revoke(ctx, items)
	if err != nil {
		return nil, err
	}
	var failures []error
	for i, c := range changes {
		codes[at[i]] = c.Code
		failures = append(failures, c.Err)
	}
	return codes, errors.Join(failures...)
}

// followDevices does for the certificates that the ledger lacks what the ledger does for the others: it ends them when
// their device is no longer good or activated here. A suspension ends them too, because nothing lifts the suspension of
// an imported certificate. A certificate that is suspended in that way stays so. A node's unverified report that a
// device is missing changes nothing here, because it has no proof.
func (l localStatuses) followDevices(ctx context.Context) error {
	return l.s.journal.eachPage(ctx, l.s.cfg.Mirror, func(_ *mirror.State, rows []certRow) error {
		ids := make([]ledger.Hash, len(rows))
		for i, row := range rows {
			ids[i] = row.device
		}
		devices, err := l.s.cfg.Ledger.Devices(ctx, ids)
		if err != nil {
			return err
		}
		return l.s.journal.write(ctx, func(t *store.Tx) {
			for i, d := range devices {
				if d != nil && (d.Status != ledger.Good && !l.s.independent(d) || d.Holder != l.s.cfg.Operator ||
					d.Activation > ledger.Good) {
					t.Change(`UPDATE enroll_requests SET revoke_for = $2 WHERE id = $1 AND revoked + revoke_for = 0`,
						rows[i].id, reasonPrivilegeWithdrawn)
				}
			}
		})
	}, `id IN (SELECT id FROM enroll_requests e WHERE log_index = 0 AND not_after > $2 AND device <> ''
		AND revoked + revoke_for = 0 AND NOT EXISTS (SELECT 1 FROM imported_revocations r
			WHERE r.issuer IN (SELECT issuer FROM imported_crls) AND r.serial = e.serial))`, l.s.cfg.Now().UnixMilli())
}
