// Package authority is an operator's issuing CA. It creates CA certificates and signs end-entity certificates from
// templates, through smallstep's cas interface.
//
// The package knows neither the ledger nor a database. The caller authenticates the client, verifies proof of
// possession, decides which names the client may have, and publishes the certificate before it hands it out.
//
// A template is a program that the operator writes. It runs with few functions and a limit on its steps, and the CA
// copies only the allowed fields from its output.
package authority

import (
	"context"
	"crypto"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"errors"
	"fmt"
	"maps"
	"math/big"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"sync/atomic"
	"time"

	casapi "github.com/smallstep/certificates/cas/apiv1"
	"github.com/smallstep/certificates/cas/softcas"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/crl"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/reason"
)

// backdate is how long before its signing a certificate becomes valid, for clients whose clocks are slow.
const backdate = 5 * time.Minute

// Config configures an Authority.
type Config struct {
	// Chain has the issuing CA first and the root last. It must pass CheckChain.
	Chain []*x509.Certificate
	// Key is the issuing CA's key.
	Key crypto.Signer
	// Organization is the subject's organizationName, 1 to 64 characters.
	Organization string
	// Country is the subject's countryName in two capital letters. If it is empty, only network functions get one:
	// "XX".
	Country string
	// HomeDomain is the organizationName of network functions and SEPPs, such as "5gc.mnc001.mcc001.3gppnetwork.org"
	// (3GPP TS 23.003 clause 28.2). Without a home domain, the templates NF and SEPP are refused.
	HomeDomain string
	// DefaultHomeDomain is optional. If HomeDomain is empty, it returns the current home domain, or "".
	DefaultHomeDomain func() string
	// DeviceDomain is the subdomain reserved for devices, such as "devices.op-one.example". Required.
	DeviceDomain string
	// OCSPURLs are the OCSP responders that certificates name, except those of the kind Server. One is required.
	OCSPURLs []string
	// IssuerURL is where the issuing CA's certificate is served in DER. Required.
	IssuerURL string
	// CRL says which CRL a certificate names. Its BaseURL is required.
	CRL crl.Layout
	// Validity overrides the lifetime of a template's certificates. The default is 90 days for Server and 365 days for
	// the others. No certificate outlives a CA of the chain.
	Validity map[Template]time.Duration
	// AllowRSA2048 admits RSA keys of 2048 to 3071 bits for SmallCell, IoT and Gateway.
	AllowRSA2048 bool
	// Now is the clock. Nil means time.Now.
	Now func() time.Time
}

// A Request asks for one certificate. The caller has checked that the requester may have everything in it.
type Request struct {
	Template Template
	// Program is the operator's own template, whose kind must be Template. Nil means the built-in one.
	Program   *Program
	PublicKey crypto.PublicKey
	// Vendor and Serial identify a device on the ledger. They are required for a device template, and are refused for
	// the others.
	Vendor, Serial string
	// Profile is the name of the device's profile on the ledger, and Inventory has the operator's attributes for it.
	// The attributes AttributeDNS and AttributeIP are its names. Without the former, its name is its DeviceName.
	Profile   string
	Inventory map[string]string
	// IPs are private addresses, for templates other than those of devices.
	IPs []netip.Addr
	// DNSNames are lower-case host names outside the device domain, for templates other than those of devices. A name
	// may have one label. Server and Gateway need a name or an address, and SEPP needs a name. Only Server allows
	// wildcards, such as "*.example.com".
	DNSNames []string
	// NFInstanceID is a version 4 UUID in lower case. It is required for NF and SEPP, and is refused for the others.
	NFInstanceID string
	// NFTypes are types of network function, such as "AMF". NF needs at least one. SEPP always has just "SEPP".
	NFTypes []string
	// ChallengeOnly marks the certificate as one whose holder has only passed ACME challenges. No template can add or
	// remove the mark. It is refused for devices and network functions.
	ChallengeOnly bool
	// ServerOnly removes the usage clientAuth from what the template gives. The template must give serverAuth.
	ServerOnly bool
	// NotAfter, if not zero, shortens the certificate's validity.
	NotAfter time.Time
	// Within, if it is set, is a certificate that the new one must not exceed. The new one has exactly its alternative
	// names, or else its common name. It gets only those of the template's usages that Within has, and no longer
	// validity. A critical extension that the new one would lack is refused.
	Within *x509.Certificate
}

// An Authority signs certificates with one issuing CA. It is safe for concurrent use.
type Authority struct {
	cfg      Config
	cas      casapi.CertificateAuthorityService
	builtins map[Template]*Program
	notAfter time.Time // the earliest expiry in the chain
	keyID    [32]byte  // of the issuing CA

	shortened atomic.Pointer[time.Time] // when notAfter last limited a certificate
}

