package enrolltest

import (
	"crypto"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/reason"
)

// Status is what the ledger would say about a device.
type Status int

// The statuses of a device. Only a Good device can authenticate.
const (
	Good Status = iota
	Unpublished
	Revoked
	Suspended
	HeldByAnother
)

// A Device is a device with its identity certificate and private key.
type Device struct {
	enroll.Device
	Certificate *x509.Certificate
	Key         crypto.Signer

	status Status // guarded by the Issuer's mutex
}

// AddDevice adds a device with a new P-256 key and a self-issued certificate.
func (i *Issuer) AddDevice(status Status) *Device {
	return i.AddDeviceWithKey(status, NewKey(i.t))
}

// AddDeviceWithKey adds a device with the given key and a self-issued certificate.
func (i *Issuer) AddDeviceWithKey(status Status, key crypto.Signer) *Device {
	return i.addDevice(status, key, nil, key)
}

// AddVendorDevice adds a device with a new P-256 key and a certificate from a new vendor CA.
func (i *Issuer) AddVendorDevice(status Status) *Device {
	caKey := NewKey(i.t)
	return i.addDevice(status, NewKey(i.t), mustSign(i.t, caTemplate("acme-cells CA"), nil, caKey.Public(), caKey),
		caKey)
}

func (i *Issuer) addDevice(status Status, key crypto.Signer, ca *x509.Certificate, caKey crypto.Signer) *Device {
	i.mu.Lock()
	defer i.mu.Unlock()
	d := &Device{Key: key, status: status}
	d.KeyID, d.Vendor, d.Serial = keyID(key.Public()), "acme-cells", fmt.Sprintf("ACME-%06d", len(i.devices)+1)
	d.DNSName = strings.ToLower(d.Serial) + "." + d.Vendor + "." + DeviceDomain
	template := baseTemplate(pkix.Name{CommonName: d.Serial, SerialNumber: d.Serial}, time.Now())
	d.Certificate = mustSign(i.t, template, ca, key.Public(), caKey)
	i.devices[d.KeyID] = d
	return d
}

// SetStatus changes the status of a device. The change applies to its operator certificates too.
func (i *Issuer) SetStatus(d *Device, status Status) {
	i.mu.Lock()
	defer i.mu.Unlock()
	d.status = status
}

func (d *Device) client() (*enroll.Client, error) {
	switch d.status {
	case Unpublished:
		return nil, reason.New(reason.ClientNotPublished, "device %s is not published", d.Serial)
	case Revoked:
		return nil, reason.New(reason.ClientRevoked, "device %s is revoked", d.Serial)
	case Suspended:
		return nil, reason.New(reason.ClientSuspended, "device %s is suspended", d.Serial)
	case HeldByAnother:
		return nil, reason.New(reason.DeviceNotHeld, "another operator holds device %s", d.Serial)
	}
	return &enroll.Client{KeyID: d.KeyID, Device: &d.Device}, nil
}
