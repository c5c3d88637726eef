//go:build e2e

package acme_test

import (
	"bufio"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/enroll/enrolltest"
	"github.com/quorate-pki/quorate/internal/freeport"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
)

// runClient runs a client program that trusts the service's root.
func (s *service) runClient(program string, args ...string) {
	s.t.Helper()
	root := enrolltest.CertificateFile(s.t, s.ca.Root)
	cmd := exec.CommandContext(s.t.Context(), testtier.Peer(s.t, program), args...)
	cmd.Env = append(os.Environ(), "REQUESTS_CA_BUNDLE="+root, "LEGO_CA_CERTIFICATES="+root, "no_proxy=127.0.0.1")
	if out, err := cmd.CombinedOutput(); err != nil {
		s.t.Fatalf("%s %q: %v\n%s", program, args, err, out)
	}
}

// webroot returns a directory whose files answer http-01 challenges.
func (s *service) webroot() string {
	dir := s.t.TempDir()
	s.serveHTTP01(http.FileServer(http.Dir(dir)))
	return dir
}

// newRestartingService returns a service that restarts after each request that it accepts. It thereby forgets the key
// of every nonce that the client has saved, and the client must recover with its default settings.
func newRestartingService(t *testing.T) *service {
	s := newService(t)
	s.restarting.Store(true)
	t.Cleanup(func() {
		if s.badNonces.Load() == 0 {
			t.Error("the client has never sent a nonce from before a restart")
		}
	})
	return s
}

func TestCertbot(t *testing.T) {
	t.Parallel()
	s, dir := newRestartingService(t), t.TempDir()
	cred := s.credential(www)
	common := []string{"-n", "--server", s.url("directory"), "--config-dir", dir, "--work-dir", dir, "--logs-dir", dir}
	s.runClient("certbot", append(common, "certonly", "--agree-tos", "--register-unsafely-without-email",
		"--eab-kid", cred.ID, "--eab-hmac-key="+cred.Secret, "--webroot", "-w", s.webroot(), "-d", www, "-d", other)...)
	chain := filepath.Join(dir, "live", www, "fullchain.pem")
	cert := s.verify(testkit.Must(os.ReadFile(chain)))
	if !slices.Equal(cert.DNSNames, []string{www, other}) {
		t.Errorf("the certificate has the names %q", cert.DNSNames)
	}
	s.runClient("certbot",
		append(common, "revoke", "--cert-path", chain, "--reason", "superseded", "--no-delete-after-revoke")...)
	if r := s.ca.Record(cert); !r.Revoked || r.CRLReason != 4 {
		t.Errorf("revoked is %t with the reason %d, want the reason 4", r.Revoked, r.CRLReason)
	}
}

func TestLego(t *testing.T) {
	t.Parallel()
	s, dir := newRestartingService(t), t.TempDir()
	cred := s.credential(other)
	common := []string{
		"--server", s.url("directory"), "--path", dir, "--accept-tos", "--email", "ops@op-one.example", "--eab",
		"--kid", cred.ID, "--hmac=" + cred.Secret, "--http", "--http.webroot", s.webroot(), "-d", www, "-d", other,
	}
	s.runClient("lego", append(common, "run")...)
	chain := filepath.Join(dir, "certificates", www+".crt")
	first := s.verify(testkit.Must(os.ReadFile(chain)))

	// After a leak, the host gets a new credential and a new account. lego registers only in "run".
	testkit.Must(s.credentials.Revoke(t.Context(), cred.ID, false))
	testkit.Check(t, os.RemoveAll(filepath.Join(dir, "accounts")))
	cred = s.credential(other)
	kid := slices.Index(common, "--kid")
	copy(common[kid:], []string{"--kid", cred.ID, "--hmac=" + cred.Secret})
	s.runClient("lego", append(common, "run")...)
	cert := s.verify(testkit.Must(os.ReadFile(chain)))
	if cert.Equal(first) {
		t.Error("the new account has no new certificate")
	}
	s.runClient("lego", append(common[:len(common)-2], "revoke")...) // lego takes each -d for a certificate.
	if !s.ca.Record(cert).Revoked {
		t.Error("the certificate is not revoked")
	}
}

func TestCaddy(t *testing.T) {
	t.Parallel()
	s, dir := newRestartingService(t), t.TempDir()
	cred, port := s.credential(www), testkit.Must(freeport.Range(2))
	testkit.Check(t, os.WriteFile(filepath.Join(dir, "Caddyfile"), fmt.Appendf(nil, `{
		admin off
		default_bind 127.0.0.1
		http_port %d
		https_port %d
		acme_ca %s
		acme_ca_root %s
		acme_eab {
			key_id %s
			mac_key %s
		}
	}
	%s`, port, port+1, s.url("directory"), enrolltest.CertificateFile(t, s.ca.Root), cred.ID, cred.Secret, www), 0o600))
	cmd := exec.Command(testtier.Peer(t, "caddy"), "run")
	cmd.Dir, cmd.Env = dir, []string{"HOME=" + dir}
	log := bufio.NewScanner(testkit.Must(cmd.StderrPipe()))
	testkit.Check(t, cmd.Start())
	defer cmd.Wait()
	defer cmd.Process.Kill()
	for log.Scan() && !strings.Contains(log.Text(), `"level":"error"`) {
		if t.Log(log.Text()); strings.Contains(log.Text(), "certificate obtained successfully") {
			return
		}
	}
	t.Errorf("Caddy has no certificate after its first attempt: %s", log.Text())
}
