package demo

import (
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/enroll/cmp"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/devnet"
	"github.com/quorate-pki/quorate/programs/devnet/operators"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
)

// admins returns as many of an organisation's admin keys as it requires.
func (d *demo) admins(org string) ([]ledger.Signer, error) {
	dir := filepath.Join(d.dir, "orgs", org)
	return input.ReadSigners([]string{filepath.Join(dir, "admin-1.key"), filepath.Join(dir, "admin-3.key")})
}

// transfer transfers the chosen device from its vendor to op-one.
func (d *demo) transfer() (string, error) {
	vendor, err := d.admins("acme-cells")
	if err != nil {
		return "", err
	}
	operator, err := d.admins("op-one")
	if err != nil {
		return "", err
	}
	to, err := d.client.Registry().Key(d.ctx, operator[0].KeyID())
	if err != nil {
		return "", err
	}
	device, err := d.client.DeviceOf(d.ctx, d.victimDER())
	if err != nil {
		return "", err
	}
	body := ledger.EncodeBody(ledger.OpTransfer, ledger.Transfer{
		Target:   device.Key,
		Previous: device.LastEvent,
		To:       to.Owner,
	})
	result, err := d.client.Operate(d.ctx, [][]byte{body}, ledger.EachAlone, time.Now(), append(vendor, operator...)...)
	if err != nil {
		return "", err
	}
	if code := result.Verdicts[0].Code; !code.OK() {
		return "", fmt.Errorf("refused: %s", code)
	}
	return "signed by the admins of both", nil
}

func (d *demo) startServices() (err error) {
	d.services, err = operators.Start(d.ctx, d.dir, devnet.URLs(d.members), bootstrap.QuietLog())
	return err
}

func (d *demo) stopServices() error {
	services := d.services
	d.services = nil
	return operators.Stop(services)
}

// enrol starts the operators' services and lets the chosen device request a certificate for a new key.
func (d *demo) enrol() (string, error) {
	if err := d.startServices(); err != nil {
		return "", err
	}
	identity, err := x509.ParseCertificate(d.victimDER())
	if err != nil {
		return "", err
	}
	if d.enrolled, err = d.enrolByCMP(identity, d.victimKey); err != nil {
		return "", err
	}
	return d.enrolled.DNSNames[0], nil
}

// enrolForeign lets op-one register a vendor's CA and delivery note, and enrols a device with the vendor's certificate.
func (d *demo) enrolForeign() (string, error) {
	bought, err := operators.BuyForeign(d.ctx, d.services[0].AdminFile(), 1)
	if err != nil {
		return "", err
	}
	cert, err := d.enrolByCMP(bought[0].Certificate, bought[0].Key)
	if err != nil {
		return "", err
	}
	return cert.DNSNames[0], nil
}

// enrolByCMP gets a certificate for a new key from op-one's CA.
func (d *demo) enrolByCMP(identity *x509.Certificate, identityKey crypto.Signer) (*x509.Certificate, error) {
	opOne := d.services[0]
	root, err := os.ReadFile(opOne.RootFile())
	if err != nil {
		return nil, err
	}
	c := &cmp.Client{URL: opOne.Config.HTTP.URL + cmp.Path, Roots: x509.NewCertPool()}
	c.Roots.AppendCertsFromPEM(root)
	key, err := ca.GenerateKey(profile.P256, rand.Reader)
	if err != nil {
		return nil, err
	}
	return c.Enroll(d.ctx, identity, identityKey, key)
}

// proveEnrolled shows that the operator certificate was revoked together with the device's identity.
func (d *demo) proveEnrolled() (string, error) {
	found, err := d.client.Find(d.ctx, d.enrolled.Raw)
	if err != nil {
		return "", err
	}
	status, err := d.client.VerifiedStatus(d.ctx, found.LogIndex)
	if err != nil {
		return "", err
	}
	if status.Status != ledger.Revoked {
		return "", fmt.Errorf("the operator certificate is %s", status.Status)
	}
	return "revoked with the device", nil
}
