//go:build cgo && pkcs11 && e2e

package keystore_test

import (
	"crypto"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/ca/keystore"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
)

func TestSoftHSM(t *testing.T) {
	const module = "/usr/lib/softhsm/libsofthsm2.so"
	tool, dir := testtier.Peer(t, "softhsm2-util"), t.TempDir()
	if _, err := os.Stat(module); err != nil {
		testtier.Missing(t, module)
	}
	conf, pin := filepath.Join(dir, "softhsm2.conf"), filepath.Join(dir, "pin")
	testkit.Check(t, os.WriteFile(conf, []byte("directories.tokendir = "+t.TempDir()+"\n"), 0o600))
	testkit.Check(t, os.WriteFile(pin, []byte("s3cret\n"), 0o600))
	t.Setenv("SOFTHSM2_CONF", conf)
	for _, label := range []string{"q", "other"} {
		testkit.Check(t, exec.Command(tool, "--init-token", "--free", "--label", label, "--pin", "s3cret",
			"--so-pin", "654321").Run())
	}
	token := "pkcs11:module-path=" + module + ";token=q;"

	for i, kind := range []profile.KeyKind{profile.P256, profile.P384, profile.Ed25519, profile.RSA} {
		name := fmt.Sprintf("%sid=0%d;object=key%d", token, i+1, i)
		key := createAndOpen(t, name+"?pin-value=s3cret", name+"?pin-source="+pin, kind)
		_, err := keystore.Open(token + "id=99?pin-value=s3cret")
		if err == nil || strings.Contains(err.Error(), "s3cret") {
			t.Errorf("opening a missing key: %v", err)
		}
		signsEverything(t, key)
	}
	t.Run("a URI as GnuTLS prints it", func(t *testing.T) {
		slots, err := exec.Command(tool, "--show-slots").Output()
		testkit.Check(t, err)
		serial := regexp.MustCompile(`Serial number: +(\w+)\s+Initialized: +yes\s+User PIN init.: +yes\s+Label: +q `).
			FindSubmatch(slots)[1]
		key, err := keystore.Open("pkcs11:model=SoftHSM%20v2;serial=" + string(serial) +
			";token=q;id=%01;object=key0;type=private" +
			"?module-path=" + module + "&pin-source=" + pin)
		testkit.Check(t, err)
		signsEverything(t, key)
	})
	t.Run("a refused PIN is tried once", func(t *testing.T) {
		for _, want := range []string{"CKR_PIN_INCORRECT", "not tried again"} {
			_, err := keystore.Open(strings.Replace(token, "token=q", "token=other", 1) + "id=01?pin-value=guess")
			if err == nil || errors.Is(err, keystore.ErrUnavailable) || !strings.Contains(err.Error(), want) {
				t.Errorf("the error is %v, want %s", err, want)
			}
		}
	})
	t.Run("a module that returns", func(t *testing.T) { testRemoteModule(t, module) })
}

// testRemoteModule reaches the token through p11-kit's server, which it kills and starts again.
func testRemoteModule(t *testing.T, module string) {
	clients, _ := filepath.Glob("/usr/lib/*/pkcs11/p11-kit-client.so")
	if len(clients) == 0 {
		testtier.Missing(t, "p11-kit-client.so")
	}
	socket := filepath.Join(t.TempDir(), "hsm")
	t.Setenv("P11_KIT_SERVER_ADDRESS", "unix:path="+socket)
	start := func() func() {
		return startServer(t, socket, "p11-kit", "server", "-f", "-s", "-n", socket, "--provider", module,
			"pkcs11:token=q")
	}
	stop := start()
	var keys []crypto.Signer
	for _, id := range []string{"01", "02"} { // Debian 12's p11-kit does not pass Ed25519 on.
		key, err := keystore.Open("pkcs11:module-path=" + clients[0] + ";token=q;id=" + id + "?pin-value=s3cret")
		testkit.Check(t, err)
		signsEverything(t, key)
		keys = append(keys, key)
	}
	stop()
	if _, err := keys[0].Sign(nil, make([]byte, 32), crypto.SHA256); !errors.Is(err, keystore.ErrUnavailable) {
		t.Errorf("signing without the module: %v", err)
	}
	start()
	for _, key := range keys {
		signsEverything(t, key)
	}
}
