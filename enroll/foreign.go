package enroll

import (
	"bytes"
	"context"
	"crypto/x509"
	"fmt"
	"slices"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/enroll/foreign"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// Foreign returns the operator's foreign CAs.
func (s *Service) Foreign() *foreign.Registry { return s.foreign }

// authenticateVendors authenticates a certificate from another issuer than this operator. A device that its vendor has
// published and transferred to the operator is never treated as foreign.
func (s *Service) authenticateVendors(
	ctx context.Context, cert *x509.Certificate, sent []*x509.Certificate,
) (*Client, error) {
	if bytes.Equal(cert.RawIssuer, cert.RawSubject) {
		return s.authenticatePublished(ctx, cert)
	}
	admitted, refusal := s.foreign.Admit(ctx, s.cfg.Operator, cert, sent)
	if admitted != nil {
		return s.authenticateForeign(ctx, cert, admitted)
	}
	c, err := s.authenticatePublished(ctx, cert)
	switch code, _ := reason.CodeOf(err); {
	case refusal != nil && (code == reason.ClientNotPublished || code == reason.DeviceNotHeld):
		return nil, refusedOrUnavailable(refusal)
	case code == reason.ClientNotPublished:
		return nil, reason.New(code, "the certificate of key %x is not published, and its issuer %.200q is not among the foreign CAs and their intermediates", ledger.Sum(cert.RawSubjectPublicKeyInfo), cert.Issuer)
	}
	return c, err
}

// authenticateForeign checks a device that a foreign CA admits against the ledger.
func (s *Service) authenticateForeign(ctx context.Context, cert *x509.Certificate, f *foreign.Device) (*Client, error) {
	key := ledger.Sum(f.SPKI)
	query := foreignQuery{key: key, certificate: f.Certificate, issuer: f.Issuer, device: f.Device()}
	found, err := read(ctx, s.foreignDevices, query)
	if err != nil {
		return nil, err
	}
	for _, d := range []*client.Device{found.proven, found.unproven, found.foreign} {
		if d == nil {
			continue
		}
		if err := s.checkAge(d.AsOf); err != nil {
			return nil, err
		}
		if !d.Foreign && d.Holder == s.cfg.Operator && d.Certificate(cert.Raw) != nil {
			return s.authenticatePublished(ctx, cert)
		}
	}
	if err := checkStatus("its vendor is on the ledger, where the device", found.status(f.Certificate)); err != nil {
		return nil, err
	}
	d := found.foreign
	publish := d == nil || d.Status == ledger.Revoked && (d.Restorable || d.KeyID != key)
	switch {
	case d != nil && d.LastEvent > d.Certificates[0].LogIndex: // Retirement is its only lifecycle event.
		return nil, reason.New(reason.ClientRevoked, "the device %s is retired", f.Name())
	case publish:
		d = &client.Device{
			ID:           f.Device(),
			Key:          f.ID(),
			KeyID:        key,
			Owner:        f.Operator,
			Holder:       f.Operator,
			Vendor:       f.Vendor,
			Serial:       f.Serial,
			Profile:      f.Profile,
			Foreign:      true,
			Status:       ledger.Good,
			Certificates: []client.DeviceCertificate{{Status: ledger.Good}},
		}
	case d.KeyID != key:
		return nil, reason.New(reason.DeviceHasAnotherKey,
			"%s has enrolled with the key %x; revoke it to replace the device", f.Name(), d.KeyID)
	}
	c, err := s.deviceClient(ctx, key, d)
	if err != nil {
		return nil, err
	}
	c.Device.foreign = f
	if publish {
		c.Device.publication = ledger.EncodeBody(ledger.OpForeign, f.Foreign)
	}
	return c, nil
}

// checkForeign revokes the enrolled foreign devices that a CRL lists, that their CA no longer admits, or that their
// vendor has revoked on the ledger. The ledger then revokes their operator certificates.
func (s *Service) checkForeign(ctx context.Context) (int, error) {
	due, err := s.foreign.Due(ctx)
	if err != nil {
		return 0, err
	}
	if len(due) == 0 {
		return 0, nil
	}
	ctx, cancel := context.WithTimeout(ctx, 2*submitTimeout)
	defer cancel()
	var queries []foreignQuery
	for _, e := range due {
		q := foreignQuery{key: hashOf(e.Key), certificate: hashOf(e.Certificate), issuer: hashOf(e.Issuer)}
		q.device = hashOf(e.ID)
		queries = append(queries, q)
	}
	found, err := s.readForeign(ctx, queries)
	if err != nil {
		return 0, err
	}
	var ended []foreign.Enrolled
	for i := range due {
		if found[i].status(queries[i].certificate) == ledger.Revoked {
			due[i].Why = "the ledger has its key or its certificate as revoked"
		}
		if due[i].Why != "" {
			ended = append(ended, due[i])
		}
	}
	if ended, err = s.revokeForeign(ctx, ended); err != nil {
		return 0, err
	}
	for i := range due { // A suspended device stays watched, so that it is revoked if the admins resume it.
		if !slices.Contains(ended, due[i]) {
			due[i].Why = ""
		}
	}
	return len(due), s.foreign.Checked(ctx, due)
}

// revokeForeign revokes those of the devices that are good. It returns all but the suspended ones, which a service key
// cannot revoke.
func (s *Service) revokeForeign(ctx context.Context, devices []foreign.Enrolled) (ended []foreign.Enrolled, err error) {
	var ids []ledger.Hash
	for _, e := range devices {
		ids = append(ids, hashOf(e.ID))
	}
	found, err := s.cfg.Ledger.Devices(ctx, ids)
	if err != nil {
		return nil, err
	}
	var items []client.Revocation
	for i, d := range found {
		if d == nil || d.Status != ledger.Suspended {
			ended = append(ended, devices[i])
		}
		// A node can leave out the newest publication, but not the journal's certificates.
		if d == nil || d.Status == ledger.Revoked {
			party := devicePrefix + hashText(ledger.Device(s.cfg.Operator, ledger.DeviceForeign, devices[i].Name))
			_, err := s.cfg.DB.ExecContext(ctx, `UPDATE enroll_requests SET revoke_for = $3
				WHERE party = $1 AND device_key = $2
				AND state = 'published' AND revoked = 0 AND revoke_for = 0`,
				party, devices[i].ID, reasonPrivilegeWithdrawn)
			if err != nil {
				return nil, err
			}
		} else if d.Status == ledger.Good {
			items = append(items, client.Revocation{
				LogIndex: d.Certificates[len(d.Certificates)-1].LogIndex,
				Key:      d.Key,
				Reason:   reasonPrivilegeWithdrawn,
			})
			s.cfg.Logger.Warn("revoking a foreign device", "device", devices[i].Name, "cause", devices[i].Why)
		}
	}
	changes, err := s.cfg.Publisher.Revoke(ctx, items)
	if err != nil {
		return nil, err
	}
	for _, c := range changes {
		if c.Err != nil || !isRevoked(c.Code) {
			return nil, fmt.Errorf("revoking a foreign device: %s (%v)", c.Code, c.Err)
		}
	}
	return ended, nil
}

func hashOf(text string) ledger.Hash {
	h, _ := ledger.ParseHash(text) // The service wrote it.
	return h
}
