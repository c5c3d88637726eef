//go:build e2e

package cmp

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/enroll/enrolltest"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
)

// openssl runs "openssl cmp" with a certificate and its key, and returns the output.
func (f *fixture) openssl(cert *x509.Certificate, key crypto.Signer, args ...string) (string, error) {
	certFile := enrolltest.CertificateFile(f.t, cert)
	common := []string{
		"cmp", "-server", f.client.URL, "-no_proxy", "127.0.0.1", "-cert", certFile, "-extracerts", certFile, "-key",
		enrolltest.KeyFile(f.t, key), "-trusted", enrolltest.CertificateFile(f.t, f.issuer.Root),
	}
	out, err := exec.CommandContext(f.t.Context(), testtier.Peer(f.t, "openssl"),
		append(common, args...)...).CombinedOutput()
	return string(out), err
}

// opensslEnroll runs a command that must return a certificate for newKey and the CA's chain.
func (f *fixture) opensslEnroll(cert *x509.Certificate, key, newKey crypto.Signer, args ...string) *x509.Certificate {
	f.t.Helper()
	certOut, chainOut := filepath.Join(f.t.TempDir(), "op.pem"), filepath.Join(f.t.TempDir(), "chain.pem")
	args = append(args, "-newkey", enrolltest.KeyFile(f.t, newKey), "-certout", certOut, "-extracertsout", chainOut)
	if out, err := f.openssl(cert, key, args...); err != nil {
		f.t.Fatalf("openssl cmp %v: %v\n%s", args, err, out)
	}
	issued := readCertificates(f.t, certOut)[0]
	if !certifies(issued, newKey.Public()) {
		f.t.Error("the certificate is for another key")
	}
	if chain := readCertificates(f.t, chainOut); !slices.ContainsFunc(chain, f.issuer.CA.Equal) {
		f.t.Error("extraCerts lacks the issuing CA")
	}
	return issued
}

func readCertificates(t testing.TB, path string) []*x509.Certificate {
	var certs []*x509.Certificate
	for block, rest := pem.Decode(testkit.Must(os.ReadFile(path))); block != nil; block, rest = pem.Decode(rest) {
		certs = append(certs, testkit.Must(x509.ParseCertificate(block.Bytes)))
	}
	if len(certs) == 0 {
		t.Fatalf("%s has no certificate", path)
	}
	return certs
}

func TestOpenSSLLifecycle(t *testing.T) {
	f := newFixture(t)
	d, key := f.issuer.AddDevice(enrolltest.Good), enrolltest.NewKey(t)
	first := f.opensslEnroll(d.Certificate, d.Key, key, "-cmd", "ir", "-subject", "/CN=anything",
		"-sans", "www.op-one.example")
	if !slices.Equal(first.DNSNames, []string{d.DNSName}) {
		t.Errorf("the certificate has the names %v, want only %s", first.DNSNames, d.DNSName)
	}
	if r := f.issuer.Record(first); !r.Confirmed || r.Request.ConfirmWithin == 0 {
		t.Errorf("after certConf: confirmed = %v, ConfirmWithin = %v", r.Confirmed, r.Request.ConfirmWithin)
	}

	second := f.opensslEnroll(first, key, key, "-cmd", "cr", "-implicit_confirm")
	if r := f.issuer.Record(second); r.Confirmed || r.Request.ConfirmWithin != 0 {
		t.Errorf("with implicit confirmation: confirmed = %v, ConfirmWithin = %v", r.Confirmed, r.Request.ConfirmWithin)
	}

	f.opensslEnroll(first, key, enrolltest.NewKey(t), "-cmd", "kur", "-path", Path+"/p/cell/keyupdate")

	csr := filepath.Join(t.TempDir(), "csr.der")
	if err := os.WriteFile(csr,
		testkit.Must(x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, key)), 0o600); err != nil {
		t.Fatal(err)
	}
	cert := f.opensslEnroll(d.Certificate, d.Key, key, "-cmd", "p10cr", "-csr", csr)
	if !f.issuer.Record(cert).Confirmed {
		t.Error("the certificate from p10cr is not confirmed")
	}

	revoke := []string{"-cmd", "rr", "-oldcert", enrolltest.CertificateFile(t, first), "-revreason", "1"}
	out, err := f.openssl(first, key, revoke...)
	if r := f.issuer.Record(first); err != nil || !r.Revoked || r.CRLReason != 1 {
		t.Errorf("rr: %v, revoked = %v, reason = %d\n%s", err, r.Revoked, r.CRLReason, out)
	}
	out, err = f.openssl(d.Certificate, d.Key, revoke...)
	if err == nil || !strings.Contains(out, "certificate-already-revoked") {
		t.Errorf("second rr: %v\n%s", err, out)
	}

	out, err = f.openssl(d.Certificate, d.Key, "-cmd", "genm", "-infotype", "caCerts")
	if err != nil || !strings.Contains(out, "id-it-caCerts") {
		t.Errorf("genm: %v\n%s", err, out)
	}
}

