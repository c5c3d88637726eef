package enrolltest

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/pem"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ca/authority"
	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// NewKey returns a new P-256 key.
func NewKey(t testing.TB) crypto.Signer {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	return key
}

// TLSCertificate returns a server certificate for localhost and the loopback addresses that chains to Root. Signed
// does not count it.
func (i *Issuer) TLSCertificate() tls.Certificate {
	key, template := NewKey(i.t), baseTemplate(pkix.Name{CommonName: "localhost"}, time.Now())
	template.DNSNames, template.IPAddresses = []string{"localhost"}, []net.IP{net.IPv4(127, 0, 0, 1), net.IPv6loopback}
	cert := mustSign(i.t, template, i.CA, key.Public(), i.Key)
	return tls.Certificate{Certificate: [][]byte{cert.Raw, i.CA.Raw}, PrivateKey: key, Leaf: cert}
}

// CMPSigner returns the chain of a key that may sign CMP responses. Signed does not count it.
func (i *Issuer) CMPSigner(key crypto.PublicKey) []*x509.Certificate {
	template := baseTemplate(pkix.Name{CommonName: authority.CMPSignerName}, time.Now())
	template.UnknownExtKeyUsage = []asn1.ObjectIdentifier{authority.OIDCMCRA}
	return []*x509.Certificate{mustSign(i.t, template, i.CA, key, i.Key), i.CA}
}

// CertificateFile writes certificates to a temporary PEM file and returns its path.
func CertificateFile(t testing.TB, certs ...*x509.Certificate) string {
	var data []byte
	for _, cert := range certs {
		data = append(data, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert.Raw})...)
	}
	return writeFile(t, "cert.pem", data)
}

// KeyFile writes a private key to a temporary PEM file and returns its path.
func KeyFile(t testing.TB, key crypto.Signer) string {
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	return writeFile(t, "key.pem", pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}))
}

func writeFile(t testing.TB, name string, data []byte) string {
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, data, 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func baseTemplate(subject pkix.Name, now time.Time) *x509.Certificate {
	return &x509.Certificate{
		Subject: subject, NotBefore: now.Add(-time.Minute), NotAfter: now.Add(24 * time.Hour),
		KeyUsage: x509.KeyUsageDigitalSignature, BasicConstraintsValid: true,
	}
}

func caTemplate(name string) *x509.Certificate {
	template := baseTemplate(pkix.Name{CommonName: name}, time.Now())
	template.IsCA = true
	template.KeyUsage = x509.KeyUsageCertSign | x509.KeyUsageCRLSign
	return template
}

// leafTemplate authorises a request and returns the certificate to sign.
func leafTemplate(req enroll.Request, now time.Time) (*x509.Certificate, error) {
	if !acceptable(req.PublicKey) {
		return nil, reason.New(reason.KeyNotAccepted, "the key's type or size is not accepted")
	}
	template := baseTemplate(pkix.Name{Organization: []string{"op-one"}}, now)
	template.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}
	switch client := req.Client; {
	case client == nil, client.Credential != "":
		if len(req.Names.DNS) == 0 && req.CommonName != "" {
			req.Names.DNS = []string{req.CommonName}
		}
		if err := checkNames(req.Template, req.Names); err != nil {
			return nil, err
		}
		template.DNSNames = req.Names.DNS
		if id := req.Names.NFInstanceID; id != "" {
			template.URIs = []*url.URL{{Scheme: "urn", Opaque: "uuid:" + id}}
		}
	case client.Device != nil:
		template.DNSNames = []string{client.Device.DNSName}
	default:
		template.DNSNames, template.URIs = client.Certificate.DNSNames, client.Certificate.URIs
	}
	if len(template.DNSNames) > 0 {
		template.Subject.CommonName = template.DNSNames[0]
	}
	return template, nil
}

func acceptable(key crypto.PublicKey) bool {
	switch key := key.(type) {
	case *ecdsa.PublicKey:
		return key.Params().BitSize >= 256
	case *rsa.PublicKey:
		return key.N.BitLen() >= 2048
	case ed25519.PublicKey:
		return true
	}
	return false
}

// sign signs a certificate with a random serial number. A nil parent makes it self-signed.
func sign(template, parent *x509.Certificate, pub crypto.PublicKey, key crypto.Signer) (*x509.Certificate, error) {
	if parent == nil {
		parent = template
	}
	id := keyID(pub)
	template.SubjectKeyId = id[:20]
	der, err := x509.CreateCertificate(rand.Reader, template, parent, pub, key)
	if err != nil {
		return nil, err
	}
	return x509.ParseCertificate(der)
}

func mustSign(
	t testing.TB, template, parent *x509.Certificate, pub crypto.PublicKey, key crypto.Signer,
) *x509.Certificate {
	cert, err := sign(template, parent, pub, key)
	if err != nil {
		t.Fatal(err)
	}
	return cert
}

// keyID returns the SHA-256 of a key's SubjectPublicKeyInfo, or zero for a key of an unknown type.
func keyID(key crypto.PublicKey) ledger.Hash {
	der, err := x509.MarshalPKIXPublicKey(key)
	if err != nil {
		return ledger.Hash{}
	}
	return sha256.Sum256(der)
}
