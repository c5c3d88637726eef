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
	"time"

	"github.com/quorate-pki/quorate/ca"
)

// keyed makes a key, and its file beside a certificate's.
func (w *world) keyed(cert string) *ecdsa.PrivateKey {
	w.t.Helper()
	k, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		w.t.Fatal(err)
	}
	der, err := x509.MarshalPKCS8PrivateKey(k)
	if err != nil {
		w.t.Fatal(err)
	}
	if err := os.WriteFile(cert+".key", pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), 0o600); err != nil {
		w.t.Fatal(err)
	}
	return k
}

func (w *world) certify(path string, template, parent *x509.Certificate, key crypto.PublicKey, by crypto.Signer) *x509.Certificate {
	w.t.Helper()
	der, err := x509.CreateCertificate(rand.Reader, template, parent, key, by)
	if err != nil {
		w.t.Fatal(err)
	}
	if err := ca.WriteCertificate(path, der); err != nil {
		w.t.Fatal(err)
	}
	c, err := x509.ParseCertificate(der)
	if err != nil {
		w.t.Fatal(err)
	}
	return c
}

func (w *world) caFile() string { return filepath.Join(w.dir, "ca.pem") }

// registered is the CA of acme-cells, which is made and registered when it is first asked for.
func (w *world) registered() (*x509.Certificate, crypto.Signer) {
	w.t.Helper()
	if w.ca != nil {
		return w.ca, w.caKey
	}
	w.ca, w.caKey = w.authority(w.caFile())
	w.must("ca register", append([]string{"--key", w.caFile() + ".key", "--namespace", "ACME-", "--namespace", "acme-cells.example"}, w.admins(w.caFile())...)...)
	return w.ca, w.caKey
}

// authority makes a CA, with its key in the file beside.
func (w *world) authority(path string) (*x509.Certificate, crypto.Signer) {
	w.t.Helper()
	key := w.keyed(path)
	template := &x509.Certificate{SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "Acme CA " + filepath.Base(path)}, IsCA: true, BasicConstraintsValid: true,
		KeyUsage: x509.KeyUsageCertSign, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().AddDate(1, 0, 0)}
	return w.certify(path, template, template, key.Public(), key), key
}

// issued makes a certificate that the CA issued and nobody has seen.
func (w *world) issued() string {
	w.t.Helper()
	parent, by := w.registered()
	w.serial++
	path := filepath.Join(w.dir, fmt.Sprintf("issued-%d.pem", w.serial))
	template := &x509.Certificate{SerialNumber: big.NewInt(int64(w.serial)), Subject: pkix.Name{SerialNumber: fmt.Sprintf("ACME-%d", w.serial)},
		DNSNames: []string{fmt.Sprintf("acme-%d.acme-cells.example", w.serial)}, KeyUsage: x509.KeyUsageDigitalSignature,
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().AddDate(0, 1, 0)}
	w.certify(path, template, parent, w.keyed(path).Public(), by)
	return path
}

// byCA are the arguments by which a certificate of the CA's is published.
func (w *world) byCA(cert string) []string {
	return []string{"--ca", w.caFile(), "--signer", cert + ".key", cert}
}

// vouched publishes a certificate of the CA's.
func (w *world) vouched() string {
	w.t.Helper()
	cert := w.issued()
	w.must("submit", w.byCA(cert)...)
	return cert
}
