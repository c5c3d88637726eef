//go:build cgo && pkcs11

package keystore_test

import (
	"crypto/x509"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/authority"
	"github.com/quorate-pki/quorate/ca/crl"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/internal/keystore"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestSoftHSM(t *testing.T) {
	const module = "/usr/lib/softhsm/libsofthsm2.so"
	tool, dir := testtier.Peer(t, "softhsm2-util"), t.TempDir()
	if _, err := os.Stat(module); err != nil {
		testtier.Missing(t, module)
	}
	conf, pin := filepath.Join(dir, "softhsm2.conf"), filepath.Join(dir, "pin")
	check(t, os.WriteFile(conf, []byte("directories.tokendir = "+t.TempDir()+"\n"), 0o600))
	check(t, os.WriteFile(pin, []byte("s3cret\n"), 0o600))
	t.Setenv("SOFTHSM2_CONF", conf)
	check(t, exec.Command(tool, "--init-token", "--free", "--label", "q", "--pin", "s3cret", "--so-pin", "654321").Run())
	token := "pkcs11:module-path=" + module + ";token=q;"

	for i, kind := range []profile.KeyKind{profile.P256, profile.P384, profile.Ed25519, profile.RSA} {
		name := fmt.Sprintf("%sid=0%d;object=key%d", token, i+1, i)
		key := createAndOpen(t, name+"?pin-value=s3cret", name+"?pin-source="+pin, kind)
		if _, err := keystore.Open(token + "id=99?pin-value=s3cret"); err == nil || strings.Contains(err.Error(), "s3cret") {
			t.Errorf("opening a missing key: %v", err)
		}

		// The key signs certificates, CRLs and ledger transactions.
		cfg := authority.CAConfig{Key: key, CommonName: "Root", Organization: "Operator", Now: time.Now(), Validity: time.Hour}
		root, err := authority.NewRoot(cfg)
		check(t, err)
		signer, err := crl.NewSigner(crl.SignerConfig{CA: root, Key: key})
		check(t, err)
		der, err := signer.Sign(&crl.State{AsOf: time.Now()}, 0)
		check(t, err)
		list, err := x509.ParseRevocationList(der)
		check(t, err)
		check(t, list.CheckSignatureFrom(root))
		spki, err := ca.SPKI(key.Public())
		check(t, err)
		transactions, err := ledger.NewSigner(key, spki)
		check(t, err)
		signature, err := transactions.SignCOSE([]byte("message"))
		check(t, err)
		public, err := profile.ParseSPKI(spki)
		check(t, err)
		if !public.VerifyCOSE(public.COSE(), []byte("message"), signature) {
			t.Errorf("%s: the transaction signature is invalid", kind)
		}
	}
}
