//go:build e2e

package clocks

import (
	"path/filepath"
	"testing"

	"github.com/quorate-pki/quorate/e2e/harness"
	"github.com/quorate-pki/quorate/internal/freeport"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
)

// TestOwnCA has the owner of a sole CA use the root's key while the clock is ahead. The daemon cannot replace what that
// key has signed, so it must print the repairs.
func TestOwnCA(t *testing.T) {
	testtier.Soak(t)
	harness.Uses(t)
	for _, peer := range []string{"bash", "faketime", "openssl", "curl", "jq", "certbot", "pki"} {
		testtier.Peer(t, peer)
	}
	programs := t.TempDir()
	testkit.Check(t, harness.BuildWithClock("quorate", filepath.Join(programs, "quorate")))

	const makeDefault = "authority issuer default"
	for _, c := range []struct {
		name          string
		before, ahead string // scripts; the daemon runs from the end of the first that is not empty
		repairs       []string
	}{
		{"init", "", "init", []string{"authority root rotate", makeDefault}},
		{"root-crl", "init", "renew_root_crl", []string{"authority root crl"}},
		{"new-issuer", "init", "replace_issuer", []string{makeDefault}},
		{"renewed-issuer", "init", "renew_issuer", []string{makeDefault}},
		{"only-issuer", "init", "replace_issuer; retire_issuer", []string{"authority issuer request", makeDefault}},
		{"new-root", "init", "replace_root", []string{makeDefault}},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newWorld(t, programs)
			ca := &machine{org: "ca", port: testkit.Must(freeport.Range(10))}
			ca.row = row{name: "ca", daemon: serve, probes: "no_warnings", sole: true}
			w.add(ca)
			if c.before != "" {
				w.must(ca, c.before)
				w.start(ca)
				w.check("on the first day", w.machines, nil)
			}
			w.setClocks(200*day, w.machines)
			if c.before == "" {
				w.must(ca, c.ahead)
				w.start(ca)
			} else {
				w.check("once the clock is ahead", w.machines, nil)
				w.must(ca, c.ahead)
			}
			w.must(ca, "within 60 ready; sign ahead.pem")
			w.stop(ca)
			w.setClocks(0, w.machines)
			w.start(ca)
			w.check("afterwards", w.machines, append(c.repairs, afterAWrongClock...))
			if t.Failed() {
				return
			}

			// The configuration still names the first issuer, which must not matter at the next start.
			w.stop(ca)
			w.start(ca)
			client := &machine{org: ca.org, port: ca.port}
			client.row = row{name: "client", probes: asAdmin + "acme cmp_ir est scep revocation root_crl audit_trail"}
			w.add(client)
			w.must(client, "within 60 ready; become_client")
			var forContext []string
			if c.before == "" { // Its policy is from the wrong clock.
				forContext = []string{"policy fetch"}
			}
			w.check("after the repairs", w.machines, forContext)
		})
	}
}
