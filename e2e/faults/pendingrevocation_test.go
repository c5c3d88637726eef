//go:build e2e

package faults

import (
	"context"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/internal/testtier"
)

// TestPendingRevocationSurvivesKill checks that a pending revocation is durable. A device revokes its certificate while
// only two of four members run, so the revocation cannot be ordered. Both members must report certificateHold by OCSP,
// and must report it with the same time immediately after a kill and restart. Once the other members return, the
// revocation must become final.
func TestPendingRevocationSurvivesKill(t *testing.T) {
	testtier.Soak(t)
	testtier.Peer(t, "openssl")
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	c := newCluster(t, ctx, 4)
	c.startAll()
	device := filepath.Join(t.TempDir(), "dev1")
	cert, policy := filepath.Join(device, "cert.pem"), filepath.Join(c.dir, "policy")
	c.run("quorate", "device", "new", "--org", "acme-cells", "--serial", "ACME-000001", "--out", device)
	c.run("quorate", "cert", "submit", "--node", c.members[0].url, "--policy", policy,
		"--signer", filepath.Join(c.dir, "orgs/acme-cells/line.key"), cert)
	c.awaitSameHeight()
	c.kill(2)
	c.kill(3)
	revoking, stop := context.WithCancel(ctx)
	revoke := exec.CommandContext(revoking, "quorate", "cert", "revoke", "--reason", "keyCompromise",
		"--node", c.members[0].url, "--policy", policy, "--signer", filepath.Join(device, "key.pem"), cert)
	if err := revoke.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { stop(); _ = revoke.Wait() }) // The command would wait for the revocation to be final.
	held := make([]string, 2)
	for i := range held {
		held[i] = c.awaitOCSP(i, cert, "certificateHold")
	}
	for i := range held {
		c.kill(i)
	}
	for i := range held {
		c.start(i)
	}
	for i := range held {
		c.ready(i)
		if now := c.ocsp(i, cert); now != held[i] {
			t.Errorf("%s changed its OCSP status after a kill:\nbefore: %s\nafter:  %s",
				c.members[i].name, held[i], now)
		}
	}
	c.start(2)
	c.start(3)
	for i := range c.members {
		c.awaitOCSP(i, cert, "keyCompromise")
	}
}

// run runs a command that must succeed.
func (c *cluster) run(name string, args ...string) string {
	c.t.Helper()
	out, err := exec.CommandContext(c.ctx, name, args...).CombinedOutput()
	if err != nil {
		c.t.Fatalf("%s %v: %v\n%s", name, args, err, out)
	}
	return string(out)
}

// ocsp returns the status, reason and revocation time that OpenSSL gets from member i for a certificate.
func (c *cluster) ocsp(i int, cert string) string {
	out, _ := exec.CommandContext(c.ctx, "openssl", "ocsp", "-issuer", cert, "-cert", cert,
		"-url", c.members[i].url+"/ocsp", "-noverify").CombinedOutput()
	var lines []string
	for line := range strings.Lines(string(out)) {
		line = strings.TrimSpace(line)
		if strings.HasPrefix(line, cert) || strings.HasPrefix(line, "Reason") ||
			strings.HasPrefix(line, "Revocation Time") {
			lines = append(lines, line)
		}
	}
	return strings.Join(lines, "; ")
}

// awaitOCSP polls member i until it reports the certificate as revoked for the given reason, and returns that status.
func (c *cluster) awaitOCSP(i int, cert, reason string) string {
	c.t.Helper()
	for {
		output := c.ocsp(i, cert)
		if strings.Contains(output, "revoked") && strings.Contains(output, reason) {
			return output
		}
		if c.ctx.Err() != nil {
			c.t.Fatalf("%s never reported %s; its last status was %q\n%s",
				c.members[i].name, reason, output, c.members[i].cmd.Stderr)
		}
		c.wait(50 * time.Millisecond)
	}
}
