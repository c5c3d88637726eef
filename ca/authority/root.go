package authority

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"errors"
	"fmt"
	"math/big"
	"slices"
	"strings"
	"time"

	"go.step.sm/crypto/x509util"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/reason"
)

// The default lifetimes of what a root signs.
const (
	RootValidity    = 20 * year
	IssuerValidity  = 10 * year
	RootCRLValidity = year
)

// A Root is an offline root with its key.
type Root struct {
	Certificate *x509.Certificate
	Key         crypto.Signer
	// BaseURL is the plain HTTP URL of the service that serves the root's certificate and CRL. The certificates that
	// the root signs name both, unless BaseURL is empty.
	BaseURL string
}

// standIn returns a root that has r's certificate with a new key. It can sign what r can, but no client accepts that.
func (r Root) standIn() (Root, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return r, err
	}
	cert := *r.Certificate
	cert.PublicKey = key.Public()
	return Root{&cert, key, r.BaseURL}, nil
}

// SignRequest certifies the subject and the key of a request from NewCSR or NewRenewalCSR as an issuing CA. Of the
// requested extensions, it takes the key identifier and those that restrict the CA.
func (r Root) SignRequest(
	csr *x509.CertificateRequest, now time.Time, validity time.Duration,
) (*x509.Certificate, error) {
	if err := csr.CheckSignature(); err != nil {
		return nil, fmt.Errorf("checking the request: %w", err)
	}
	template := &x509.Certificate{
		RawSubject:      csr.RawSubject,
		PublicKey:       csr.PublicKey,
		KeyUsage:        caUsage,
		MaxPathLenZero:  true,
		ExtraExtensions: restrictions(csr.Extensions),
	}
	for _, e := range csr.Extensions {
		if e.Id.Equal(oidSubjectKeyID) {
			if _, err := asn1.Unmarshal(e.Value, &template.SubjectKeyId); err != nil {
				return nil, fmt.Errorf("reading the request's key identifier: %w", err)
			}
		}
	}
	return r.certify(template, now, validity)
}

// TryRequest refuses what SignRequest would refuse if parents[0] signed, and needs no CA's key. It returns a chain for
// further checks, which has the would-be certificate and then the parents. No client accepts that chain.
func TryRequest(csr *x509.CertificateRequest, parents []*x509.Certificate, now time.Time) ([]*x509.Certificate, error) {
	signer, err := Root{Certificate: parents[0]}.standIn()
	if err != nil {
		return nil, err
	}
	cert, err := signer.SignRequest(csr, now, IssuerValidity)
	if err != nil {
		return nil, err
	}
	return append([]*x509.Certificate{cert, signer.Certificate}, parents[1:]...), nil
}

// A Successor is a new root with all that the service needs to use it.
type Successor struct {
	// OldWithNew is nil if the old root's subject is outside its own name constraints, which the new root keeps.
	Root, NewWithOld, OldWithNew *x509.Certificate
	CRL                          *x509.RevocationList
}

// Successor creates a root for a new key, without cross-certificates. The new root has r's restrictions, and r's
// subject with another common name. It does not use r's key.
func (r Root) Successor(
	key crypto.Signer, name string, now time.Time, validity time.Duration,
) (s Successor, err error) {
	if strings.EqualFold(name, r.Certificate.Subject.CommonName) {
		return s, fmt.Errorf("the new root needs another common name than %q", name)
	}
	if err := checkAttribute("common name", name); err != nil {
		return s, err
	}
	s.Root, err = Root{Key: key}.certify(&x509.Certificate{
		RawSubject:      ca.PermittedSubject(renamed(r.Certificate.RawSubject, name), name, r.Certificate),
		PublicKey:       key.Public(),
		KeyUsage:        caUsage,
		MaxPathLen:      -1,
		ExtraExtensions: restrictions(r.Certificate.Extensions),
	}, now, validity)
	if err != nil {
		return s, err
	}
	s.CRL, err = Root{Certificate: s.Root, Key: key}.SignCRL(nil, nil, 0, now, RootCRLValidity)
	return s, err
}

