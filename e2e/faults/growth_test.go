//go:build e2e

package faults

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/e2e/harness"
	"github.com/quorate-pki/quorate/internal/freeport"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/governance"
	"github.com/quorate-pki/quorate/programs/installation"
)

// TestGrowth grows a ledger from "quorate init" to five members, and shrinks it until only the last newcomer is left.
// A vendor publishes and revokes throughout, and one node is killed at each change of the members. No member's file is
// edited, except that of a member that moves, and no node restarts unless the test has killed it.
func TestGrowth(t *testing.T) {
	testtier.Soak(t)
	ctx, cancel := context.WithTimeout(t.Context(), 15*time.Minute)
	defer cancel()
	g := newGrowth(t, ctx, "ca-a", "ca-b", "ca-c", "ca-d", "ca-e")
	g.found()
	gateway := g.startGateway()
	load := newWorkload(g.cluster)
	defer load.stop()
	load.wg.Go(func() { load.publish(0) })
	load.wg.Go(load.revoke)
	load.wg.Go(load.ask)
	load.awaitProgress()

	for i, victim := range []int{0, 2, 1, 0} { // The second victim is the newcomer itself.
		g.add(i+1, victim)
		load.awaitProgress()
	}
	// Four of five members are a quorum, so each of these steps needs the newest member, and then the one that moved.
	g.without(0, load.awaitProgress)
	g.move(2)
	g.without(3, load.awaitProgress)
	for i, victim := range []int{1, 4, 3, 4} {
		g.remove(i, victim)
		load.awaitProgress()
	}
	load.stop()

	last := g.members[4]
	for part := range slices.Chunk(load.published, ledger.MaxOperations) {
		load.checkAt(last.name, load.client(4, false), part)
	}
	g.quorate("cert", "verify", "--receipt", "first/cert.pem.tlog-proof", "--published-only", "first/cert.pem")
	g.quorate("cert", "status", "first/cert.pem")
	g.checkGateway(gateway, load)
	g.checkFiles()
	t.Logf("%d certificates published, %d revoked, %d requests with an unknown outcome",
		len(load.published), load.revoked, load.unknown)
}

// A growth is a cluster whose members come and go. Each has a folder of its name in the cluster's directory. The file
// "policy" there stays the founder's first trust policy.
type growth struct {
	*cluster
	port    int              // the first member's first port
	current []int            // the members, as indexes
	files   map[int][]byte   // each member's configuration, as it must remain
	logs    map[int]*nodeLog // of the running nodes
}

func newGrowth(t *testing.T, ctx context.Context, names ...string) *growth {
	harness.Uses(t)
	port, err := freeport.Range((len(names) + 1) * installation.PortCount)
	testkit.Check(t, err)
	c := &cluster{t: t, ctx: ctx, dir: t.TempDir()}
	g := &growth{cluster: c, port: port, files: map[int][]byte{}, logs: map[int]*nodeLog{}}
	for i, name := range names {
		c.members = append(c.members, &process{
			name:   name,
			config: filepath.Join(c.dir, name, installation.ConfigName),
			url:    "http://127.0.0.1:" + g.portOf(i, 0),
		})
	}
	t.Cleanup(func() {
		for i, p := range c.members {
			if c.kill(i); t.Failed() && g.logs[i] != nil {
				t.Logf("the log of %s ends with:\n%s", p.name, g.logs[i])
			}
		}
	})
	return g
}

func (g *growth) portOf(member, offset int) string {
	return strconv.Itoa(g.port + member*installation.PortCount + offset)
}

// command returns a command that asks the current members, and trusts the first trust policy.
func (g *growth) command(args ...string) *exec.Cmd {
	var nodes string
	for _, i := range g.current {
		nodes += g.members[i].url + " "
	}
	cmd := exec.CommandContext(g.ctx, "quorate", args...)
	cmd.Dir = g.dir
	cmd.Env = append(cmd.Environ(), "QUORATE_CONFIG="+filepath.Join(g.dir, "contexts.json"), "QUORATE_NODE="+nodes,
		"QUORATE_POLICY=policy")
	return cmd
}

// quorate runs a command that must succeed, and returns its standard output.
func (g *growth) quorate(args ...string) []byte {
	g.t.Helper()
	cmd, stderr := g.command(args...), new(bytes.Buffer)
	cmd.Stderr = stderr
	out, err := cmd.Output()
	if err != nil {
		g.t.Fatalf("quorate %v: %v\n%s%s", args, err, out, stderr)
	}
	return out
}

// until waits for a condition.
func (g *growth) until(what string, done func() bool) {
	g.t.Helper()
	for !done() {
		if g.wait(100 * time.Millisecond); g.ctx.Err() != nil {
			g.t.Fatalf("timed out waiting until %s", what)
		}
	}
}

// A nodeLog keeps the end of a node's log, and can kill the node at the moment in which it logs a change of members.
type nodeLog struct {
	mu     sync.Mutex
	tail   tail
	victim *os.Process // nil unless it is to be killed
}

