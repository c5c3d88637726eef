package enroll

import (
	"bytes"
	"cmp"
	"context"
	"crypto"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/internal/share"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
)

// Authenticate implements [Issuer].
func (s *Service) Authenticate(
	ctx context.Context, cert *x509.Certificate, sent ...*x509.Certificate,
) (*Client, error) {
	if s.cfg.CAs().named(cert.RawIssuer) {
		row, own, err := s.journal.bySerial(ctx, cert.SerialNumber)
		if err == nil && bytes.Equal(row.der, cert.Raw) {
			return s.authenticateOwn(ctx, cert, row, own)
		}
		if err != nil && !errors.Is(err, ErrNotFound) {
			return nil, err
		}
		found, err := s.imported.Find(ctx, cert.SerialNumber)
		if err != nil {
			return nil, unavailable(err)
		}
		for _, r := range found {
			if r.Certificate.Equal(cert) {
				return s.authenticateImported(cert, r)
			}
		}
	}
	return s.authenticateVendors(ctx, cert, sent)
}

// authenticatePublished authenticates the holder of a published identity certificate.
func (s *Service) authenticatePublished(ctx context.Context, cert *x509.Certificate) (*Client, error) {
	id := ledger.Sum(cert.RawSubjectPublicKeyInfo)
	d, err := s.deviceWith(ctx, id, cert.Raw)
	if err != nil {
		return nil, err
	}
	published := d.Certificate(cert.Raw)
	if published == nil {
		return nil, reason.New(reason.ClientNotPublished, "the key is published, but this certificate is not")
	}
	if err := checkStatus("the certificate", published.Status); err != nil && !s.independent(d) {
		return nil, err
	}
	if err := checkValidity(cert, s.cfg.Now()); err != nil && !s.independent(d) {
		return nil, err
	}
	return s.deviceClient(ctx, id, d)
}

// AuthenticateKey implements [Issuer].
func (s *Service) AuthenticateKey(ctx context.Context, key crypto.PublicKey) (*Client, error) {
	id, err := keyID(key)
	if err != nil {
		return nil, err
	}
	d, err := s.deviceWith(ctx, id, nil)
	if err != nil {
		return nil, err
	}
	return s.deviceClient(ctx, id, d)
}

// authenticateOwn authenticates the holder of a certificate from this CA. It also checks the device, because a bulk
// revocation reaches the certificate only a moment later.
func (s *Service) authenticateOwn(
	ctx context.Context, cert *x509.Certificate, row certRow, own *origin,
) (*Client, error) {
	if err := checkValidity(cert, s.cfg.Now()); err != nil {
		return nil, err
	}
	status, err := s.local.status(ctx, cert, row)
	if err != nil {
		return nil, err
	}
	if err := checkStatus("the certificate", status); err != nil {
		return nil, err
	}
	if row.revokeFor != 0 || row.revoked { // The ledger may have lost the revocation; see repairJournal.
		return nil, reason.New(reason.ClientRevoked, "the certificate is being revoked")
	}
	c := &Client{KeyID: ledger.Sum(cert.RawSubjectPublicKeyInfo)}
	if row.isDevice() {
		d, err := s.device(ctx, row.device)
		if err != nil {
			return nil, err
		}
		if c, err = s.deviceClient(ctx, c.KeyID, d); err != nil {
			return nil, err
		}
	}
	c.Certificate = cert
	c.own = own
	return c, nil
}

// deviceWith returns the device whose identity key has the given key id. Several organisations may have published an
// unproven key, so deviceWith prefers the device that has the DER certificate der. If der is nil, it prefers a device
// that the operator holds.
func (s *Service) deviceWith(ctx context.Context, key ledger.Hash, der []byte) (*client.Device, error) {
	d, err := read(ctx, s.devices, key)
	if err != nil {
		return nil, err
	}
	if d == nil || der != nil && d.Certificate(der) == nil || der == nil && d.Holder != s.cfg.Operator {
		unproven, err := s.unprovenDevice(ctx, key, der)
		if err != nil {
			return nil, err
		}
		d = cmp.Or(unproven, d)
	}
	if d == nil || d.KeyID != key {
		return nil, reason.New(reason.ClientNotPublished, "no published device has the key %x", key)
	}
	return d, s.checkAge(d.AsOf)
}

// newSearches returns the slots of the searches for an unproven key. Anyone can cause one, and they are not batched. At
// most 800 a second reach the nodes, which limit the service as one client.
func newSearches() *share.Slots {
	return share.NewSlots(32, 1024).WithEviction(0, readTimeout).WithPace(40 * time.Millisecond)
}

