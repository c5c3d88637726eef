package enroll

import (
	"context"
	"fmt"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/mirror"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/ledger"
)

// independent reports whether a device's operator certificates ignore its identity certificates' status and dates. A
// node cannot prove that no quorum has overruled the activation, so the mirror answers that.
func (s *Service) independent(d *client.Device) (independent bool) {
	if !d.Independent || d.Holder != s.cfg.Operator {
		return false
	}
	identities := make([]mirror.Identity, len(d.Certificates))
	for i, c := range d.Certificates {
		identities[i] = mirror.Identity{Index: c.LogIndex, Effects: c.Effects}
	}
	independent = true // Read fails only while the service stops, and that must not revoke anything.
	_ = s.cfg.Mirror.Read(func(state *mirror.State) error {
		independent = !state.Overruled(d.ActivationIndex, identities)
		return nil
	})
	return independent
}

// vendorStatus returns the status that the vendor gave to a device that is still in use, or NoStatus if the vendor has
// not objected.
func vendorStatus(d *client.Device) ledger.Status {
	if d == nil || !d.Independent || d.Activation != ledger.Good || d.Status == ledger.Good {
		return ledger.NoStatus
	}
	return d.Status
}

// A VendorRevocation is a device whose vendor has revoked or suspended it, and which still has a valid operator
// certificate because its activation is independent.
type VendorRevocation struct {
	ID     string `json:"id"` // the ledger's id of the device, in hex
	Vendor string `json:"vendor"`
	Serial string `json:"serial"`
	// Status is "revoked" or "suspended". After [Service.Adopt], it is "adopted" or the ledger's reason for a refusal.
	Status string `json:"status"`

	device *client.Device
}

const vendorRevoked = ` FROM enroll_requests WHERE vendor_status > 0 AND not_after > $1`

// CountVendorRevocations returns the number of devices that [Service.VendorRevocations] lists.
func (s *Service) CountVendorRevocations(ctx context.Context) (n int64, err error) {
	err = s.cfg.DB.QueryRowContext(ctx, `SELECT COUNT(DISTINCT device)`+vendorRevoked, s.cfg.Now().UnixMilli()).Scan(&n)
	return n, unavailable(err)
}

// VendorRevocations returns up to limit such devices whose ID is greater than after, in the order of their IDs. If only
// is not zero, it returns at most the device with that id.
func (s *Service) VendorRevocations(
	ctx context.Context, only ledger.Hash, after string, limit int,
) ([]VendorRevocation, error) {
	ids, err := store.Collect(ctx, s.cfg.DB, func(id *ledger.Hash) []any { return []any{(*hashColumn)(id)} },
		`SELECT DISTINCT device`+vendorRevoked+` AND device > $2 AND $3 IN ('', device) ORDER BY device LIMIT $4`,
		s.cfg.Now().UnixMilli(), after, hashText(only), limit)
	if err != nil {
		return nil, unavailable(err)
	}
	devices, err := s.cfg.Ledger.Devices(ctx, ids)
	if err != nil {
		return nil, unavailable(err)
	}
	out := make([]VendorRevocation, len(devices))
	for i, d := range devices {
		if d == nil {
			return nil, unavailable(fmt.Errorf("the node does not know device %x", ids[i]))
		}
		out[i] = VendorRevocation{hashText(d.ID), d.Vendor, d.Serial, d.Status.String(), d}
	}
	return out, nil
}

// Adopt ends the activations of the revoked devices in a result of [Service.VendorRevocations], which revokes their
// operator certificates. It records each outcome in Status. After an error, calling it again is safe.
func (s *Service) Adopt(ctx context.Context, list []VendorRevocation) error {
	var items []client.Revocation
	var results []*string
	for i, r := range list {
		if r.device.Status == ledger.Revoked {
			items = append(items, client.Revocation{
				LogIndex:   r.device.ActivationIndex,
				Key:        r.device.Key,
				Reason:     reasonPrivilegeWithdrawn,
				Activation: true,
			})
			results = append(results, &list[i].Status)
		}
	}
	changes, err := s.cfg.Publisher.Revoke(ctx, items)
	if err != nil {
		return unavailable(err)
	}
	for i, c := range changes {
		if c.Err != nil {
			return unavailable(c.Err)
		}
		*results[i] = c.Code.String()
		if isRevoked(c.Code) {
			*results[i] = "adopted"
		}
	}
	return nil
}