// Write implements io.Writer.
func (l *nodeLog) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.victim != nil && bytes.Contains(p, []byte("the members changed")) {
		_ = l.victim.Kill() // It fails only if the node has ended, which the test notices.
		l.victim = nil
	}
	return l.tail.Write(p)
}

func (l *nodeLog) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.tail.String()
}

// serve starts a member's daemon.
func (g *growth) serve(i int) {
	p := g.members[i]
	g.logs[i] = new(nodeLog)
	p.cmd = g.command("serve", "--config", p.config)
	p.cmd.Stderr = g.logs[i]
	testkit.Check(g.t, p.cmd.Start())
	if g.files[i] == nil {
		g.files[i] = g.readConfig(i)
	}
}

func (g *growth) readConfig(i int) []byte {
	data, err := os.ReadFile(g.members[i].config)
	testkit.Check(g.t, err)
	return data
}

// awaitSet waits until the current members' nodes are healthy and have the member set with the given number.
func (g *growth) awaitSet(number uint64) {
	g.t.Helper()
	for _, i := range g.current {
		g.until(fmt.Sprintf("%s has member set %d", g.members[i].name, number), func() bool {
			h, err := g.health(i)
			return err == nil && h.OK && h.MemberSet == number
		})
	}
}

// memberSet returns the current member set.
func (g *growth) memberSet() (set governance.MemberSet) {
	testkit.Check(g.t, json.Unmarshal(g.quorate("gov", "member", "list", "--json"), &set))
	return set
}

// join runs "quorate join" with the fingerprint from up to two current members.
func (g *growth) join(name string, flags ...string) {
	fingerprint := g.memberSet().Fingerprint
	for _, i := range g.current[:min(2, len(g.current))] {
		flags = append(flags, "--confirmed", g.members[i].name+"="+fingerprint)
	}
	g.quorate(append([]string{"join", name, "--org", name}, flags...)...)
}

// found starts the founder with its service, admits the workload's vendor, and publishes a first certificate.
func (g *growth) found() {
	g.quorate("init", "ca-a", "--org", "ca-a", "--dns", "ca-a.example", "--host", "localhost", "--port", g.portOf(0, 0))
	policy, err := os.ReadFile(filepath.Join(g.dir, "ca-a", installation.PolicyFile))
	testkit.Check(g.t, err)
	testkit.Check(g.t, os.WriteFile(filepath.Join(g.dir, "policy"), policy, 0o644))
	g.current = []int{0}
	g.serve(0)
	g.awaitSet(1)

	const keys = "orgs/acme-cells/"
	for _, name := range []string{"admin-1", "admin-2", "line"} {
		g.quorate("key", "new", keys+name)
	}
	g.join("acme-cells", "--vendor", "--namespace", "serial:ACME-", "--namespace", "dns:acme-cells.example",
		"--admin", keys+"admin-1.pub", "--admin", keys+"admin-2.pub", "--admins-needed", "2")
	g.quorate("gov", "propose", g.signer(0), "--yes", "acme-cells/application")
	g.quorate("org", "key", "register", "--org", "acme-cells",
		"--signer", keys+"admin-1.key", "--signer", keys+"admin-2.key", keys+"line.key")
	g.quorate("device", "new", "--org", "acme-cells", "--serial", "ACME-000001", "--out", "first")
	g.quorate("cert", "submit", "--signer", keys+"line.key", "first/cert.pem")
}

func (g *growth) signer(i int) string {
	return "--signer=" + filepath.Join(g.members[i].name, installation.GovernanceKey)
}

// add makes a newcomer a member with "quorate join", one file and one vote.
func (g *growth) add(i, victim int) {
	name, flags := g.members[i].name, []string{"--host", "localhost", "--port", g.portOf(i, 0)}
	if len(g.current) == 1 {
		flags = append(flags, "--delay", "0s")
	}
	g.join(name, flags...)
	g.serve(i)
	g.change(victim, append(slices.Clone(g.current), i), "gov", "propose", "--yes", name+"/application")
}

// remove votes a member out, and waits until its node has stopped.
func (g *growth) remove(i, victim int) {
	p := g.members[i]
	next := slices.DeleteFunc(slices.Clone(g.current), func(other int) bool { return other == i })
	g.change(victim, next, "gov", "member", "remove", p.name)
	g.until(p.name+" has noticed its removal", func() bool {
		return bytes.Contains([]byte(g.logs[i].String()), []byte("this member was removed"))
	})
	if i == 0 { // The founder's service outlives its node.
		testkit.Check(g.t, p.cmd.Process.Signal(os.Interrupt))
	}
	_ = p.cmd.Wait() // A daemon with only a node exits with an error that says why.
	p.cmd = nil
}