func TestOpenSSLKeyTypes(t *testing.T) {
	for name, key := range map[string]crypto.Signer{
		"P-384":   testkit.Must(ecdsa.GenerateKey(elliptic.P384(), rand.Reader)),
		"RSA":     testkit.Must(rsa.GenerateKey(rand.Reader, 2048)),
		"Ed25519": ed25519.NewKeyFromSeed(randomBytes(32)),
	} {
		t.Run(name, func(t *testing.T) {
			// The key signs the requests and, under a certificate from the CA, the responses.
			f := newFixture(t, func(c *Config) {
				c.Signer = signer(key, c.Issuer.(*enrolltest.Issuer).CMPSigner(key.Public())...)
			})
			d := f.issuer.AddDeviceWithKey(enrolltest.Good, key)
			if _, err := f.client.Enroll(t.Context(), d.Certificate, key, key); err != nil {
				t.Errorf("Client: %v", err)
			}
			if name == "Ed25519" {
				// OpenSSL 3.0 verifies Ed25519 in CMP, but cannot sign with it.
				d = f.issuer.AddDevice(enrolltest.Good)
			}
			f.opensslEnroll(d.Certificate, d.Key, d.Key, "-cmd", "ir")
		})
	}
}

func TestOpenSSLPolls(t *testing.T) {
	f := newFixture(t, publishAfterOnePoll)
	d := f.issuer.AddVendorDevice(enrolltest.Good)
	f.issuer.SetPending(true)
	cert := f.opensslEnroll(d.Certificate, d.Key, d.Key, "-cmd", "ir")
	if !f.issuer.Record(cert).Confirmed || f.issuer.Signed() != 1 {
		t.Errorf("confirmed = %v, signed = %d", f.issuer.Record(cert).Confirmed, f.issuer.Signed())
	}
}

func TestOpenSSLShowsRefusals(t *testing.T) {
	f := newFixture(t)
	for _, tt := range []struct {
		status         enrolltest.Status
		popo           string
		failInfo, text string
	}{
		{enrolltest.HeldByAnother, "1", "notAuthorized", "device-not-held (610)"},
		{enrolltest.Suspended, "1", "signerNotTrusted", "client-suspended (608)"},
		{enrolltest.Good, "0", "badPOP", "bad-proof-of-possession (604)"},  // raVerified
		{enrolltest.Good, "-1", "badPOP", "bad-proof-of-possession (604)"}, // none
	} {
		d := f.issuer.AddDevice(tt.status)
		out, err := f.openssl(d.Certificate, d.Key, "-cmd", "ir", "-popo", tt.popo,
			"-certout", filepath.Join(t.TempDir(), "op.pem"))
		if err == nil || !strings.Contains(out, tt.failInfo) || !strings.Contains(out, tt.text) ||
			f.issuer.Signed() != 0 {
			t.Errorf("want %s and %s, got: %v, %d signed\n%s", tt.failInfo, tt.text, err, f.issuer.Signed(), out)
		}
	}
}

// TestOpenSSLCredential enrols a gateway that has no trust anchor yet. The gateway then renews and revokes its
// certificate.
func TestOpenSSLCredential(t *testing.T) {
	for name, find := range map[string]func(testing.TB) string{
		"system": func(t testing.TB) string { return testtier.Peer(t, "openssl") }, "4": testtier.OpenSSL4,
	} {
		t.Run(name, func(t *testing.T) {
			f, dir := newFixture(t, publishAfterOnePoll), t.TempDir()
			first := filepath.Join(dir, "first.pem")
			second := filepath.Join(dir, "second.pem")
			root := filepath.Join(dir, "root.pem")
			run := func(args ...string) string {
				t.Helper()
				args = append([]string{"cmp", "-server", f.client.URL, "-no_proxy", "127.0.0.1"}, args...)
				out, err := exec.CommandContext(t.Context(), find(t), args...).CombinedOutput()
				if err != nil {
					t.Fatalf("openssl %v: %v\n%s", args, err, out)
				}
				return string(out)
			}
			key := enrolltest.KeyFile(t, enrolltest.NewKey(t))
			f.issuer.SetPending(true)
			out := run("-cmd", "ir", "-ref", enrolltest.CredentialID, "-secret", "pass:"+enrolltest.CredentialSecret,
				"-newkey", key,
				"-subject", "/CN=mine", "-sans", hostName, "-days", "900", "-certout", first, "-cacertsout", root)
			if !strings.Contains(out, "differs from the request in: validity, subject\"") {
				t.Errorf("the response does not list the differences:\n%s", out)
			}
			cert := readCertificates(t, first)[0]
			if !f.issuer.Record(cert).Confirmed || cert.DNSNames[0] != hostName ||
				!readCertificates(t, root)[0].Equal(f.issuer.Root) {
				t.Errorf("the certificate for %v is not confirmed, or caPubs is not the root", cert.DNSNames)
			}
			own := []string{"-trusted", root, "-cert", first, "-key", key}
			for _, command := range []string{"kur", "cr"} {
				if out := run(append(own, "-cmd", command, "-certout", second)...); strings.Contains(out, "differs") {
					t.Errorf("%s got a modified certificate:\n%s", command, out)
				}
			}
			if run(append(own, "-cmd", "rr", "-oldcert", first)...); !f.issuer.Record(cert).Revoked {
				t.Error("rr did not revoke the certificate")
			}
		})
	}
}

func TestOpenSSLCannotRenewAnotherDevicesCertificate(t *testing.T) {
	f := newFixture(t)
	victim := certificateOf(f.send(newIR(f.issuer.AddDevice(enrolltest.Good))))
	device := f.issuer.AddDevice(enrolltest.Good)
	own := certificateOf(f.send(newIR(device)))
	out, err := f.openssl(own, device.Key, "-cmd", "kur", "-oldcert", enrolltest.CertificateFile(t, victim),
		"-newkey", enrolltest.KeyFile(t, device.Key), "-certout", t.TempDir()+"/op.pem")
	if err == nil || !strings.Contains(out, "not-own-certificate") || f.issuer.Signed() != 2 {
		t.Errorf("kur: %v, %d signed\n%s", err, f.issuer.Signed(), out)
	}
}
