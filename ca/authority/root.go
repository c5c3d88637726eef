package authority

import (
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"errors"
	"fmt"
	"math/big"
	"slices"
	"strings"
	"time"

	"go.step.sm/crypto/x509util"

	"github.com/quorate-pki/quorate/ca"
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
	// BaseURL is the plain HTTP URL of the service that serves the root's CRL. The certificates that the root signs
	// name that CRL, unless BaseURL is empty.
	BaseURL string
}

// SignRequest certifies the subject and the key of a request from NewCSR as an issuing CA.
func (r Root) SignRequest(
	csr *x509.CertificateRequest, now time.Time, validity time.Duration,
) (*x509.Certificate, error) {
	if err := csr.CheckSignature(); err != nil {
		return nil, fmt.Errorf("checking the request: %w", err)
	}
	return r.certify(&x509.Certificate{
		RawSubject:     csr.RawSubject,
		PublicKey:      csr.PublicKey,
		KeyUsage:       issuingUsage,
		MaxPathLenZero: true,
	},
		now, validity)
}

// A Successor is a new root with all that the service needs to use it.
type Successor struct {
	Root, NewWithOld, OldWithNew *x509.Certificate
	CRL                          *x509.RevocationList
}

// Replace creates a root for a new key, with r's organisation and country and another common name.
func (r Root) Replace(key crypto.Signer, name string, now time.Time, validity time.Duration) (s Successor, err error) {
	old := r.Certificate.Subject
	if name == old.CommonName || len(old.Organization) == 0 {
		return s, fmt.Errorf("the new root needs another common name than %q, and that root needs an organisation", old)
	}
	s.Root, err = NewRoot(CAConfig{
		Key:          key,
		CommonName:   name,
		Organization: old.Organization[0],
		Country:      strings.Join(old.Country, ""),
		Now:          now,
		Validity:     validity,
	})
	if err != nil {
		return s, err
	}
	next := Root{s.Root, key, r.BaseURL}
	if s.NewWithOld, err = r.crossCertify(s.Root, now); err != nil {
		return s, err
	}
	if s.OldWithNew, err = next.crossCertify(r.Certificate, now); err != nil {
		return s, err
	}
	s.CRL, err = next.SignCRL(nil, nil, 0, now, RootCRLValidity)
	return s, err
}

// crossCertify certifies the name and the key of another root until the first of the two expires, so that clients that
// trust only r accept the other's certificates (RFC 9810 section 4.4).
func (r Root) crossCertify(other *x509.Certificate, now time.Time) (*x509.Certificate, error) {
	return r.certify(&x509.Certificate{
		RawSubject:   other.RawSubject,
		PublicKey:    other.PublicKey,
		SubjectKeyId: other.SubjectKeyId,
		KeyUsage:     other.KeyUsage,
		MaxPathLen:   -1,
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
	template.SerialNumber, template.IsCA, template.BasicConstraintsValid = newSerial(), true, true
	template.NotBefore, template.NotAfter = now.Add(-backdate), now.Add(validity)
	parent := template
	if r.Certificate != nil {
		parent = r.Certificate
	}
	if r.BaseURL != "" {
		template.CRLDistributionPoints = []string{r.BaseURL + ca.CRLPath(parent) + ".crl"}
	}
	template.NotAfter, template.AuthorityKeyId = earlier(template.NotAfter, parent.NotAfter), parent.SubjectKeyId
	if cert, err = x509util.CreateCertificate(template, parent, template.PublicKey, r.Key); err != nil {
		return nil, fmt.Errorf("creating a CA certificate: %w", err)
	}
	if r.Certificate != nil {
		err = ca.CheckIssued(cert, []*x509.Certificate{parent}, now)
	}
	return cert, err
}

// SignCRL returns the root's next CRL. It has the entries of previous, which is nil for the first one, and lists the
// certificates in revoke with a CRLReason of RFC 5280 section 5.3.1.
func (r Root) SignCRL(previous *x509.RevocationList, revoke []*x509.Certificate, crlReason int, now time.Time,
	validity time.Duration) (*x509.RevocationList, error) {
	// The number follows the clock, so that it also grows if the previous CRL comes from a backup.
	list := &x509.RevocationList{
		Number:     big.NewInt(now.Unix()),
		ThisUpdate: now.Add(-backdate),
		NextUpdate: now.Add(validity),
	}
	if previous != nil {
		if previous.CheckSignatureFrom(r.Certificate) != nil {
			return nil, reason.New(reason.RootCRLInvalid, "%q did not sign the previous CRL", r.Certificate.Subject)
		}
		if previous.Number != nil && previous.Number.Cmp(list.Number) >= 0 {
			list.Number.Add(previous.Number, big.NewInt(1))
		}
		list.RevokedCertificateEntries = slices.Clone(previous.RevokedCertificateEntries)
	}
	for _, cert := range revoke {
		if cert.Equal(r.Certificate) || cert.CheckSignatureFrom(r.Certificate) != nil {
			return nil, reason.New(reason.RootCRLInvalid, "%q did not issue %q", r.Certificate.Subject, cert.Subject)
		}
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
	if err == nil {
		list, err = x509.ParseRevocationList(der)
	}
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
