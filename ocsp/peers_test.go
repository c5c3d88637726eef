//go:build e2e

package ocsp

import (
	"bytes"
	"context"
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"encoding/base64"
	"net/http/httptest"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	second "golang.org/x/crypto/ocsp"

	"github.com/quorate-pki/quorate/internal/testtier"
)

// These tests query the responder with the programs that relying parties use. They are skipped if a program is not
// installed, unless CI=true.

// run returns a program's combined output and its exit code.
func run(t *testing.T, program string, args ...string) (string, int) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Env = append(os.Environ(), "LC_ALL=C", "TZ=UTC", "no_proxy=*", "http_proxy=")
	out, err := cmd.CombinedOutput()
	if ctx.Err() != nil || cmd.ProcessState == nil {
		t.Fatalf("%s %v: %v\n%s", program, args, err, out)
	}
	return string(out), cmd.ProcessState.ExitCode()
}

// site is a responder on the loopback interface, with self-issued certificates in every state.
type site struct {
	url, signer string // the URL, and the file of the responder certificate
	source      *fakeLedger
	certs       []target // good, revoked, suspended, unspecified, unknown
	revokedAt   time.Time
}

// target is a certificate, and its status as openssl and ocsptool print it.
type target struct {
	name, file string
	der        []byte
	status     string
	reason     string // as openssl prints it, or ""; ocsptool prints no reason
}

func newSite(t *testing.T, key crypto.Signer) *site {
	t.Helper()
	s := &site{
		source: newLedger(t, time.Now().Add(-20*time.Second)),
		// The day has one digit, which openssl pads with a space and ocsptool with a zero.
		revokedAt: time.Date(2026, time.March, 5, 6, 7, 8, 0, time.UTC),
	}
	cert := responderCertificate(t, key)
	r := responder(t, s.source, func(c *Config) { c.Key, c.Certificate, c.Prefix = key, cert, "/ocsp" })
	server := httptest.NewServer(r)
	t.Cleanup(server.Close)
	s.url, s.signer = server.URL+"/ocsp", writePEM(t, "responder.pem", cert)
	s.certs = []target{
		{name: "good", status: "good"},
		{name: "revoked", status: "revoked", reason: "keyCompromise"},
		{name: "suspended", status: "revoked", reason: "certificateHold"},
		{name: "unspecified", status: "revoked"},
		{name: "unknown", status: "unknown"},
	}
	statuses := map[string]CertStatus{
		"good":        {Known: true, State: Good},
		"revoked":     {Known: true, State: Revoked, At: s.revokedAt, Reason: 1},
		"suspended":   {Known: true, State: Suspended, At: s.revokedAt},
		"unspecified": {Known: true, State: Revoked, At: s.revokedAt},
	}
	for i := range s.certs {
		c := &s.certs[i]
		c.der = device(t, "device "+c.name, int64(1000+i))
		c.file = writePEM(t, c.name+".pem", c.der)
		if status, ok := statuses[c.name]; ok {
			s.source.publish(c.der, status)
		}
	}
	return s
}

// checkOpenSSL checks the lines that openssl prints about one certificate.
func (s *site) checkOpenSSL(t *testing.T, out string, c target) {
	t.Helper()
	at := strings.Index(out, c.file+": ")
	if at < 0 {
		t.Errorf("%s is missing from:\n%s", c.name, out)
		return
	}
	lines := out[at+len(c.file)+2:]
	if next := strings.Index(lines, ".pem: "); next >= 0 {
		lines = lines[:next]
	}
	if !strings.HasPrefix(lines, c.status+"\n") || !strings.Contains(lines, "This Update:") ||
		!strings.Contains(lines, "Next Update:") {
		t.Errorf("%s: want %s:\n%s", c.name, c.status, lines)
	}
	has := strings.Contains(lines, "Reason:")
	if has != (c.reason != "") || has && !strings.Contains(lines, "Reason: "+c.reason+"\n") {
		t.Errorf("%s: want reason %q:\n%s", c.name, c.reason, lines)
	}
	when := "Revocation Time: " + s.revokedAt.Format("Jan _2 15:04:05 2006 GMT")
	if strings.Contains(lines, when) != (c.status == "revoked") {
		t.Errorf("%s: want %q:\n%s", c.name, when, lines)
	}
}