// change proposes a member set with a command, and approves it. It kills the victim's node when that learns of the
// change, and starts it again.
func (g *growth) change(victim int, next []int, propose ...string) {
	number := g.memberSet().Number + 1
	log := g.logs[victim]
	log.mu.Lock()
	log.victim = g.members[victim].cmd.Process
	log.mu.Unlock()

	var voting sync.WaitGroup
	defer voting.Wait()
	voting.Go(func() { g.vote(propose) })
	_ = g.members[victim].cmd.Wait() // The error only reports the signal.
	log.mu.Lock()
	killed := log.victim == nil
	log.mu.Unlock()
	if g.members[victim].cmd = nil; !killed {
		g.t.Fatalf("%s ended before member set %d", g.members[victim].name, number)
	}
	g.serve(victim)
	voting.Wait()
	g.current = next
	g.awaitSet(number)
	g.t.Logf("member set %d has %d members; %s was killed", number, len(next), g.members[victim].name)
}

// vote proposes a change, and lets the newest members approve it until it is decided. A crash can swallow the answer to
// the deciding vote, so the caller checks the outcome.
func (g *growth) vote(propose []string) {
	voters := slices.Clone(g.current)
	slices.Reverse(voters)
	var result struct {
		Proposal uint64
		Status   struct{ State string }
	}
	args := propose
	for _, i := range append(voters[:1:1], voters...) {
		out, err := g.command(append(args, g.signer(i), "--json")...).Output()
		if err != nil || json.Unmarshal(out, &result) != nil {
			g.t.Logf("quorate %v: %v\n%s", args, err, out)
			return
		}
		if result.Status.State == ledger.ProposalInForce.String() {
			return
		}
		args = []string{"gov", "approve", strconv.FormatUint(result.Proposal, 10)}
	}
}

// without kills a member's node, calls while, and starts the node again.
func (g *growth) without(i int, while func()) {
	number := g.memberSet().Number
	g.kill(i)
	while()
	while() // The first call may have seen a block from before the kill.
	g.serve(i)
	g.awaitSet(number)
}

// move gives a member another peer port. Only its own file changes.
func (g *growth) move(i int) {
	number := g.memberSet().Number
	g.kill(i)
	moved := bytes.ReplaceAll(g.files[i], []byte(":"+g.portOf(i, 1)+`"`), []byte(":"+g.portOf(i, 6)+`"`))
	if bytes.Equal(moved, g.files[i]) {
		g.t.Fatalf("the peer port is not in %s", g.members[i].config)
	}
	g.files[i] = moved
	testkit.Check(g.t, os.WriteFile(g.members[i].config, moved, 0o600))
	g.serve(i)
	g.awaitSet(number)
}

// checkFiles checks that no command has changed a member's configuration.
func (g *growth) checkFiles() {
	for i, want := range g.files {
		if !bytes.Equal(g.readConfig(i), want) {
			g.t.Errorf("%s has changed", g.members[i].config)
		}
	}
}

// startGateway starts a gateway with the first trust policy, and returns the URL of its forward auth.
func (g *growth) startGateway() string {
	address := "127.0.0.1:" + g.portOf(len(g.members), 0)
	var nodes []string
	for _, p := range g.members {
		nodes = append(nodes, p.url)
	}
	config, err := json.Marshal(map[string]any{
		"nodes": nodes, "policy": "policy", "state": "gateway-state",
		"rules":        []any{map[string]any{"vendors": []string{"acme-cells"}}},
		"forward_auth": map[string]string{"listen": address, "format": "rfc9440"},
	})
	testkit.Check(g.t, err)
	testkit.Check(g.t, os.WriteFile(filepath.Join(g.dir, "gateway.json"), config, 0o600))
	cmd := g.command("gateway", "--config", "gateway.json")
	testkit.Check(g.t, cmd.Start())
	g.t.Cleanup(func() { _ = cmd.Wait() }) // The test's context has ended by then, which kills it.
	return "http://" + address
}

// checkGateway checks that the gateway admits the newest good device, and refuses the newest revoked one.
func (g *growth) checkGateway(url string, load *workload) {
	var good, revoked *trackedCert
	for _, x := range load.published {
		if x.revoked {
			revoked = x
		} else if !x.revocationSent {
			good = x
		}
	}
	if good == nil || revoked == nil {
		g.t.Fatal("the workload left no good certificate, or no revoked one")
	}
	for x, want := range map[*trackedCert]string{good: "200 OK", revoked: "403 Forbidden peer-revoked"} {
		g.until("the gateway answers "+want, func() bool {
			req, _ := http.NewRequestWithContext(g.ctx, http.MethodGet, url, nil) // The URL is valid.
			req.Header.Set("Client-Cert", ":"+base64.StdEncoding.EncodeToString(x.der)+":")
			resp, err := http.DefaultClient.Do(req)
			if err != nil {
				return false
			}
			defer resp.Body.Close()
			return resp.Status == want || resp.Status+" "+resp.Header.Get("X-Quorate-Reason") == want
		})
	}
}
