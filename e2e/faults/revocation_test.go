//go:build e2e

package faults

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
)

// TestRevocationWithoutQuorum runs every kind of command that revokes while only two of four members run. Each must say
// that nothing is revoked yet, and OCSP must still answer good. A command that is still waiting when the other members
// return must get its revocation final, and so must one that is run again.
func TestRevocationWithoutQuorum(t *testing.T) {
	testtier.Soak(t)
	testtier.Peer(t, "openssl")
	ctx, cancel := context.WithTimeout(t.Context(), 4*time.Minute)
	defer cancel()
	c := newCluster(t, ctx, 4)
	c.startAll()
	dir := t.TempDir()
	quorate := func(args ...string) []string {
		return append(args, "--node", c.members[0].url, "--policy", filepath.Join(c.dir, "policy"))
	}
	key := func(name string) string { return filepath.Join(c.dir, "orgs/acme-cells", name+".key") }
	byAdmins := func(args ...string) []string {
		return quorate(append(args, "--signer", key("admin-1"), "--signer", key("admin-2"))...)
	}
	device := func(name string) string {
		cert := filepath.Join(dir, name, "cert.pem")
		c.run("quorate", "device", "new", "--org", "acme-cells", "--serial", "ACME-"+name, "--out", filepath.Dir(cert))
		c.run("quorate", quorate("cert", "submit", "--signer", key("line"), cert)...)
		return cert
	}
	awaited, repeated, offer := device("1"), device("2"), filepath.Join(dir, "stolen.offer")
	c.run("quorate", byAdmins("cert", "revoke", "--offer", offer, "--reason", "keyCompromise", repeated)...)
	linePublic := filepath.Join(dir, "line.pub")
	testkit.Check(t, os.WriteFile(linePublic, []byte(c.run("quorate", "key", "public", key("line"))), 0o600))
	c.awaitSameHeight()
	c.kill(2)
	c.kill(3)

	var commands sync.WaitGroup
	for _, args := range [][]string{
		byAdmins("cert", "revoke", "--reason", "keyCompromise", repeated),
		byAdmins("batch", "revoke", strings.Repeat("00", 20)),
		byAdmins("org", "key", "revoke", "--from-index", "1000", linePublic),
		quorate("cert", "revoke", "--signer", filepath.Join(dir, "2", "key.pem")),
		quorate("sign", "--submit", offer),
	} {
		commands.Go(func() {
			out, err := exec.CommandContext(ctx, "quorate", append(args, "--wait", "1s")...).CombinedOutput()
			if err == nil || !strings.Contains(string(out), "Not revoked yet") {
				t.Errorf("%v without a quorum: %v\n%s", args, err, out)
			}
		})
	}
	commands.Wait()
	for i := range 2 {
		if got := c.ocsp(i, repeated); got != repeated+": good" {
			t.Errorf("%s reports a revocation that is not final: %s", c.members[i].name, got)
		}
	}

	commands.Go(func() {
		args := byAdmins("cert", "revoke", "--reason", "keyCompromise", awaited)
		if out, err := exec.CommandContext(ctx, "quorate", args...).CombinedOutput(); err != nil {
			t.Errorf("the command that waits for the quorum: %v\n%s", err, out)
		}
	})
	c.start(2)
	c.start(3)
	commands.Wait()
	c.run("quorate", byAdmins("cert", "revoke", "--reason", "keyCompromise", repeated)...)
	for i := range c.members {
		c.awaitOCSP(i, awaited, "keyCompromise")
		c.awaitOCSP(i, repeated, "keyCompromise")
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

// awaitOCSP polls member i until it reports the certificate as revoked for the given reason.
func (c *cluster) awaitOCSP(i int, cert, reason string) {
	c.t.Helper()
	for {
		output := c.ocsp(i, cert)
		if strings.Contains(output, "revoked") && strings.Contains(output, reason) {
			return
		}
		if c.ctx.Err() != nil {
			c.t.Fatalf("%s never reported %s; its last status was %q\n%s",
				c.members[i].name, reason, output, c.members[i].cmd.Stderr)
		}
		c.wait(50 * time.Millisecond)
	}
}