func TestPeerOpenSSL(t *testing.T) {
	openssl := testtier.Peer(t, "openssl")
	for name, key := range keys(t) {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, key)
			ask := func(t *testing.T, want []target, nonceWarning bool, args ...string) {
				t.Helper()
				args = append([]string{"ocsp", "-url", s.url, "-VAfile", s.signer}, args...)
				out, code := run(t, openssl, args...)
				if code != 0 || !strings.Contains(out, "Response verify OK") {
					t.Errorf("openssl %v: exit %d\n%s", args, code, out)
				}
				if strings.Contains(out, "WARNING") != nonceWarning {
					t.Errorf("openssl %v warns:\n%s", args, out)
				}
				for _, c := range want {
					s.checkOpenSSL(t, out, c)
				}
			}
			if name != "P-256" { // the rest does not depend on the key
				ask(t, s.certs[:1], false, "-issuer", s.certs[0].file, "-cert", s.certs[0].file)
				return
			}
			for i, c := range s.certs {
				ask(t, s.certs[i:i+1], false, "-issuer", c.file, "-cert", c.file)
				ask(t, s.certs[i:i+1], false, "-sha256", "-no_nonce", "-issuer", c.file, "-cert", c.file)
			}
			// Several certificates, of several issuers and with several hashes, in one request.
			var all []string
			for i, c := range s.certs {
				all = append(all, []string{"-sha1", "-sha256", "-sha384"}[i%3], "-issuer", c.file, "-cert", c.file)
			}
			ask(t, s.certs, false, all...)
			ask(t, s.certs, false, append(all, "-no_nonce")...)
		})
	}
}

// TestPeerOpenSSLSigned checks that a signed request is answered like any other.
func TestPeerOpenSSLSigned(t *testing.T) {
	openssl := testtier.Peer(t, "openssl")
	s := newSite(t, newP256(t))
	dir := t.TempDir()
	key, cert := filepath.Join(dir, "key.pem"), filepath.Join(dir, "cert.pem")
	if out, code := run(t, openssl, "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes",
		"-subj", "/CN=asker", "-keyout", key, "-out", cert); code != 0 {
		t.Fatal(out)
	}
	c := s.certs[1]
	out, code := run(t, openssl, "ocsp", "-url", s.url, "-VAfile", s.signer, "-issuer", c.file, "-cert", c.file,
		"-signer", cert, "-signkey", key)
	if code != 0 || !strings.Contains(out, "Response verify OK") {
		t.Errorf("exit %d\n%s", code, out)
	}
	s.checkOpenSSL(t, out, c)
}

// TestPeerOpenSSLErrors checks that unsupported hashes and stale states get the documented errors, and that openssl
// rejects a responder that is not pinned.
func TestPeerOpenSSLErrors(t *testing.T) {
	openssl := testtier.Peer(t, "openssl")
	s := newSite(t, newP256(t))
	c := s.certs[0]
	args := []string{"ocsp", "-url", s.url, "-VAfile", s.signer, "-issuer", c.file, "-cert", c.file}
	out, code := run(t, openssl, "ocsp", "-url", s.url, "-VAfile", s.signer, "-sha512", "-issuer", c.file,
		"-cert", c.file)
	if code == 0 ||
		!strings.Contains(out, "Responder Error: malformedrequest (1)") {
		t.Errorf("SHA-512: exit %d\n%s", code, out)
	}
	stranger := writePEM(t, "stranger.pem", responderCertificate(t, newP256(t)))
	if out, _ := run(t, openssl, "ocsp", "-url", s.url, "-VAfile", stranger, "-issuer", c.file,
		"-cert", c.file); strings.Contains(out, "Response verify OK") ||
		!strings.Contains(out, "Response Verify Failure") {
		t.Errorf("another responder is pinned:\n%s", out)
	}
	s.source.mu.Lock()
	s.source.fresh = time.Now().Add(-time.Hour)
	s.source.mu.Unlock()
	if out, code := run(t, openssl, args...); code == 0 || !strings.Contains(out, "Responder Error: trylater (3)") {
		t.Errorf("stale: exit %d\n%s", code, out)
	}
}