// renamed returns a name in DER with another common name, which comes last. The other attributes keep their encoding.
func renamed(name []byte, commonName string) []byte {
	var rdns []asn1.RawValue
	_, _ = asn1.Unmarshal(name, &rdns) // crypto/x509 has parsed it.
	last := pkix.Name{CommonName: commonName}.ToRDNSequence()[0]
	rdns = slices.DeleteFunc(rdns, func(raw asn1.RawValue) bool {
		var rdn pkix.RelativeDistinguishedNameSET
		_, err := asn1.Unmarshal(raw.FullBytes, &rdn)
		return err == nil && len(rdn) == 1 && rdn[0].Type.Equal(last[0].Type)
	})
	der, _ := asn1.Marshal(last) // A string always encodes.
	der, _ = asn1.Marshal(append(rdns, asn1.RawValue{FullBytes: der}))
	return der
}

// Replace is like Successor, and also has the two roots certify each other.
func (r Root) Replace(key crypto.Signer, name string, now time.Time, validity time.Duration) (s Successor, err error) {
	if s, err = r.Successor(key, name, now, validity); err != nil {
		return s, err
	}
	if s.NewWithOld, err = r.crossCertify(s.Root, now); err != nil {
		return s, err
	}
	s.OldWithNew, err = Root{s.Root, key, r.BaseURL}.crossCertify(r.Certificate, now)
	if code, _ := reason.CodeOf(err); code == reason.ChainInvalid {
		s.OldWithNew = nil
		return s, nil
	}
	return s, err
}

// TryReplace refuses what Replace would refuse, and needs no key. If r cannot certify a successor, the error is a
// *reason.Error.
func (r Root) TryReplace(name string, now time.Time, validity time.Duration) error {
	old, err := r.standIn()
	if err != nil {
		return err
	}
	next, err := r.standIn()
	if err != nil {
		return err
	}
	_, err = old.Replace(next.Key, name, now, validity)
	return err
}

// crossCertify certifies the name and the key of another root until the first of the two expires, so that clients that
// trust only r accept the other's certificates (RFC 9810 section 4.4).
func (r Root) crossCertify(other *x509.Certificate, now time.Time) (*x509.Certificate, error) {
	return r.certify(&x509.Certificate{
		RawSubject:      other.RawSubject,
		PublicKey:       other.PublicKey,
		SubjectKeyId:    other.SubjectKeyId,
		KeyUsage:        other.KeyUsage,
		MaxPathLen:      -1,
		ExtraExtensions: restrictions(other.Extensions),
	}, now, other.NotAfter.Sub(now))
}

// certify completes and signs a CA certificate. It is self-signed if r has no certificate.
func (r Root) certify(
	template *x509.Certificate, now time.Time, validity time.Duration,
) (cert *x509.Certificate, err error) {
	if now.IsZero() || validity <= 0 {
		return nil, errors.New("a CA certificate needs the current time and a positive validity")
	}
	if template.SubjectKeyId == nil {
		if template.SubjectKeyId, err = x509util.GenerateSubjectKeyID(template.PublicKey); err != nil {
			return nil, fmt.Errorf("creating a CA certificate: %w", err)
		}
	}
	template.SerialNumber = newSerial()
	template.IsCA = true
	template.BasicConstraintsValid = true
	template.NotBefore = now.Add(-backdate)
	template.NotAfter = now.Add(validity)
	template.Policies = []x509.OID{policyOID(anyPolicy)}
	parent := template
	if r.Certificate != nil {
		parent = r.Certificate
		if err := r.checkSigns(template, now); err != nil {
			return nil, err
		}
	}
	if r.BaseURL != "" {
		template.IssuingCertificateURL = []string{r.BaseURL + CertificatePath(parent)}
		if r.checkSignsCRLs() == nil {
			template.CRLDistributionPoints = []string{r.BaseURL + ca.CRLPath(parent) + ".crl"}
		}
	}
	template.NotAfter = earlier(template.NotAfter, parent.NotAfter)
	template.AuthorityKeyId = parent.SubjectKeyId
	if cert, err = x509util.CreateCertificate(template, parent, template.PublicKey, r.Key); err != nil {
		return nil, fmt.Errorf("creating a CA certificate: %w", err)
	}
	if _, err := profile.ParseAuthority(cert.Raw); err != nil {
		return nil, reason.New(reason.CANotUsable, "the ledger would refuse %q: %v", cert.Subject, err)
	}
	if r.Certificate != nil {
		err = ca.CheckIssued(cert, []*x509.Certificate{parent}, now)
	}
	return cert, err
}

// CertificatePath returns the path at which a service serves the certificate of an issuing CA or a root, in DER.
func CertificatePath(cert *x509.Certificate) string { return "/ca/" + ca.ID(cert) + ".der" }