// New returns an Authority. If the chain or the key is unfit, the error has the code reason.CANotUsable. A
// chain that has expired or is not yet valid is accepted, but signs only while it is valid.
func New(cfg Config) (*Authority, error) {
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	cfg.Validity = maps.Clone(cfg.Validity)
	if err := cfg.check(); err != nil {
		return nil, err
	}
	if err := CheckChain(cfg.Chain, cfg.Key.Public(), NearestValid(cfg.Chain, cfg.Now())); err != nil {
		return nil, err
	}
	a := &Authority{
		cfg: cfg,
		notAfter: slices.MinFunc(cfg.Chain, func(a, b *x509.Certificate) int {
			return a.NotAfter.Compare(b.NotAfter)
		}).NotAfter,
	}
	var err error
	a.cas, err = softcas.New(context.Background(), casapi.Options{CertificateChain: cfg.Chain, Signer: cfg.Key})
	if err != nil {
		return nil, fmt.Errorf("opening the CA: %w", err)
	}
	a.keyID = sha256.Sum256(cfg.Chain[0].RawSubjectPublicKeyInfo)
	a.builtins = map[Template]*Program{}
	for _, t := range Templates() {
		if a.builtins[t], err = a.Compile(a.builtin(t), string(t)); err != nil {
			return nil, fmt.Errorf("parsing a built-in template: %w", err)
		}
	}
	return a, nil
}

func (cfg *Config) check() error {
	if err := checkSubject(cfg.Organization, cfg.Country); err != nil {
		return err
	}
	if !profile.ValidDNSName(cfg.DeviceDomain) {
		return fmt.Errorf("the device domain %q is not a lower-case DNS name", cfg.DeviceDomain)
	}
	if cfg.HomeDomain != "" && (!profile.ValidDNSName(cfg.HomeDomain) || len(cfg.HomeDomain) > maxAttribute) {
		return fmt.Errorf("the home domain %q is not a lower-case DNS name of at most %d characters",
			cfg.HomeDomain, maxAttribute)
	}
	if len(cfg.OCSPURLs) == 0 {
		return errors.New("the CA needs at least one OCSP URL")
	}
	for _, raw := range append([]string{cfg.IssuerURL, cfg.CRL.BaseURL}, cfg.OCSPURLs...) {
		if u, err := url.Parse(raw); err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" {
			return fmt.Errorf("the issuer, CRL and OCSP URLs must be HTTP URLs, and %q is not", raw)
		}
	}
	for t, validity := range cfg.Validity {
		k, ok := t.kind()
		if !ok {
			return fmt.Errorf("a validity is set for the unknown template %q", t)
		}
		if limit := time.Duration(k.profile.MaxYears) * year; validity <= 0 || validity > limit {
			return fmt.Errorf("the validity of template %q is %v; it must be positive and at most %v",
				t, validity, limit)
		}
	}
	return cfg.CRL.Check()
}

// Chain returns the CA certificates, with the issuing CA first and the root last.
func (a *Authority) Chain() []*x509.Certificate { return slices.Clone(a.cfg.Chain) }

// DeviceName returns the DNS name of a device in this CA's device domain.
func (a *Authority) DeviceName(vendor, serial string) (string, error) {
	return DeviceName(vendor, serial, a.cfg.DeviceDomain)
}

// Sign signs a certificate with a random serial number. It refuses what Draft or CheckKey refuses. Once the CA
// has expired, the error has the code reason.CANotUsable.
func (a *Authority) Sign(req Request) (*x509.Certificate, error) {
	if err := a.CheckKey(req); err != nil {
		return nil, err
	}
	d, err := a.Draft(req)
	if err != nil {
		return nil, err
	}
	return a.sign(a.withURLs(d), d.validity, d.NotAfter)
}

// SignDraft is like Sign for the request of a draft, and uses the draft up. It applies the template again only if
// another Authority made the draft.
func (a *Authority) SignDraft(d *Draft) (*x509.Certificate, error) {
	if d.by != a {
		return a.Sign(d.request)
	}
	if err := a.CheckKey(d.request); err != nil {
		return nil, err
	}
	return a.sign(a.withURLs(d), d.validity, d.NotAfter)
}

