//go:build e2e

package ca_test

import (
	"cmp"
	"crypto/rand"
	"crypto/tls"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
)

// makeKey generates key.pem with the documented command.
func makeKey(t *testing.T, dir string, kind profile.KeyKind) {
	t.Helper()
	args := map[profile.KeyKind]string{
		profile.P256:    "ecparam -name prime256v1 -genkey -noout -out key.pem",
		profile.P384:    "ecparam -name secp384r1 -genkey -noout -out key.pem",
		profile.Ed25519: "genpkey -algorithm ed25519 -out key.pem",
		profile.RSA:     "genpkey -algorithm RSA -pkeyopt rsa_keygen_bits:3072 -out key.pem",
	}[kind]
	run(t, dir, "openssl", strings.Fields(args)...)
}

// acceptBy checks that the ledger would accept a certificate in the named profile now.
func acceptBy(t *testing.T, name string, der []byte) *profile.Certificate {
	t.Helper()
	p, ok := profile.ByName(name)
	if !ok {
		t.Fatalf("no profile %s", name)
	}
	c, err := profile.Parse(der)
	testkit.Check(t, err)
	testkit.Check(t, p.Check(c, uint64(time.Now().UnixMilli()), profile.Grant{}))
	testkit.Check(t, c.CheckSelfSignature())
	testkit.Check(t, ca.CheckWithX509(der))
	return c
}

// TestSamples generates certificates with the documented configurations and with SelfIssue, for every kind of key. It
// checks them against the profile and with standard software.
func TestSamples(t *testing.T) {
	testtier.Peer(t, "openssl")
	testtier.Peer(t, "certtool")
	for _, s := range samples() {
		for _, kind := range s.kinds {
			t.Run(s.profile+"/"+kind.String(), func(t *testing.T) {
				if kind == profile.RSA {
					testtier.Soak(t) // Generating this key is slow.
				}
				t.Parallel()
				dir := t.TempDir()
				for _, name := range []string{s.profile + ".cnf", s.profile + ".tmpl"} {
					testkit.Check(t, os.WriteFile(filepath.Join(dir, name), []byte(example(t, name)), 0o644))
				}
				makeKey(t, dir, kind)
				run(t, dir, "sh", "-c", example(t, s.profile))
				c := acceptBy(t, s.profile, readToolOutput(t, dir))
				if c.Key.Kind != kind {
					t.Errorf("a key of kind %s", c.Key.Kind)
				}
				hwType, ok := c.HardwareType()
				if ok != (s.issue.HardwareType != "") || (ok && hwType.String() != s.issue.HardwareType) {
					t.Errorf("hardware type %s", hwType)
				}
				if id, ok := c.Instance(); ok != (s.issue.Instance != "") || (ok && id.String() != s.issue.Instance) {
					t.Errorf("instance id %s", id)
				}
				s.peers(t, dir, c)
				run(t, dir, "certtool", "--generate-self-signed", "--load-privkey", "key.pem",
					"--template", s.profile+".tmpl", "--outfile", "cert.pem")
				s.peers(t, dir, acceptBy(t, s.profile, readToolOutput(t, dir)))

				key, err := ca.ReadSigner(filepath.Join(dir, "key.pem"))
				testkit.Check(t, err)
				cfg := s.issue
				cfg.Profile, _ = profile.ByName(s.profile)
				cfg.Key, cfg.NotBefore, cfg.Rand = key, time.Now().Truncate(time.Second), rand.Reader
				der, err := ca.SelfIssue(cfg)
				testkit.Check(t, err)
				c = acceptBy(t, s.profile, der)
				testkit.Check(t, os.WriteFile(filepath.Join(dir, "cert.pem"), ca.EncodeCertificate(der), 0o644))
				s.peers(t, dir, c)
			})
		}
	}
}

// runExpecting runs a tool, and checks that it succeeds or fails as expected.
func runExpecting(t *testing.T, want bool, dir, command string, args ...string) {
	t.Helper()
	cmd := exec.Command(command, args...)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), "LC_ALL=C")
	if out, err := cmd.CombinedOutput(); (err == nil) != want {
		t.Errorf("%s %s: %v, want success %v\n%s", command, strings.Join(args, " "), err, want, out)
	}
}

// peers checks that openssl, GnuTLS and strongSwan accept dir's cert.pem for exactly the purposes that the profile
// gives it.
func (s sample) peers(t *testing.T, dir string, c *profile.Certificate) {
	t.Helper()
	may := func(usage profile.OID) bool { return len(c.EKUs) == 0 || slices.Contains(c.EKUs, usage) }
	runExpecting(t, may(profile.EKUServerAuth), dir, "openssl", "verify", "-CAfile", "cert.pem",
		"-purpose", "sslserver", "cert.pem")
	runExpecting(t, may(profile.EKUClientAuth), dir, "openssl", "verify", "-CAfile", "cert.pem",
		"-purpose", "sslclient", "cert.pem")
	runExpecting(t, s.host != "", dir, "openssl", "verify", "-CAfile", "cert.pem",
		"-verify_hostname", cmp.Or(s.host, "bank.example"), "cert.pem")
	runExpecting(t, false, dir, "openssl", "verify", "-CAfile", "cert.pem", "-verify_hostname", "bank.example",
		"cert.pem")
	runExpecting(t, true, dir, "certtool", "--certificate-info", "--infile", "cert.pem")
	if s.ike {
		testtier.Peer(t, "pki")
		runExpecting(t, true, dir, "pki", "--verify", "--in", "cert.pem", "--cacert", "cert.pem")
	}
	s.handshakes(t, dir, may(profile.EKUServerAuth))
	s.clients(t, dir, may(profile.EKUClientAuth))
}

// handshakes connects standard clients to a server whose certificate is their only trust anchor. It does not use
// certtool --verify, which trusts only CA certificates, unlike GnuTLS sessions.
func (s sample) handshakes(t *testing.T, dir string, server bool) {
	t.Helper()
	testtier.Peer(t, "gnutls-cli")
	cert, err := tls.LoadX509KeyPair(filepath.Join(dir, "cert.pem"), filepath.Join(dir, "key.pem"))
	testkit.Check(t, err)
	l, err := tls.Listen("tcp", "127.0.0.1:0", &tls.Config{Certificates: []tls.Certificate{cert}})
	testkit.Check(t, err)
	defer l.Close()
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				defer c.Close()
				if c.(*tls.Conn).Handshake() == nil {
					_, _ = c.Read(make([]byte, 1)) // wait until the client closes the connection
				}
			}()
		}
	}()
	_, port, err := net.SplitHostPort(l.Addr().String())
	testkit.Check(t, err)
	for _, host := range []string{cmp.Or(s.host, "bank.example"), "mallory.example"} {
		want := server && host == s.host
		runExpecting(t, want, dir, "openssl", "s_client", "-connect", l.Addr().String(), "-CAfile", "cert.pem",
			"-verify_return_error",
			"-verify_hostname", host, "-brief")
		runExpecting(t, want, dir, "gnutls-cli", "--x509cafile", "cert.pem", "--verify-hostname", host,
			"--port", port, "127.0.0.1")
	}
}
