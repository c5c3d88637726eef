package keystore_test

import (
	"crypto"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/ca/keystore"
	"github.com/quorate-pki/quorate/ca/profile"
)

// createAndOpen creates a key, checks that it cannot be overwritten, and opens it again under a second name.
func createAndOpen(t *testing.T, name, alias string, kind profile.KeyKind) crypto.Signer {
	t.Helper()
	created, err := keystore.Create(name, kind)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := keystore.Create(alias, kind); !errors.Is(err, fs.ErrExist) {
		t.Errorf("creating the key again: %v", err)
	}
	opened, err := keystore.Open(alias)
	if err != nil {
		t.Fatal(err)
	}
	if !created.Public().(interface{ Equal(crypto.PublicKey) bool }).Equal(opened.Public()) {
		t.Error("Open returned another key")
	}
	return opened
}

func TestFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "ca:1.key")
	createAndOpen(t, path, "softkms:path="+path, profile.P256)
	if err := os.Chmod(path, 0o644); err != nil {
		t.Fatal(err)
	}
	if _, err := keystore.Open("softkms:" + path); err == nil || !strings.Contains(err.Error(), "chmod 600") {
		t.Errorf("opening a world-readable key: %v", err)
	}
}

func TestErrorsHideThePIN(t *testing.T) {
	for _, name := range []string{
		"pkcs11:module-path=/missing.so;token=q;id=01?pin-value=s3cret",
		"pkcs11:id=%zz;pin-value=s3cret",
		"yubikey:slot-id=9a?pin-value=s3cret",
	} {
		if _, err := keystore.Open(name); err == nil || strings.Contains(err.Error(), "s3cret") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestCloudKMSPointsToPKCS11(t *testing.T) {
	for name, library := range map[string]string{
		"awskms:key-id=1234abcd":                                     "CloudHSM",
		"azurekms:name=ca;vault=corp":                                "Azure Cloud HSM",
		"cloudkms:projects/p/locations/l/keyRings/r/cryptoKeys/ca/1": "libkmsp11.so",
	} {
		_, opened := keystore.Open(name)
		_, created := keystore.Create(name, profile.P256)
		for _, err := range []error{opened, created} {
			if err == nil || !strings.Contains(err.Error(), library) || !strings.Contains(err.Error(), "pkcs11:") {
				t.Errorf("%s: got %v, want an error that names %s", name, err, library)
			}
		}
	}
}

func TestPermitted(t *testing.T) {
	const trusted = "pkcs11:module-path=/lib/hsm.so;token=q;id=01;object=ca?pin-source=/run/pin"
	file := filepath.Join(t.TempDir(), "ca.key")
	if err := os.WriteFile(file, []byte(trusted+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]bool{
		"ca-2.key": true,
		"pkcs11:token=q;module-path=/lib/hsm.so;id=02;object=next?pin-source=/run/pin":        true,
		"pkcs11:module-path=/tmp/evil.so;token=q;id=02?pin-source=/run/pin":                   false,
		"pkcs11:module-path=/lib/hsm.so;token=q;id=02?pin-source=/etc/hostname":               false,
		"PKCS11:module-path=/lib/hsm.so;token=q?pin-source=/run/pin&module-path=/tmp/evil.so": false,
		"pkcs11:id=%zz": false,
	} {
		if got := keystore.Permitted(name, "ca.key", trusted); got != want || keystore.Permitted(name, file) != want {
			t.Errorf("%s: got %t, want %t", name, got, want)
		}
	}
}
