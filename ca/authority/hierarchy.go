package authority

import (
	"bytes"
	"crypto"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/reason"
)

// caUsage is the key usage of a new CA. Delegated keys sign all that is neither a certificate nor a CRL.
const caUsage = x509.KeyUsageCertSign | x509.KeyUsageCRLSign

// The extensions of a CA certificate (RFC 5280 section 4.2.1).
var (
	oidSubjectKeyID     = asn1.ObjectIdentifier{2, 5, 29, 14}
	oidKeyUsage         = asn1.ObjectIdentifier{2, 5, 29, 15}
	oidBasicConstraints = asn1.ObjectIdentifier{2, 5, 29, 19}
	oidNameConstraints  = asn1.ObjectIdentifier{2, 5, 29, 30}
	oidPolicies         = asn1.ObjectIdentifier{2, 5, 29, 32}
	oidExtKeyUsage      = asn1.ObjectIdentifier{2, 5, 29, 37}
)

// restrictions returns the extensions that limit what a CA may sign. The CA's successor keeps them.
func restrictions(extensions []pkix.Extension) []pkix.Extension {
	return slices.DeleteFunc(slices.Clone(extensions), func(e pkix.Extension) bool {
		return !e.Id.Equal(oidNameConstraints) && !e.Id.Equal(oidExtKeyUsage)
	})
}

// CAConfig describes a CA certificate to create or to request.
type CAConfig struct {
	Key          crypto.Signer // the new CA's key: P-256, P-384, Ed25519, or RSA of at least 3072 bits
	CommonName   string        // 1 to 64 characters
	Organization string        // 1 to 64 characters
	Country      string        // two capital letters; optional
	Now          time.Time     // the certificate is valid from five minutes earlier; not used by NewCSR
	Validity     time.Duration // counted from Now; not used by NewCSR
	BaseURL      string        // see Root.BaseURL; only for NewIssuingCA
}

func (cfg *CAConfig) subject() (pkix.Name, error) {
	name := pkix.Name{CommonName: cfg.CommonName, Organization: []string{cfg.Organization}}
	if cfg.Country != "" {
		name.Country = []string{cfg.Country}
	}
	return name, errors.Join(checkSubject(cfg.Organization, cfg.Country), checkAttribute("common name", cfg.CommonName))
}

// NewRoot creates a self-signed root. It sets no path length, so that it can later cross-certify its successor.
func NewRoot(cfg CAConfig) (*x509.Certificate, error) {
	return newCA(cfg, &x509.Certificate{KeyUsage: caUsage, MaxPathLen: -1}, Root{Key: cfg.Key})
}

// NewIssuingCA creates a CA that may sign only end-entity certificates. It does not outlive its parent.
func NewIssuingCA(cfg CAConfig, parent *x509.Certificate, parentKey crypto.Signer) (*x509.Certificate, error) {
	return newCA(cfg, &x509.Certificate{KeyUsage: caUsage, MaxPathLenZero: true}, Root{parent, parentKey, cfg.BaseURL})
}

func newCA(cfg CAConfig, template *x509.Certificate, signer Root) (_ *x509.Certificate, err error) {
	if template.Subject, err = cfg.subject(); err != nil {
		return nil, err
	}
	template.PublicKey = cfg.Key.Public()
	return signer.certify(template, cfg.Now, cfg.Validity)
}

// NewCSR returns the DER of a PKCS#10 request for an issuing CA, for an existing CA to sign. It requests the extensions
// that NewIssuingCA sets. Check the answer with CheckChain.
func NewCSR(cfg CAConfig) ([]byte, error) {
	subject, err := cfg.subject()
	if err != nil {
		return nil, err
	}
	return newCSR(&x509.CertificateRequest{Subject: subject}, cfg.Key)
}

// NewRenewalCSR is like NewCSR for another certificate of an issuing CA, with the same key. It requests the same
// subject and key identifier, so that the CA's certificates and CRLs verify under both. It also requests the same name
// constraints and extended key usages.
func NewRenewalCSR(cert *x509.Certificate, key crypto.Signer) ([]byte, error) {
	if err := checkKeyOf(cert, key.Public()); err != nil {
		return nil, err
	}
	if bytes.Equal(cert.RawSubject, cert.RawIssuer) {
		return nil, reason.New(reason.CANotUsable, "%q is a root, which cannot be renewed; request a new issuing CA",
			cert.Subject)
	}
	id, _ := asn1.Marshal(cert.SubjectKeyId) // Bytes always encode.
	return newCSR(&x509.CertificateRequest{
		RawSubject:      cert.RawSubject,
		ExtraExtensions: append(restrictions(cert.Extensions), pkix.Extension{Id: oidSubjectKeyID, Value: id}),
	}, key)
}

