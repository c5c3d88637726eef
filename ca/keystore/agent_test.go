//go:build e2e && unix

package keystore_test

import (
	"bufio"
	"crypto"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/authority"
	"github.com/quorate-pki/quorate/ca/crl"
	"github.com/quorate-pki/quorate/ca/keystore"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
)

// startServer starts a program that prints a line once it listens on the socket.
func startServer(t *testing.T, socket, program string, args ...string) (stop func()) {
	t.Helper()
	cmd := exec.Command(testtier.Peer(t, program), args...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // The server has a process for each connection.
	out, err := cmd.StdoutPipe()
	testkit.Check(t, err)
	testkit.Check(t, cmd.Start())
	stop = func() {
		if cmd.ProcessState == nil {
			testkit.Check(t, syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL))
		}
		_ = cmd.Wait()
		_ = os.Remove(socket)
	}
	t.Cleanup(stop)
	_, err = bufio.NewReader(out).ReadString('\n')
	testkit.Check(t, err)
	return stop
}

// signsEverything checks that a key signs certificates, CRLs and ledger transactions.
func signsEverything(t *testing.T, key crypto.Signer) {
	t.Helper()
	testkit.Check(t, keystore.Check(key))
	root, err := authority.NewRoot(authority.CAConfig{
		Key: key, CommonName: "Root", Organization: "Operator", Now: time.Now(), Validity: time.Hour,
	})
	testkit.Check(t, err)
	signer, err := crl.NewSigner(crl.SignerConfig{CA: root, Key: key})
	testkit.Check(t, err)
	der, err := signer.Sign(&crl.State{AsOf: time.Now()}, 0)
	testkit.Check(t, err)
	list, err := x509.ParseRevocationList(der)
	testkit.Check(t, err)
	testkit.Check(t, list.CheckSignatureFrom(root))
	spki, err := ca.SPKI(key.Public())
	testkit.Check(t, err)
	transactions, err := ledger.NewSigner(key, spki)
	testkit.Check(t, err)
	signature, err := transactions.SignCOSE([]byte("message"))
	testkit.Check(t, err)
	public, err := profile.ParseSPKI(spki)
	testkit.Check(t, err)
	if !public.VerifyCOSE(public.COSE(), []byte("message"), signature) {
		t.Errorf("%s: the transaction signature is invalid", public.Kind)
	}
}

func TestSSHAgent(t *testing.T) {
	for algorithm, hash := range map[string]crypto.Hash{"ed25519": 0, "ecdsa": crypto.SHA256} {
		dir := t.TempDir()
		socket, private, file := filepath.Join(dir, "agent"), filepath.Join(dir, "id"), filepath.Join(dir, "ca.key")
		t.Setenv("SSH_AUTH_SOCK", socket)
		testkit.Check(t, exec.Command(testtier.Peer(t, "ssh-keygen"), "-N", "", "-t", algorithm, "-f", private).Run())
		listing, err := exec.Command("ssh-keygen", "-l", "-f", private).Output()
		testkit.Check(t, err)
		name := "ssh-agent:" + strings.Fields(string(listing))[1] + "?socket=" + socket
		stop := startServer(t, socket, "ssh-agent", "-D", "-a", socket)
		if _, err := keystore.Refer(file, name); !errors.Is(err, keystore.ErrUnavailable) {
			t.Errorf("referring to a key that the agent lacks: %v", err)
		}
		testkit.Check(t, exec.Command("ssh-add", private).Run())
		_, err = keystore.Refer(file, name)
		testkit.Check(t, err)
		key, err := keystore.Open(file)
		testkit.Check(t, err)
		signsEverything(t, key)
		got := keystore.TLSSchemes(key)
		if slices.Equal(got, []tls.SignatureScheme{tls.ECDSAWithP256AndSHA256}) != (algorithm == "ecdsa") {
			t.Errorf("an %s key has the TLS signature schemes %v", algorithm, got)
		}

		stop()
		if _, err := crypto.SignMessage(key, rand.Reader, nil, hash); !errors.Is(err, keystore.ErrUnavailable) {
			t.Errorf("signing without the agent: %v", err)
		}
		if _, err := keystore.Open(file); !errors.Is(err, keystore.ErrUnavailable) || errors.Is(err, fs.ErrNotExist) {
			t.Errorf("opening the key without the agent: %v", err)
		}
		startServer(t, socket, "ssh-agent", "-D", "-a", socket)
		testkit.Check(t, exec.Command("ssh-add", private).Run())
		signsEverything(t, key)

		testkit.Check(t, os.Chmod(file, 0o620))
		if _, err := keystore.Open(file); err == nil || !strings.Contains(err.Error(), "chmod 600") {
			t.Errorf("opening a reference that others can change: %v", err)
		}
	}
}