// checkSigns reports whether the root may sign the certificate of a CA now.
func (r Root) checkSigns(template *x509.Certificate, now time.Time) error {
	root := r.Certificate
	switch {
	case !root.IsCA || root.KeyUsage != 0 && root.KeyUsage&x509.KeyUsageCertSign == 0:
		return reason.New(reason.CANotUsable, "%q is not a CA that may sign certificates", root.Subject)
	case !now.Before(root.NotAfter):
		return reason.New(reason.CANotUsable, "%q expired at %s", root.Subject, root.NotAfter.Format(time.RFC3339))
	case now.Before(root.NotBefore):
		return reason.New(reason.CANotUsable, "%q is not valid before %s",
			root.Subject, root.NotBefore.Format(time.RFC3339))
	case template.MaxPathLenZero:
		return CheckPathLength(root, 1)
	}
	return CheckPathLength(root, 2) // The other root has an issuing CA below it.
}

func (r Root) checkSignsCRLs() error {
	if r.Certificate.KeyUsage&x509.KeyUsageCRLSign == 0 || len(r.Certificate.SubjectKeyId) == 0 {
		return reason.New(reason.CANotUsable,
			"%q needs the key usage cRLSign and a subject key identifier to sign a CRL", r.Certificate.Subject)
	}
	return nil
}

// CheckCRL refuses what SignCRL would refuse, and needs no key.
func (r Root) CheckCRL(previous *x509.RevocationList, revoke []*x509.Certificate) error {
	if previous != nil && previous.CheckSignatureFrom(r.Certificate) != nil {
		return reason.New(reason.RootCRLInvalid, "%q did not sign the previous CRL", r.Certificate.Subject)
	}
	for _, cert := range revoke {
		if cert.Equal(r.Certificate) || cert.CheckSignatureFrom(r.Certificate) != nil {
			return reason.New(reason.RootCRLInvalid, "%q did not issue %q", r.Certificate.Subject, cert.Subject)
		}
	}
	return r.checkSignsCRLs()
}

// SignCRL returns the root's next CRL. It has the entries of previous, which is nil for the first one, and lists the
// certificates in revoke with a CRLReason of RFC 5280 section 5.3.1.
func (r Root) SignCRL(previous *x509.RevocationList, revoke []*x509.Certificate, crlReason int, now time.Time,
	validity time.Duration) (*x509.RevocationList, error) {
	if err := r.CheckCRL(previous, revoke); err != nil {
		return nil, err
	}
	// The number follows the clock, so that it also grows if the previous CRL comes from a backup.
	list := &x509.RevocationList{
		Number:     big.NewInt(now.Unix()),
		ThisUpdate: now.Add(-backdate),
		NextUpdate: now.Add(validity),
	}
	if previous != nil {
		if previous.Number != nil && previous.Number.Cmp(list.Number) >= 0 {
			list.Number.Add(previous.Number, big.NewInt(1))
		}
		list.RevokedCertificateEntries = slices.Clone(previous.RevokedCertificateEntries)
	}
	for i, entry := range list.RevokedCertificateEntries {
		// A clock was ahead. Some clients would accept the certificate until that date.
		if entry.RevocationTime.After(now) {
			list.RevokedCertificateEntries[i].RevocationTime = list.ThisUpdate
		}
	}
	for _, cert := range revoke {
		if !Lists(list, cert.SerialNumber) {
			list.RevokedCertificateEntries = append(list.RevokedCertificateEntries,
				x509.RevocationListEntry{
					SerialNumber:   cert.SerialNumber,
					RevocationTime: list.ThisUpdate,
					ReasonCode:     crlReason,
				})
		}
	}
	der, err := x509.CreateRevocationList(rand.Reader, list, r.Certificate, r.Key)
	if err != nil {
		return nil, fmt.Errorf("signing the root's CRL: %w", err)
	}
	list, err = x509.ParseRevocationList(der)
	if err != nil {
		return nil, fmt.Errorf("signing the root's CRL: %w", err)
	}
	if list.CheckSignatureFrom(r.Certificate) != nil {
		return nil, reason.New(reason.CANotUsable, "the key does not belong to %q", r.Certificate.Subject)
	}
	return list, nil
}

// Lists reports whether a CRL, which may be nil, has a serial number.
func Lists(list *x509.RevocationList, serial *big.Int) bool {
	return list != nil && slices.ContainsFunc(list.RevokedCertificateEntries,
		func(e x509.RevocationListEntry) bool { return e.SerialNumber.Cmp(serial) == 0 })
}
