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

// offLedger reports whether the ledger lacks the certificate of an entry in the state statePublished.
func (e *entry) offLedger() bool { return e.logIndex == 0 }

// issuerKeyOf returns the imported.IssuerKey of the CA that signed an entry's certificate.
func (l localStatuses) issuerKeyOf(e *entry) string {
	return imported.IssuerKey(l.s.cfg.CAs().Chains[e.issuer][0]) // An issuer is never deleted.
}

// list adds the revocation or the suspension of an entry, whose cert is set, to the CRLs and to OCSP.
func (l localStatuses) list(t *store.Tx, e *entry, crlReason uint64, since time.Time) {
	(&imported.Record{Certificate: e.cert, Issuer: l.issuerKeyOf(e)}).Revoke(t, int(crlReason), since)
}

// revocation returns the revocation or the suspension that list has stored for an entry, or nil.
func (l localStatuses) revocation(ctx context.Context, e *entry) (*imported.Revocation, error) {
	_, revocation, err := l.s.imported.Status(ctx, l.issuerKeyOf(e), e.cert.SerialNumber)
	return revocation, unavailable(err)
}

// status returns the status of a certificate in the journal, from the ledger if that has it.
func (l localStatuses) status(ctx context.Context, e *entry) (ledger.Status, error) {
	if e.offLedger() {
		revocation, err := l.revocation(ctx, e)
		if err != nil {
			return ledger.NoStatus, err
		}
		return l.withAdvance(e.cert, revocation)
	}
	verified, err := read(ctx, l.s.statuses, e.logIndex)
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
	page := func(state *mirror.State, entries []*entry) error {
		reasons := map[string]int{}
		for _, e := range entries {
			cert, err := x509.ParseCertificate(e.der)
			if err != nil {
				return err
			}
			advance, err := advanceOf(state, cert)
			if err != nil {
				return err
			}
			ca := ledger.Sum(l.s.cfg.CAs().Chains[e.issuer][0].RawSubjectPublicKeyInfo)
			switch {
			case statusOf(advance) == ledger.Revoked:
				reasons[e.id] = cmp.Or(advance.Reason, reasonPrivilegeWithdrawn)
			case state.RevokesAll(l.s.cfg.Operator, ca):
				reasons[e.id] = reasonPrivilegeWithdrawn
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
func (l localStatuses) send(ctx context.Context, entries []*entry) ([]reason.Code, error) {
	ctx, cancel := context.WithTimeout(ctx, submitTimeout)
	defer cancel()
	var own []*entry
	var items []client.Revocation
	var at []int
	for i, e := range entries {
		if e.offLedger() || l.s.cfg.Destination != nil {
			own = append(own, e)
			continue
		}
		item := client.Revocation{LogIndex: e.logIndex, Key: ledger.Sum(e.cert.RawSubjectPublicKeyInfo),
			Reason: e.revokeFor}
		items = append(items, item)
		at = append(at, i)
	}
	if len(own) > 0 {
		err := l.s.journal.write(ctx, func(t *store.Tx) {
			for _, e := range own {
				l.list(t, e, e.revokeFor, l.s.cfg.Now())
			}
		})
		if err != nil {
			return nil, err
		}
	}
	codes := slices.Repeat([]reason.Code{reason.Accepted}, len(entries))
	if to := l.s.cfg.Destination; to != nil {
		for some := range slices.Chunk(entries, ledger.OperationsFor(len(to.Admins))) {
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
	return l.s.journal.eachPage(ctx, l.s.cfg.Mirror, func(_ *mirror.State, entries []*entry) error {
		ids := make([]ledger.Hash, len(entries))
		for i, e := range entries {
			ids[i] = e.device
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
						entries[i].id, reasonPrivilegeWithdrawn)
				}
			}
		})
	}, `id IN (SELECT id FROM enroll_requests e WHERE log_index = 0 AND not_after > $2 AND device <> ''
		AND revoked + revoke_for = 0 AND NOT EXISTS (SELECT 1 FROM imported_revocations r
			WHERE r.issuer IN (SELECT issuer FROM imported_crls) AND r.serial = e.serial))`, l.s.cfg.Now().UnixMilli())
}