// TestPeerOpenSSLReadsExtendedRevoke checks that openssl parses an extended-revoke response, which the test builds
// directly.
func TestPeerOpenSSLReadsExtendedRevoke(t *testing.T) {
	openssl := testtier.Peer(t, "openssl")
	key := newP256(t)
	cert := responderCertificate(t, key)
	signer, err := newSigner(key)
	if err != nil {
		t.Fatal(err)
	}
	id, now := certID(t, crypto.SHA1, device(t, "d", 1)), time.Now()
	a := &answer{
		data: responseData{
			keyHash:      signer.keyHash,
			producedAt:   now,
			certificates: []*x509.Certificate{parseX509(t, cert)},
			responses: []singleResponse{
				{certID: id.Raw, status: statusNonIssued, thisUpdate: now, nextUpdate: now.Add(time.Minute)},
			},
		},
	}
	if a.signature, err = signer.sign(&a.data); err != nil {
		t.Fatal(err)
	}
	der := octets(t, signer, a)
	file := filepath.Join(t.TempDir(), "response.der")
	if err := os.WriteFile(file, der, 0o600); err != nil {
		t.Fatal(err)
	}
	out, code := run(t, openssl, "ocsp", "-respin", file, "-resp_text", "-VAfile", writePEM(t, "r.pem", cert))
	for _, want := range []string{
		// openssl's name for 1.3.6.1.5.5.7.48.1.9, from before RFC 6960
		"Response verify OK", "Cert Status: revoked", "certificateHold (0x6)", "Jan  1 00:00:00 1970 GMT", "valid:",
	} {
		if !strings.Contains(out, want) {
			t.Errorf("exit %d, no %q in:\n%s", code, want, out)
		}
	}
}

func TestPeerOCSPTool(t *testing.T) {
	ocsptool := testtier.Peer(t, "ocsptool")
	for name, key := range keys(t) {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, key)
			certs := s.certs
			if name != "P-256" {
				certs = certs[:1]
			}
			for _, c := range certs {
				for nonce, sent := range map[string]bool{"--nonce": true, "--no-nonce": false} {
					out, code := run(t, ocsptool, "--ask="+s.url, "--load-cert", c.file, "--load-issuer", c.file,
						"--load-signer", s.signer, nonce)
					t.Log(out)
					if !strings.Contains(out, "Verifying OCSP Response: Success") {
						t.Errorf("%s %s: exit %d\n%s", c.name, nonce, code, out)
					}
					if strings.Contains(out, "Nonce: ") != sent {
						t.Errorf("%s %s: nonce\n%s", c.name, nonce, out)
					}
					m := regexp.MustCompile(`Certificate Status: (\w+)`).FindStringSubmatch(out)
					if m == nil || m[1] != c.status {
						t.Errorf("%s %s: status %v\n%s", c.name, nonce, m, out)
					}
					if c.status == "revoked" &&
						!strings.Contains(out, "Revocation time: "+s.revokedAt.Format("Mon Jan 02 15:04:05 UTC 2006")) {
						t.Errorf("%s %s: revocation time\n%s", c.name, nonce, out)
					}
				}
			}
		})
	}
}

// TestPeerCurl sends plain and conditional GET requests, and fetches the responder certificate.
func TestPeerCurl(t *testing.T) {
	curl := testtier.Peer(t, "curl")
	s := newSite(t, newP256(t))
	c := s.certs[0]
	encoded := base64.StdEncoding.EncodeToString(newRequest(t, nil, certID(t, crypto.SHA256, c.der)))
	dir := t.TempDir()
	body, tags := filepath.Join(dir, "body"), filepath.Join(dir, "tags")
	for _, form := range []string{encoded, url.QueryEscape(encoded), url.PathEscape(encoded)} {
		out, code := run(t, curl, "-sS", "--path-as-is", "-o", body, "--etag-save", tags,
			"-w", "%{http_code} %{content_type}", s.url+"/"+form)
		der, err := os.ReadFile(body)
		if code != 0 || out != "200 "+responseType || err != nil {
			t.Fatalf("%s: exit %d %s %v", form, code, out, err)
		}
		if got, err := second.ParseResponseForCert(der, parseX509(t, c.der), nil); err != nil ||
			got.Status != second.Good {
			t.Errorf("%s: %v", form, err)
		}
	}
	if out, code := run(t, curl, "-sS", "--etag-compare", tags, "-o", body, "-w", "%{http_code}",
		s.url+"/"+encoded); code != 0 || out != "304" {
		t.Errorf("conditional: exit %d %s", code, out)
	}
	if out, code := run(t, curl, "-sS", "-I", s.url+"/"+encoded); code != 0 ||
		!strings.Contains(out, "Cache-Control: max-age=") {
		t.Errorf("HEAD: exit %d\n%s", code, out)
	}
	out, code := run(t, curl, "-sS", s.url+"/responder.pem")
	if pinned, err := os.ReadFile(s.signer); err != nil || code != 0 || !bytes.Equal([]byte(out), pinned) {
		t.Errorf("responder.pem: exit %d %v\n%s", code, err, out)
	}
}

