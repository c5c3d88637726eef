package installation_test

import (
	"crypto"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"os"
	"path/filepath"
	"testing"
	"time"

	"go.step.sm/crypto/pemutil"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/programs/installation"
)

// existingChain returns an issuing CA for a key, and its root. They have no organisation, and step-ca's path lengths.
func existingChain(key crypto.Signer, usage x509.KeyUsage) []*x509.Certificate {
	template := func(name string, pathLen int) *x509.Certificate {
		return &x509.Certificate{
			Subject:   pkix.Name{CommonName: name},
			NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().AddDate(1, 0, 0),
			IsCA: true, BasicConstraintsValid: true, MaxPathLen: pathLen, MaxPathLenZero: pathLen == 0, KeyUsage: usage,
		}
	}
	rootKey := testkit.Must(ca.GenerateKey(profile.P256, rand.Reader))
	sign := func(cert, parent *x509.Certificate, key crypto.Signer) *x509.Certificate {
		der := testkit.Must(x509.CreateCertificate(rand.Reader, cert, parent, key.Public(), rootKey))
		return testkit.Must(x509.ParseCertificate(der))
	}
	root := sign(template("Root", 1), template("Root", 1), rootKey)
	return []*x509.Certificate{sign(template("Intermediate", 0), root, key), root}
}

// TestExistingCA runs a folder whose CA comes from an encrypted key file. That file and its passphrase are then gone.
func TestExistingCA(t *testing.T) {
	for name, c := range map[string]struct {
		key   crypto.Signer
		usage x509.KeyUsage
	}{
		"step-ca": {
			testkit.Must(ca.GenerateKey(profile.P256, rand.Reader)), x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
		},
		"RSA 2048 without keyUsage": {testkit.Must(rsa.GenerateKey(rand.Reader, 2048)), 0},
	} {
		t.Run(name, func(t *testing.T) {
			cfg := corp(t)
			cfg.Chain, cfg.CAKey = existingChain(c.key, c.usage), filepath.Join(t.TempDir(), "ca.key")
			block := testkit.Must(pemutil.Serialize(c.key, pemutil.WithPassword([]byte("s3cret"))))
			testkit.Check(t, os.WriteFile(cfg.CAKey, pem.EncodeToMemory(block), 0o600))
			t.Setenv("QUORATE_KEY_PASSPHRASE", "s3cret")
			created := testkit.Must(installation.Create(t.Context(), cfg))
			t.Setenv("QUORATE_KEY_PASSPHRASE", "")
			testkit.Check(t, os.Remove(cfg.CAKey))
			got := namesIn(filepath.Join(created.Dir, installation.OfflineDir))
			if got != "admin.json admin.key admin.pub governance.key governance.pub" {
				t.Errorf("offline/ has %s", got)
			}
			running, _ := start(t, created.Dir)
			expectPage(t, running.Service.HTTP.URL+ca.CRLPath(cfg.Chain[0])+"/0.crl", "Intermediate")
		})
	}
}
