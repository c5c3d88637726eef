// Package enrolltest provides an in-memory [enroll.Issuer] for testing the enrolment protocols. It signs real
// certificates, but has no ledger and no database.
package enrolltest

import (
	"context"
	"crypto"
	"crypto/x509"
	"errors"
	"math/big"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

const (
	// Namespace is the operator's only DNS namespace.
	Namespace = "op-one.example"
	// DeviceDomain is the subdomain reserved for devices.
	DeviceDomain = "devices." + Namespace
)

// An Issuer is an operator's CA in memory. It is safe for concurrent use.
type Issuer struct {
	Root *x509.Certificate
	CA   *x509.Certificate // the issuing CA
	Key  crypto.Signer     // the key of CA
	// RootUpdates is empty unless a test sets it.
	RootUpdates []enroll.RootUpdate

	t           testing.TB
	mu          sync.Mutex
	devices     map[ledger.Hash]*Device
	records     map[string]*Record
	unavailable bool
	pending     bool
	refusal     error
}

var _ enroll.Issuer = (*Issuer)(nil)

// A Record is the state of a request for which a certificate was signed.
type Record struct {
	Request     enroll.Request
	Certificate *x509.Certificate
	Pending     bool
	Abandoned   bool
	Confirmed   bool
	Revoked     bool
	Imported    bool // see [Issuer.MarkImported]
	CRLReason   int
}

// New returns an Issuer with a new root, a new issuing CA and no devices.
func New(t testing.TB) *Issuer {
	rootKey, key := NewKey(t), NewKey(t)
	root := mustSign(t, caTemplate("op-one root"), nil, rootKey.Public(), rootKey)
	return &Issuer{
		Root: root, CA: mustSign(t, caTemplate("op-one issuing CA"), root, key.Public(), rootKey), Key: key,
		t: t, devices: map[ledger.Hash]*Device{}, records: map[string]*Record{},
	}
}

// SetUnavailable makes every method that returns an error fail with enroll.ErrUnavailable, or ends that.
func (i *Issuer) SetUnavailable(on bool) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.unavailable = on
}

// SetPending(true) makes Issue sign and then return enroll.ErrPending at once. SetPending(false) publishes all pending
// certificates.
func (i *Issuer) SetPending(on bool) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.pending = on
	for _, r := range i.records {
		r.Pending = r.Pending && on
	}
}

// Refuse makes Issue fail with an error, or ends that if the error is nil.
func (i *Issuer) Refuse(err error) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.refusal = err
}

// Abandon ends all pending requests with reason.RequestAbandoned.
func (i *Issuer) Abandon() {
	i.mu.Lock()
	defer i.mu.Unlock()
	for _, r := range i.records {
		if r.Pending {
			r.Pending, r.Abandoned = false, true
		}
	}
}

// Signed returns the number of certificates that Issue has signed.
func (i *Issuer) Signed() int {
	i.mu.Lock()
	defer i.mu.Unlock()
	return len(i.records)
}

// Record returns the state of a certificate that Issue has signed, or the zero Record.
func (i *Issuer) Record(cert *x509.Certificate) Record {
	i.mu.Lock()
	defer i.mu.Unlock()
	if r := i.bySerial(cert.SerialNumber); r != nil {
		return *r
	}
	return Record{}
}

// MarkImported lets a certificate that Issue has signed pass for one from before a move from another CA.
func (i *Issuer) MarkImported(cert *x509.Certificate) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.bySerial(cert.SerialNumber).Imported = true
}

// Chain returns the issuing CA and the root.
func (i *Issuer) Chain() []*x509.Certificate { return []*x509.Certificate{i.CA, i.Root} }

// Trust returns the chain and RootUpdates.
func (i *Issuer) Trust() enroll.Trust {
	return enroll.Trust{Certificates: i.Chain(), RootUpdates: i.RootUpdates}
}

// Authenticate accepts the certificate of a good device, and a good certificate from Issue.
func (i *Issuer) Authenticate(
	_ context.Context, cert *x509.Certificate, _ ...*x509.Certificate,
) (*enroll.Client, error) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.unavailable {
		return nil, enroll.ErrUnavailable
	}
	id := keyID(cert.PublicKey)
	if d := i.devices[id]; d != nil && d.Certificate.Equal(cert) {
		return d.client()
	}
	r := i.bySerial(cert.SerialNumber)
	if r == nil || r.Pending || r.Abandoned || !r.Certificate.Equal(cert) {
		return nil, reason.New(reason.ClientNotPublished, "the certificate is not published")
	}
	if r.Revoked {
		return nil, reason.New(reason.ClientRevoked, "the certificate is revoked")
	}
	client := &enroll.Client{KeyID: id, Certificate: r.Certificate}
	if client.Device = r.device(); client.Device != nil {
		if _, err := i.devices[client.Device.KeyID].client(); err != nil {
			return nil, err
		}
	}
	return client, nil
}

// AuthenticateKey accepts the identity key of a good device.
func (i *Issuer) AuthenticateKey(_ context.Context, key crypto.PublicKey) (*enroll.Client, error) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.unavailable {
		return nil, enroll.ErrUnavailable
	}
	if d := i.devices[keyID(key)]; d != nil {
		return d.client()
	}
	return nil, reason.New(reason.ClientNotPublished, "the key is not published")
}