// TestPeersDelegated checks that standard clients that trust only the CA accept responses about its certificates.
func TestPeersDelegated(t *testing.T) {
	openssl, ocsptool := testtier.Peer(t, "openssl"), testtier.Peer(t, "ocsptool")
	source, key, ca := newLedger(t, time.Now().Add(-20*time.Second)), newP256(t), newCA(t, "operator")
	cert := ca.issue(t, "gateway", 5, &newP256(t).PublicKey, nil)
	source.statuses[indexKey(ca.id(t, crypto.SHA1, cert))] = CertStatus{Known: true, State: Good}
	server := httptest.NewServer(responder(t, source, func(c *Config) {
		c.Key, c.Certificate = key, responderCertificate(t, key)
		c.Issuers = []Issuer{{Certificate: ca.der, Responder: ca.delegate(t, &key.PublicKey, nil)}}
	}))
	defer server.Close()
	caFile, file := writePEM(t, "ca.pem", ca.der), writePEM(t, "cert.pem", cert)
	out, code := run(t, openssl, "ocsp", "-url", server.URL, "-CAfile", caFile, "-issuer", caFile, "-cert", file)
	if code != 0 || !strings.Contains(out, "Response verify OK") || !strings.Contains(out, file+": good") {
		t.Errorf("openssl: exit %d\n%s", code, out)
	}
	out, code = run(t, ocsptool, "--ask="+server.URL, "--load-cert", file, "--load-issuer", caFile,
		"--load-trust", caFile)
	if code != 0 || !strings.Contains(out, "Verifying OCSP Response: Success") ||
		!strings.Contains(out, "Certificate Status: good") {
		t.Errorf("ocsptool: exit %d\n%s", code, out)
	}
}

// TestPeersPinnedKey checks that openssl keeps working with an earlier, even expired, certificate for the responder's
// key. In contrast, ocsptool pins the certificate itself and needs the new one, as docs/guides/gateway/ocsp.md says.
func TestPeersPinnedKey(t *testing.T) {
	openssl, ocsptool := testtier.Peer(t, "openssl"), testtier.Peer(t, "ocsptool")
	key := newP256(t)
	s := newSite(t, key)
	c := s.certs[0]
	for _, until := range []time.Time{time.Now().Add(time.Hour), time.Now().Add(-time.Hour)} {
		earlier, err := SelfSignedResponder(key, "Member A OCSP", until.Add(-168*time.Hour), until, rand.Reader)
		if err != nil {
			t.Fatal(err)
		}
		pinned := writePEM(t, "pinned.pem", earlier)
		out, code := run(t, openssl, "ocsp", "-url", s.url, "-VAfile", pinned, "-issuer", c.file, "-cert", c.file)
		if code != 0 || !strings.Contains(out, "Response verify OK") {
			t.Errorf("openssl, until %v: exit %d\n%s", until, code, out)
		}
		out, _ = run(t, ocsptool, "--ask="+s.url, "--load-cert", c.file, "--load-issuer", c.file,
			"--load-signer", pinned)
		if !strings.Contains(out, "Verifying OCSP Response: Failure") {
			t.Errorf("ocsptool, until %v: want a failure, as documented\n%s", until, out)
		}
	}
}