// unprovenDevice is the part of deviceWith for unproven keys. It returns nil if there is no such device.
func (s *Service) unprovenDevice(ctx context.Context, key ledger.Hash, der []byte) (*client.Device, error) {
	if der != nil {
		return read(ctx, s.devices, ledger.Sum(der))
	}
	leave, err := s.searches.Occupy(ctx, "", nil)
	if err != nil {
		return nil, unavailable(err)
	}
	defer leave()
	d, err := s.cfg.Ledger.HeldDevice(ctx, key, s.cfg.Operator)
	if err != nil {
		return nil, unavailable(err)
	}
	return d, nil
}

// device returns a published device by its id or by the id of a key.
func (s *Service) device(ctx context.Context, id ledger.Hash) (*client.Device, error) {
	d, err := read(ctx, s.devices, id)
	if err != nil {
		return nil, err
	}
	if d == nil {
		return nil, reason.New(reason.ClientNotPublished, "no published device has the key %x", id)
	}
	return d, s.checkAge(d.AsOf)
}

func (s *Service) deviceClient(ctx context.Context, key ledger.Hash, d *client.Device) (*Client, error) {
	if err := checkDevice(d, s.cfg.Operator, s.independent(d), s.cfg.Now()); err != nil {
		return nil, err
	}
	device, err := s.newDevice(ctx, d)
	if err != nil {
		return nil, err
	}
	return &Client{KeyID: key, Device: device}, nil
}

// checkDevice reports whether an operator may issue a certificate to a device.
func checkDevice(d *client.Device, operator ledger.OrgID, independent bool, now time.Time) error {
	if err := checkStatus("the device", d.Status); err != nil && !independent {
		return err
	}
	switch {
	case !d.Valid(now) && !independent:
		return reason.New(reason.ClientExpired, "no identity certificate of device %s is valid now", d.Serial)
	case d.Holder != operator:
		return reason.New(reason.DeviceNotHeld, "another organisation holds device %s of %s", d.Serial, d.Vendor)
	case d.Activation == ledger.Suspended:
		return reason.New(reason.ClientSuspended, "the device's activation is suspended")
	}
	return nil // Without a good activation, issuing activates the device if the ledger allows that.
}

func checkStatus(what string, status ledger.Status) error {
	switch status {
	case ledger.Good:
		return nil
	case ledger.Suspended:
		return reason.New(reason.ClientSuspended, "%s is suspended", what)
	}
	return reason.New(reason.ClientRevoked, "%s is revoked", what)
}

func checkValidity(cert *x509.Certificate, now time.Time) error {
	if now.Before(cert.NotBefore) || now.After(cert.NotAfter) {
		return reason.New(reason.ClientExpired, "the certificate is valid from %s to %s",
			cert.NotBefore.Format(time.RFC3339), cert.NotAfter.Format(time.RFC3339))
	}
	return nil
}

func (s *Service) checkAge(asOf time.Time) error {
	if ahead := asOf.Sub(s.cfg.Now()); ahead > verify.MaxFuture {
		return unavailable(fmt.Errorf("the nodes' newest proof is dated %s ahead of the clock", ahead.Round(time.Second)))
	}
	if age := s.cfg.Now().Sub(asOf); age > s.cfg.MaxAge {
		return unavailable(fmt.Errorf("the nodes' newest proof is %s old", age.Round(time.Second)))
	}
	return nil
}

func keyID(key crypto.PublicKey) (ledger.Hash, error) {
	spki, err := ca.SPKI(key)
	if err != nil {
		return ledger.Hash{}, reason.New(reason.KeyNotAccepted, "%v", err)
	}
	return ledger.Sum(spki), nil
}

// read makes a batched read from the ledger. Every failure is ErrUnavailable.
func read[In, Out any](ctx context.Context, b *store.Batcher[In, Out], in In) (Out, error) {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	out, err := b.Do(ctx, in)
	return out, unavailable(err)
}

func (s *Service) readDevices(ctx context.Context, ids []ledger.Hash) ([]*client.Device, error) {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	return s.cfg.Ledger.Devices(ctx, ids)
}

func (s *Service) readStatuses(ctx context.Context, indexes []uint64) ([]*client.VerifiedStatus, error) {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	found, err := s.cfg.Ledger.VerifiedStatuses(ctx, distinct(indexes), slices.Max(indexes))
	if err != nil {
		return nil, err
	}
	out := make([]*client.VerifiedStatus, len(indexes))
	for i, index := range indexes {
		out[i] = found[index]
	}
	return out, nil
}

func distinct(indexes []uint64) []uint64 {
	return slices.Compact(slices.Sorted(slices.Values(indexes)))
}
