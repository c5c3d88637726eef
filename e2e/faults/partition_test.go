//go:build e2e

package faults

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger/nodetest"
)

// relay puts a relay in front of each member's peer port. Call it before the members start.
func (c *cluster) relay() (relays []*nodetest.Relay) {
	c.t.Helper()
	addresses := map[string]string{}
	for _, p := range c.members {
		r, err := nodetest.NewRelay()
		if err != nil {
			c.t.Fatal(err)
		}
		c.t.Cleanup(r.Close)
		r.To(p.cfg.ListenPeers)
		relays, addresses[p.name] = append(relays, r), r.Address()
	}
	for _, p := range c.members {
		p.cfg.Peers = addresses
		if err := p.configure(); err != nil {
			c.t.Fatal(err)
		}
	}
	return relays
}

// until waits until a condition is true for every member.
func (c *cluster) until(what string, holds func(i int) bool) {
	c.t.Helper()
	for i, p := range c.members {
		for !holds(i) {
			if c.ctx.Err() != nil {
				c.t.Fatalf("timed out waiting until %s at %s\n%s", what, p.name, p.cmd.Stderr)
			}
			c.wait(20 * time.Millisecond)
		}
	}
}

// TestPartitionedCosigning checks that OCSP reports only final state. It blocks the exchange of votes and cosignatures
// between four members, while Raft continues to order blocks. During the partition every member must keep its earlier
// answers, and afterwards every member must give the new ones.
func TestPartitionedCosigning(t *testing.T) {
	testtier.Soak(t)
	testtier.Peer(t, "openssl")
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	c := newCluster(t, ctx, 4)
	relays := c.relay()
	c.startAll()

	dir, to := t.TempDir(), []string{"--policy", filepath.Join(c.dir, "policy")}
	for _, p := range c.members {
		to = append(to, "--node", p.url) // Forwarding to the leader is blocked too, so the client needs every URL.
	}
	device := func(name string) string {
		c.run("quorate", "device", "new", "--org", "acme-cells", "--serial", "ACME-"+name,
			"--out", filepath.Join(dir, name))
		return filepath.Join(dir, name, "cert.pem")
	}
	suspended, revoked, published := device("1"), device("2"), device("3")
	key := func(name string) string { return "--signer=" + filepath.Join(c.dir, "orgs/acme-cells", name+".key") }
	command := func(verb, cert string, keys ...string) []string {
		return append(append(append([]string{"cert", verb}, to...), keys...), cert)
	}
	c.run("quorate", command("submit", suspended, key("line"))...)
	c.run("quorate", command("submit", revoked, key("line"))...)
	c.awaitSameHeight()

	// expect checks the OCSP status of all three certificates at the given members.
	expect := func(when string, members []*process, ofSuspended, ofPublished, ofRevoked string) {
		t.Helper()
		for i, p := range members {
			for cert, want := range map[string]string{
				suspended: ofSuspended,
				published: ofPublished,
				revoked:   ofRevoked,
			} {
				if output := c.ocsp(i, cert); !strings.HasPrefix(output, cert+": "+want) {
					t.Errorf("%s: %s reports %q, want %q", when, p.name, output, want)
				}
			}
		}
	}
	const onHold, compromised = "revoked; Reason: certificateHold", "revoked; Reason: keyCompromise"
	// Ask only two members. A member caches its responses until the next height is final, and the cache could hide that
	// it reads state which is not final.
	expect("before", c.members[:2], "good", "unknown", "good")

	for _, r := range relays {
		r.BlockExchange(true)
	}
	ended := make(chan error, 3)
	for _, args := range [][]string{
		command("suspend", suspended, key("line")),
		command("submit", published, key("line")),
		command("revoke", revoked, "--reason=keyCompromise", key("admin-1"), key("admin-2")),
	} {
		go func() {
			out, err := exec.CommandContext(ctx, "quorate", args...).CombinedOutput()
			if err != nil {
				err = fmt.Errorf("%s: %w\n%s", args[0], err, out)
			}
			ended <- err
		}()
	}
	c.until("a block is ordered", func(i int) bool { h, err := c.health(i); return err == nil && h.Lag > 0 })
	tried := make([]int, len(relays))
	for i, r := range relays {
		tried[i] = r.Refused()
	}
	for again := true; again && !t.Failed(); { // Continue until each relay has refused five more attempts.
		expect("ordered, not final", c.members, "good", "unknown", "good")
		again = false
		for i, r := range relays {
			again = again || r.Refused() < tried[i]+5
		}
	}
	if len(ended) > 0 {
		t.Fatalf("a command returned although nothing was final: %v", <-ended)
	}

	for _, r := range relays {
		r.BlockExchange(false)
	}
	for range cap(ended) {
		if err := <-ended; err != nil {
			t.Error(err)
		}
	}
	c.awaitSameHeight()
	expect("final", c.members, onHold, "good", compromised)
	c.stopAndCheck()
}
