//go:build e2e

package revocation

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/e2e/harness"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/devnet/devnettest"
)

// TestOCSPOutlivesTheLineCA follows the guide two days before a vendor's CA expires, and asks OpenSSL a day after it.
func TestOCSPOutlivesTheLineCA(t *testing.T) {
	harness.Uses(t)
	testtier.Peer(t, "openssl")
	section := harness.Section(t, "../../docs/guides/gateway/ocsp.md", "## Keep OCSP when a vendor's CA expires")
	commands := harness.Lines(harness.Blocks(section, "sh")...)
	for _, trusted := range []string{"ca.pem", "root.pem"} {
		t.Run("the client trusts "+trusted, func(t *testing.T) {
			t.Parallel()
			var ahead atomic.Int64
			now := func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
			w := &world{Net: devnettest.StartWithClock(t, 1, now), t: t, dir: t.TempDir()}
			shell := func(command string) (string, error) {
				cmd := exec.Command("sh", "-ec", command)
				cmd.Dir = w.dir
				cmd.Env = append(os.Environ(), "QUORATE_NODE="+w.Nodes[0], "QUORATE_POLICY="+w.Policy)
				out, err := cmd.CombinedOutput()
				return string(out), err
			}
			for _, name := range []string{"admin-1", "admin-2"} {
				w.write(name+".key", testkit.Must(os.ReadFile(w.keyFile(vendor, name))))
			}

			key := devnettest.NewKey(t)
			expiring := caTemplate("ca", time.Now().AddDate(0, 0, 2))
			parent, parentKey := expiring, key
			script := commands
			if trusted == "root.pem" {
				parentKey = devnettest.NewKey(t)
				root := caTemplate("root", time.Now().AddDate(20, 0, 0))
				parent = sign(root, root, parentKey.Public(), parentKey)
				w.write("root.pem", ca.EncodeCertificate(parent.Raw))
				renewed := sign(caTemplate("ca", time.Now().AddDate(10, 0, 0)), parent, key.Public(), parentKey)
				w.write("renewed.pem", ca.EncodeCertificate(renewed.Raw))
				script = commands[1:]
			}
			// The node reads a CA's certificates in the order of their hashes. With several, it rarely guesses right.
			for range 4 {
				out := w.useCA(sign(expiring, parent, key.Public(), parentKey), key)
				if !strings.Contains(out, "with the same key") {
					t.Fatalf("org ca responders does not warn:\n%s", out)
				}
			}
			for _, serial := range []string{"ACME-1", "ACME-2"} {
				c := w.identity(&device{serial: serial}, devnettest.NewKey(t), true, year)
				w.operate(ledger.OpPublish, c.publication(), w.line())
				w.write(serial+".pem", ca.EncodeCertificate(c.Raw))
			}
			w.mustRun("cert revoke %s ACME-2.pem", w.adminFlags(vendor))
			expired := sign(caTemplate("ca", time.Now().Add(-time.Minute)), parent, key.Public(), parentKey)
			w.write("expired.pem", ca.EncodeCertificate(expired.Raw))
			out, err := shell("quorate org ca responders --key ca.key expired.pem")
			if err == nil || !strings.Contains(out, "with the same key") {
				t.Errorf("the refusal of an expired CA does not name the remedy:\n%s", out)
			}

			w.write("old.pem", ca.EncodeCertificate(w.ca.Raw))
			if out, err := shell(strings.Join(script, "\n")); err != nil || strings.Contains(out, "warning") {
				t.Fatalf("following the guide: %v\n%s", err, out)
			}
			ahead.Store(int64(72 * time.Hour))
			testkit.Eventually(t, "the node has a fresh checkpoint", func() bool {
				out, err = shell(fmt.Sprintf("openssl ocsp -issuer old.pem -cert ACME-1.pem -cert ACME-2.pem -url %s/ocsp -CAfile %s -attime %d -validity_period 999999",
					w.Nodes[0], trusted, now().Unix()))
				return !strings.Contains(out, "trylater")
			})
			if err != nil || !strings.Contains(out, "1.pem: good") || !strings.Contains(out, "2.pem: revoked") {
				t.Errorf("OCSP after the expiry: %v\n%s", err, out)
			}
		})
	}
}