func newCSR(template *x509.CertificateRequest, key crypto.Signer) ([]byte, error) {
	pathLenZero := []byte{0x30, 6, 1, 1, 0xff, 2, 1, 0}
	template.ExtraExtensions = append(template.ExtraExtensions,
		pkix.Extension{Id: oidBasicConstraints, Critical: true, Value: pathLenZero},
		pkix.Extension{Id: oidPolicies, Value: []byte{0x30, 8, 0x30, 6, 6, 4, 0x55, 0x1d, 0x20, 0}}, // anyPolicy
		pkix.Extension{Id: oidKeyUsage, Critical: true, Value: []byte{3, 2, 1, 0x06}})               // caUsage
	der, err := x509.CreateCertificateRequest(rand.Reader, template, key)
	if err != nil {
		return nil, fmt.Errorf("creating the request for a CA: %w", err)
	}
	return der, nil
}

// checkKeyOf reports whether a key belongs to a CA.
func checkKeyOf(cert *x509.Certificate, key crypto.PublicKey) error {
	if spki, err := ca.SPKI(key); err != nil || !bytes.Equal(spki, cert.RawSubjectPublicKeyInfo) {
		return reason.New(reason.CANotUsable, "the key does not belong to %q, the first certificate of the chain",
			cert.Subject)
	}
	return nil
}

// CheckChain reports whether a chain can serve as the issuing CA for a key. The chain has the issuing CA first and the
// root last. Each certificate must be valid now and signed by the next, none may have an ML-DSA key, and the ledger
// must be able to register the first. The error has the code reason.CANotUsable.
func CheckChain(chain []*x509.Certificate, key crypto.PublicKey, now time.Time) error {
	if len(chain) == 0 {
		return reason.New(reason.CANotUsable, "the chain has no certificate")
	}
	issuing := chain[0]
	if err := checkKeyOf(issuing, key); err != nil {
		return err
	}
	if _, err := profile.ParseAuthority(issuing.Raw); err != nil {
		return reason.New(reason.CANotUsable, "the ledger would refuse %q: %v", issuing.Subject, err)
	}
	if issuing.KeyUsage != 0 && issuing.KeyUsage&x509.KeyUsageCRLSign == 0 { // Without keyUsage, all are allowed.
		return reason.New(reason.CANotUsable, "%q lacks the key usage cRLSign, so it cannot revoke certificates",
			issuing.Subject)
	}
	if len(issuing.SubjectKeyId) == 0 {
		return reason.New(reason.CANotUsable, "%q lacks a subject key identifier", issuing.Subject)
	}
	for i, cert := range chain {
		if now.Before(cert.NotBefore) || now.After(cert.NotAfter) {
			return reason.New(reason.CANotUsable, "%q is valid only from %s to %s", cert.Subject,
				cert.NotBefore.Format(time.RFC3339), cert.NotAfter.Format(time.RFC3339))
		}
		if cert.PublicKeyAlgorithm == x509.MLDSA {
			return reason.New(reason.CANotUsable, "%q has an ML-DSA key, which most clients cannot verify; use a CA with an ECDSA, RSA or Ed25519 key", cert.Subject)
		}
		if err := CheckPathLength(cert, i); err != nil {
			return err
		}
		parent := chain[min(i+1, len(chain)-1)]
		if !bytes.Equal(cert.RawIssuer, parent.RawSubject) {
			return reason.New(reason.CANotUsable, "%q must be followed by its issuer %q", cert.Subject, cert.Issuer)
		}
		if cert == parent {
			break // relying parties do not check a root's own signature, which may use a retired algorithm
		}
		if err := cert.CheckSignatureFrom(parent); err != nil {
			return reason.New(reason.CANotUsable, "%q is not signed by %q: %v", cert.Subject, parent.Subject, err)
		}
	}
	return nil
}

// CheckPathLength reports whether a CA allows a path with a number of further CAs below it. The error has the code
// reason.CANotUsable.
func CheckPathLength(cert *x509.Certificate, below int) error {
	if (cert.MaxPathLen > 0 || cert.MaxPathLenZero) && cert.MaxPathLen < below {
		return reason.New(reason.CANotUsable, "%q has pathlen:%d, and the CAs below it need pathlen:%d",
			cert.Subject, cert.MaxPathLen, below)
	}
	return nil
}

// signatureAlgorithm returns the algorithm for a CA's key, or 0 where the default is right. For RSA, softcas would copy
// the algorithm that signed the CA certificate, and the ledger accepts only some.
func signatureAlgorithm(key crypto.Signer) x509.SignatureAlgorithm {
	if _, ok := key.Public().(*rsa.PublicKey); ok {
		return x509.SHA256WithRSA
	}
	return x509.UnknownSignatureAlgorithm
}

// LastValid returns t, or the first expiry in a chain if that is earlier.
func LastValid(chain []*x509.Certificate, t time.Time) time.Time {
	for _, cert := range chain {
		t = earlier(t, cert.NotAfter)
	}
	return t
}

// FirstValid returns t, or the latest start of a certificate in a chain if that is later.
func FirstValid(chain []*x509.Certificate, t time.Time) time.Time {
	for _, cert := range chain {
		if cert.NotBefore.After(t) {
			t = cert.NotBefore
		}
	}
	return t
}

// NearestValid returns the time closest to t at which a whole chain is valid, if there is such a time.
func NearestValid(chain []*x509.Certificate, t time.Time) time.Time {
	return LastValid(chain, FirstValid(chain, t))
}