// withURLs gives a certificate its serial number and the URLs at which its status and its issuer are found.
//
// A certificate of the kind Server names a responder only if its template does. Web servers staple an answer for an
// hour or more, which is longer than the answer lasts, and GnuTLS refuses a site with an expired staple.
func (a *Authority) withURLs(d *Draft) *x509.Certificate {
	cert := d.Certificate
	cert.SerialNumber = newSerial()
	if len(cert.OCSPServer) == 0 && d.request.Template != Server {
		cert.OCSPServer = a.cfg.OCSPURLs
	}
	cert.IssuingCertificateURL = []string{a.cfg.IssuerURL}
	cert.CRLDistributionPoints = []string{a.cfg.CRL.URL(a.cfg.CRL.Shard(cert.SerialNumber))}
	return cert
}

// SignListener signs a TLS server certificate for the service's own listener. The hosts come from its configuration and
// may be names and addresses that the ledger would refuse. The certificate therefore is not meant to be published and
// names no OCSP responder or CRL, so keep its validity short.
func (a *Authority) SignListener(
	key crypto.PublicKey, hosts []string, validity time.Duration,
) (*x509.Certificate, error) {
	if err := a.CheckKey(Request{Template: Server, PublicKey: key}); err != nil {
		return nil, err
	}
	if len(hosts) == 0 || validity <= 0 {
		return nil, fmt.Errorf("a listener certificate needs a host and a positive validity; got %q and %v",
			hosts, validity)
	}
	cert := &x509.Certificate{
		SerialNumber:          newSerial(),
		Subject:               pkix.Name{Organization: []string{a.cfg.Organization}},
		PublicKey:             key,
		KeyUsage:              x509.KeyUsageDigitalSignature,
		ExtKeyUsage:           []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
		BasicConstraintsValid: true,
		IssuingCertificateURL: []string{a.cfg.IssuerURL},
	}
	subject, err := asn1.Marshal(cert.Subject.ToRDNSequence())
	if err != nil {
		return nil, fmt.Errorf("encoding the subject: %w", err)
	}
	cert.RawSubject = ca.PermittedSubject(subject, "Enrolment service", a.cfg.Chain...)
	for _, host := range hosts {
		if ip := net.ParseIP(host); ip != nil {
			cert.IPAddresses = append(cert.IPAddresses, ip)
		} else {
			cert.DNSNames = append(cert.DNSNames, host)
		}
	}
	return a.sign(cert, validity, time.Time{})
}

// setDates sets a certificate's validity. It ends no later than limit, unless that is zero.
func (a *Authority) setDates(cert *x509.Certificate, validity time.Duration, limit time.Time) error {
	now := a.cfg.Now()
	if start := FirstValid(a.cfg.Chain, now); start.After(now) {
		return reason.New(reason.CANotUsable, "the CA is not valid before %s", start.UTC().Format(time.RFC3339))
	}
	if !now.Before(a.notAfter) {
		return reason.New(reason.CANotUsable, "the CA expired at %s", a.notAfter.UTC().Format(time.RFC3339))
	}
	cert.NotAfter = earlier(now.Add(validity), a.notAfter)
	if cert.NotBefore.IsZero() {
		cert.NotBefore = now.Add(-backdate)
	}
	if !limit.IsZero() {
		if !limit.After(now) {
			return reason.New(reason.RequestMalformed, "the requested notAfter %s is in the past",
				limit.UTC().Format(time.RFC3339))
		}
		cert.NotAfter = earlier(cert.NotAfter, limit)
	}
	return nil
}

// sign sets the certificate's dates as setDates does, and signs it.
func (a *Authority) sign(cert *x509.Certificate, validity time.Duration, limit time.Time) (*x509.Certificate, error) {
	if err := a.setDates(cert, validity, limit); err != nil {
		return nil, err
	}
	cert.SignatureAlgorithm = signatureAlgorithm(a.cfg.Key)
	res, err := a.cas.CreateCertificate(&casapi.CreateCertificateRequest{Template: cert, Lifetime: validity})
	if err != nil {
		return nil, fmt.Errorf("signing a certificate: %w", err)
	}
	if err := ca.CheckIssued(res.Certificate, a.cfg.Chain, a.cfg.Now()); err != nil {
		return nil, err
	}
	if cert.NotAfter.Equal(a.notAfter) {
		a.shortened.Store(new(a.cfg.Now().Round(0)))
	}
	return res.Certificate, nil
}

// Shortens reports whether a has cut a certificate's validity short, because its own chain expires first.
func (a *Authority) Shortens() bool {
	at := a.shortened.Load()
	return at != nil && !at.After(a.cfg.Now()) // A later time is from a clock that was ahead.
}

func earlier(a, b time.Time) time.Time {
	if b.Before(a) {
		return b
	}
	return a
}

// newSerial returns a positive serial number of 16 bytes with 126 random bits.
func newSerial() *big.Int {
	var b [16]byte
	rand.Read(b[:])
	b[0] = b[0]&0x7f | 0x40
	return new(big.Int).SetBytes(b[:])
}
