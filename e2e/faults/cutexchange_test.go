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

// relay puts a relay before each member's port for peers. Before the members are started.
func (c *processes) relay() (relays []*nodetest.Relay) {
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

// until waits until something holds of every member.
func (c *processes) until(what string, holds func(i int) bool) {
	c.t.Helper()
	for i, p := range c.members {
		for !holds(i) {
			if c.ctx.Err() != nil {
				c.t.Fatalf("%s: never at %s\n%s", what, p.name, p.cmd.Stderr)
			}
			c.wait(20 * time.Millisecond)
		}
	}
}

// TestCutExchange cuts the exchange of votes and cosignatures between four processes, and leaves raft alone. What is
// ordered or waits meanwhile is final nowhere: for as long as the cut lasts openssl is told by every member what it was
// told before, and the new answer by every one after it. A revocation leans safe: whoever took it says at once that the
// certificate is on hold, and nobody says more than that.
func TestCutExchange(t *testing.T) {
	testtier.Soak(t)
	testtier.Peer(t, "openssl")
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	c := newProcesses(t, ctx, 4)
	relays := c.relay()
	c.startAll()

	dir, to := t.TempDir(), []string{"--policy", filepath.Join(c.dir, "policy")}
	for _, p := range c.members {
		to = append(to, "--node", p.url) // the way to the leader is cut, too: whoever asks finds it
	}
	device := func(name string) string {
		c.run("quorate", "device", "new", "--org", "acme-cells", "--serial", "ACME-"+name, "--out", filepath.Join(dir, name))
		return filepath.Join(dir, name, "cert.pem")
	}
	suspended, revoked, published := device("1"), device("2"), device("3")
	key := func(name string) string { return "--signer=" + filepath.Join(c.dir, "orgs/acme-cells", name+".key") }
	command := func(verb, cert string, keys ...string) []string {
		return append(append(append([]string{verb}, to...), keys...), cert)
	}
	c.run("quorate", command("submit", suspended, key("line"))...)
	c.run("quorate", command("submit", revoked, key("line"))...)
	c.level()

	// demand asks members about all three. What one says begins with the status.
	demand := func(when string, members []*process, ofSuspended, ofPublished string, ofRevoked ...string) {
		t.Helper()
		for i, p := range members {
			for cert, may := range map[string][]string{suspended: {ofSuspended}, published: {ofPublished}, revoked: ofRevoked} {
				said, ok := c.ocsp(i, cert), false
				for _, what := range may {
					ok = ok || strings.HasPrefix(said, cert+": "+what)
				}
				if !ok {
					t.Errorf("%s: %s says %q, not %q", when, p.name, said, may)
				}
			}
		}
	}
	const onHold, compromised = "revoked; Reason: certificateHold", "revoked; Reason: keyCompromise"
	// Not all: what a member has answered it keeps until the next height is final, and that could hide that it looks at
	// what is not.
	demand("before", c.members[:2], "good", "unknown", "good")

	for _, r := range relays {
		r.CutExchange(true)
	}
	ended := make(chan error, 3)
	for _, args := range [][]string{command("suspend", suspended, key("line")), command("submit", published, key("line")),
		command("revoke", revoked, "--reason=keyCompromise", key("admin-1"), key("admin-2"))} {
		go func() {
			out, err := exec.CommandContext(ctx, "quorate", args...).CombinedOutput()
			if err != nil {
				err = fmt.Errorf("%s: %w\n%s", args[0], err, out)
			}
			ended <- err
		}()
	}
	c.until("something is ordered", func(i int) bool { h, err := c.health(i); return err == nil && h.Lag > 0 })
	for i := 0; !strings.HasPrefix(c.ocsp(i%len(c.members), revoked), revoked+": "+onHold); i++ {
		if ctx.Err() != nil {
			t.Fatal("a revocation was taken, and no member says so")
		}
	}
	tried := make([]int, len(relays))
	for i, r := range relays {
		tried[i] = r.Refused()
	}
	for again := true; again && !t.Failed(); { // while the others try each member in vain five times more
		demand("ordered, not final", c.members, "good", "unknown", "good", onHold)
		again = false
		for i, r := range relays {
			again = again || r.Refused() < tried[i]+5
		}
	}
	if len(ended) > 0 {
		t.Fatalf("somebody was told an end while nothing was final: %v", <-ended)
	}

	for _, r := range relays {
		r.CutExchange(false)
	}
	for range cap(ended) {
		if err := <-ended; err != nil {
			t.Error(err)
		}
	}
	c.level()
	demand("final", c.members, onHold, "good", compromised)
	c.end()
}