// CheckNames accepts names in Namespace that are outside DeviceDomain.
func (i *Issuer) CheckNames(_ context.Context, template string, names enroll.Names) error {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.unavailable {
		return enroll.ErrUnavailable
	}
	return checkNames(template, names)
}

func checkNames(template string, names enroll.Names) error {
	if !slices.Contains([]string{"", "server", "gateway", "nf", "sepp"}, template) {
		return reason.New(reason.TemplateNotAllowed, "there is no template %q", template)
	}
	if len(names.DNS)+len(names.IP) == 0 && names.NFInstanceID == "" {
		return reason.New(reason.NameNotAllowed, "the request has no name")
	}
	for _, name := range names.DNS {
		if !strings.HasSuffix("."+name, "."+Namespace) || strings.HasSuffix("."+name, "."+DeviceDomain) {
			return reason.New(reason.NameNotAllowed, "%q is not a name for the operator's systems", name)
		}
	}
	return nil
}

// Issue signs a certificate that is valid for a day. It never revokes one that is not confirmed.
func (i *Issuer) Issue(_ context.Context, req enroll.Request) (*enroll.Issued, error) {
	i.mu.Lock()
	defer i.mu.Unlock()
	switch {
	case i.unavailable:
		return nil, enroll.ErrUnavailable
	case i.refusal != nil:
		return nil, i.refusal
	case req.ID == "" || len(req.State) > 1024:
		return nil, errors.New("enrolltest: the request has no ID or too much state")
	case i.records[req.ID] != nil:
		return nil, reason.New(reason.RequestReplayed, "the request's ID is in use")
	}
	template, err := leafTemplate(req, time.Now())
	if err != nil {
		return nil, err
	}
	cert, err := sign(template, i.CA, req.PublicKey, i.Key)
	if err != nil {
		return nil, err
	}
	r := &Record{Request: req, Certificate: cert, Pending: i.pending}
	i.records[req.ID] = r
	if r.Pending {
		return nil, enroll.ErrPending
	}
	return i.outcome(r)
}

// Result returns the outcome of a request for which a certificate was signed.
func (i *Issuer) Result(_ context.Context, id string) (*enroll.Issued, error) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.unavailable {
		return nil, enroll.ErrUnavailable
	}
	if r := i.records[id]; r != nil {
		return i.outcome(r)
	}
	return nil, enroll.ErrNotFound
}

// Confirm sets Confirmed in the request's Record.
func (i *Issuer) Confirm(_ context.Context, id string) error {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.unavailable {
		return enroll.ErrUnavailable
	}
	r := i.records[id]
	if r == nil {
		return enroll.ErrNotFound
	}
	r.Confirmed = true
	return nil
}

// Certificate returns a published certificate by its serial number.
func (i *Issuer) Certificate(_ context.Context, serial *big.Int) (*enroll.Issued, error) {
	i.mu.Lock()
	defer i.mu.Unlock()
	r, err := i.published(serial)
	if err != nil {
		return nil, err
	}
	return i.outcome(r)
}

// Revoke revokes a published certificate. It accepts the CRL reasons 0, 1, 3, 4, 5 and 9.
func (i *Issuer) Revoke(_ context.Context, client *enroll.Client, serial *big.Int, crlReason int) error {
	i.mu.Lock()
	defer i.mu.Unlock()
	r, err := i.published(serial)
	switch {
	case err != nil:
		return err
	case client != nil && !r.belongsTo(client):
		return reason.New(reason.NotOwnCertificate, "the certificate belongs to another client")
	case !slices.Contains([]int{0, 1, 3, 4, 5, 9}, crlReason):
		return reason.New(reason.RevocationReasonRefused, "CRL reason %d is not accepted", crlReason)
	case r.Revoked:
		return reason.New(reason.CertificateAlreadyRevoked, "the certificate is revoked already")
	}
	r.Revoked, r.CRLReason = true, crlReason
	return nil
}

func (i *Issuer) bySerial(serial *big.Int) *Record {
	for _, r := range i.records {
		if r.Certificate.SerialNumber.Cmp(serial) == 0 {
			return r
		}
	}
	return nil
}

func (i *Issuer) published(serial *big.Int) (*Record, error) {
	if i.unavailable {
		return nil, enroll.ErrUnavailable
	}
	if r := i.bySerial(serial); r != nil && !r.Pending && !r.Abandoned {
		return r, nil
	}
	return nil, enroll.ErrNotFound
}

func (i *Issuer) outcome(r *Record) (*enroll.Issued, error) {
	out := &enroll.Issued{State: r.Request.State}
	switch {
	case r.Pending:
		return out, enroll.ErrPending
	case r.Abandoned:
		return out, reason.New(reason.RequestAbandoned, "the certificate was not published in time")
	}
	out.Evidence, out.Unconfirmed = r.Request.Evidence, r.Request.ConfirmWithin > 0 && !r.Confirmed
	out.Certificate, out.Chain, out.Revoked = r.Certificate, i.Chain(), r.Revoked
	out.Account, out.Imported = r.Request.Account, r.Imported
	return out, nil
}

func (r *Record) device() *enroll.Device {
	if r.Request.Client == nil {
		return nil
	}
	return r.Request.Client.Device
}

func (r *Record) belongsTo(client *enroll.Client) bool {
	if client.Device != nil {
		return r.device() != nil && r.device().KeyID == client.Device.KeyID
	}
	return r.Certificate.Equal(client.Certificate) || client.Account != "" && client.Account == r.Request.Account
}
