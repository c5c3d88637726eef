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

// TestKilledHold: a device's key revokes its certificate at one of two members that are left, so that nothing orders
// it. openssl is told that it is on hold, by both. Both are killed and started again: openssl is told the same at once,
// as since the same time. When the others are back it is revoked.
func TestKilledHold(t *testing.T) {
	testtier.Soak(t)
	testtier.Peer(t, "openssl")
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	c := newProcesses(t, ctx, 4)
	c.startAll()
	device := filepath.Join(t.TempDir(), "dev1")
	cert, policy := filepath.Join(device, "cert.pem"), filepath.Join(c.dir, "policy")
	c.run("quorate", "device", "new", "--org", "acme-cells", "--serial", "ACME-000001", "--out", device)
	c.run("quorate", "submit", "--node", c.members[0].url, "--policy", policy, "--signer", filepath.Join(c.dir, "orgs/acme-cells/line.key"), cert)
	c.level()
	c.kill(2)
	c.kill(3)
	revoking, stop := context.WithCancel(ctx)
	revoke := exec.CommandContext(revoking, "quorate", "revoke", "--reason", "keyCompromise", "--node", c.members[0].url, "--policy", policy, "--signer", filepath.Join(device, "key.pem"), cert)
	if err := revoke.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { stop(); _ = revoke.Wait() }) // it waits for an end that does not come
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
			t.Errorf("%s said, and says after it was killed:\n%s\n%s", c.members[i].name, held[i], now)
		}
	}
	c.start(2)
	c.start(3)
	for i := range c.members {
		c.awaitOCSP(i, cert, "keyCompromise")
	}
}

// run runs a command that must succeed.
func (c *processes) run(name string, args ...string) string {
	c.t.Helper()
	out, err := exec.CommandContext(c.ctx, name, args...).CombinedOutput()
	if err != nil {
		c.t.Fatalf("%s %v: %v\n%s", name, args, err, out)
	}
	return string(out)
}

// ocsp is what openssl is told about a certificate by a member: status, reason, and since when.
func (c *processes) ocsp(i int, cert string) string {
	out, _ := exec.CommandContext(c.ctx, "openssl", "ocsp", "-issuer", cert, "-cert", cert, "-url", c.members[i].url+"/ocsp", "-noverify").CombinedOutput()
	var lines []string
	for line := range strings.Lines(string(out)) {
		if line = strings.TrimSpace(line); strings.HasPrefix(line, cert) || strings.HasPrefix(line, "Reason") || strings.HasPrefix(line, "Revocation Time") {
			lines = append(lines, line)
		}
	}
	return strings.Join(lines, "; ")
}

// awaitOCSP asks a member until openssl is told a reason, and returns what it is told.
func (c *processes) awaitOCSP(i int, cert, reason string) string {
	c.t.Helper()
	for {
		said := c.ocsp(i, cert)
		if strings.Contains(said, "revoked") && strings.Contains(said, reason) {
			return said
		}
		if c.ctx.Err() != nil {
			c.t.Fatalf("%s never says %s; it says %q\n%s", c.members[i].name, reason, said, c.members[i].cmd.Stderr)
		}
		c.wait(50 * time.Millisecond)
	}
}
