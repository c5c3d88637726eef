package enroll

import (
	"context"
	"slices"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/ledger"
)

// followSuspensions suspends or resumes the certificates that a bulk revocation has left behind their devices. A bulk
// revocation ends a device's suspension if it covers the suspended identity certificate, and another one is good. It
// makes a vendor's suspension count if it overrules an independent activation.
func followSuspensions(
	ctx context.Context, s *Service, rows []certRow,
	statuses map[uint64]*client.VerifiedStatus, devices map[ledger.Hash]*client.Device,
) error {
	if s.cfg.Destination != nil {
		return nil // The ledger takes no more changes during uniting.
	}
	var items []client.Revocation
	for _, row := range rows {
		d := devices[row.device]
		if d == nil || s.independent(d) {
			continue
		}
		why, needed := correction(statuses[row.logIndex].Status, d)
		if !needed {
			continue
		}
		cert, err := parseStored(row.id, row.der)
		if err != nil {
			return err
		}
		key := ledger.Sum(cert.RawSubjectPublicKeyInfo)
		items = append(items, client.Revocation{LogIndex: row.logIndex, Key: key, Reason: why})
	}
	if len(items) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, submitTimeout)
	defer cancel()
	// A refusal needs no remedy. Either an admin has suspended the certificate itself, or the device has changed again,
	// and the ledger has passed that on.
	_, err := s.cfg.Publisher.Revoke(ctx, items)
	return unavailable(err)
}

// correction returns the CRLReason that would give an operator certificate the status of its device, if it needs one.
func correction(status ledger.Status, d *client.Device) (why uint64, needed bool) {
	if status == ledger.Good && d.Status == ledger.Suspended {
		return ledger.CertificateHold, true
	}
	if status != ledger.Suspended || d.Status != ledger.Good || d.Activation == ledger.Suspended {
		return 0, false
	}
	revoked := func(c client.DeviceCertificate) bool { return c.Status == ledger.Revoked }
	return ledger.RemoveFromCRL, slices.ContainsFunc(d.Certificates, revoked)
}
