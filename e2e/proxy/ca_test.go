//go:build e2e

package proxy

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"math/big"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ca"
)

// newKeyFor generates a key and writes it next to the certificate file cert.
func newKeyFor(t *testing.T, cert string) *ecdsa.PrivateKey {
	t.Helper()
	k, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	der, err := x509.MarshalPKCS8PrivateKey(k)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(cert+".key", pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}),
		0o600); err != nil {
		t.Fatal(err)
	}
	return k
}

func certify(
	t *testing.T, path string, template, parent *x509.Certificate, key crypto.PublicKey, by crypto.Signer,
) *x509.Certificate {
	t.Helper()
	der, err := x509.CreateCertificate(rand.Reader, template, parent, key, by)
	if err != nil {
		t.Fatal(err)
	}
	if err := ca.WriteCertificate(path, der); err != nil {
		t.Fatal(err)
	}
	c, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func (w *world) caFile() string { return filepath.Join(w.dir, "ca.pem") }

// registeredCA returns the CA of acme-cells. The first call creates and registers it.
func (w *world) registeredCA() (*x509.Certificate, crypto.Signer) {
	w.t.Helper()
	if w.ca != nil {
		return w.ca, w.caKey
	}
	w.ca, w.caKey = newCA(w.t, w.caFile())
	w.must("org ca register",
		append([]string{"--key", w.caFile() + ".key", "--namespace", "ACME-", "--namespace", "acme-cells.example"},
			w.admins(w.caFile())...)...)
	return w.ca, w.caKey
}

// newCA creates a CA. It writes the certificate to path and the key next to it.
func newCA(t *testing.T, path string) (*x509.Certificate, crypto.Signer) {
	t.Helper()
	key := newKeyFor(t, path)
	template := &x509.Certificate{
		SerialNumber:          big.NewInt(1),
		Subject:               pkix.Name{CommonName: "Acme CA " + filepath.Base(path)},
		IsCA:                  true,
		BasicConstraintsValid: true,
		KeyUsage:              x509.KeyUsageCertSign,
		NotBefore:             time.Now().Add(-time.Hour),
		NotAfter:              time.Now().AddDate(1, 0, 0),
	}
	return certify(t, path, template, template, key.Public(), key), key
}

// newIssuedCert returns the file of a new, unpublished certificate from the registered CA.
func (w *world) newIssuedCert() string {
	w.t.Helper()
	parent, by := w.registeredCA()
	w.serial++
	path := filepath.Join(w.dir, fmt.Sprintf("issued-%d.pem", w.serial))
	template := &x509.Certificate{
		SerialNumber: big.NewInt(int64(w.serial)),
		Subject:      pkix.Name{SerialNumber: fmt.Sprintf("ACME-%d", w.serial)},
		DNSNames:     []string{fmt.Sprintf("acme-%d.acme-cells.example", w.serial)},
		KeyUsage:     x509.KeyUsageDigitalSignature,
		NotBefore:    time.Now().Add(-time.Hour),
		NotAfter:     time.Now().AddDate(0, 1, 0),
	}
	certify(w.t, path, template, parent, newKeyFor(w.t, path).Public(), by)
	return path
}

// submitByCAArgs returns the arguments that submit a certificate from the registered CA.
func (w *world) submitByCAArgs(cert string) []string {
	return []string{"--ca", w.caFile(), "--signer", cert + ".key", cert}
}

// publishIssued publishes a new certificate from the registered CA and returns its file.
func (w *world) publishIssued() string {
	w.t.Helper()
	cert := w.newIssuedCert()
	w.must("cert submit", w.submitByCAArgs(cert)...)
	return cert
}
