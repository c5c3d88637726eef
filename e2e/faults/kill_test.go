//go:build e2e

package faults

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/e2e/harness"
	"github.com/quorate-pki/quorate/internal/freeport"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger/fsck"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
	"github.com/quorate-pki/quorate/programs/installation/recovery"
	"github.com/quorate-pki/quorate/programs/member"
)

// TestKill checks that nothing acknowledged is lost when members crash. It runs four members under load, and at random
// moments kills one, the leader or two at once, or pauses one. Afterwards every member must prove every result that a
// client received. QUORATE_KILLS sets the number of kills; see docs/testing.md.
func TestKill(t *testing.T) {
	testtier.Soak(t)
	kills := 10
	if testtier.Long() {
		kills = 200
	}
	if os.Getenv("QUORATE_KILLS") != "" {
		n, err := strconv.Atoi(os.Getenv("QUORATE_KILLS"))
		if err != nil {
			t.Fatal(err)
		}
		kills = n
	}
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute+time.Duration(kills)*10*time.Second)
	defer cancel()
	c := newCluster(t, ctx, 4)
	c.startAll()
	load := newWorkload(c)
	load.start()
	rng := rand.New(rand.NewPCG(ledgertest.Seed(t), 1))
	load.awaitProgress()
	for done := 0; done < kills && !t.Failed(); {
		done += c.injectFault(rng)
		if rng.IntN(3) == 0 {
			load.awaitProgress() // Otherwise the next fault overlaps with the recovery from this one.
		}
	}
	load.awaitProgress()
	load.stop()
	load.check()
	c.stopAndCheck()
	t.Logf("%d kills (%d of a leader, %d of two members at once), %d pauses (%d of a leader that was replaced); "+
		"%d certificates published, %d revoked, %d requests with an unknown outcome",
		c.kills, c.leaders, c.pairs, c.pauses, c.replacedLeaders, len(load.published), load.revoked, load.unknown)
	t.Logf("%d linearizable histories with %d operations, including %d reads of the newest state",
		load.histories, load.operations, load.newestReads)
	if load.revoked == 0 || load.histories == 0 || load.newestReads == 0 {
		t.Error("the workload completed no revocation, no history or no read of the newest state")
	}
	if kills >= 200 && (c.leaders == 0 || c.pairs == 0 || c.pauses == 0 || c.replacedLeaders == 0) {
		t.Error("one kind of fault never occurred")
	}
}

// A cluster is a consortium in which each member is a separate process.
type cluster struct {
	t               *testing.T
	ctx             context.Context
	dir             string
	members         []*process
	kills           int
	leaders         int // kills of a leader
	pairs           int // kills of two members at once
	pauses          int
	replacedLeaders int // pauses of a leader during which another was elected
}

type process struct {
	name, config, url string
	cfg               member.Config // the section "node" of the file config
	cmd               *exec.Cmd
	lines             chan string // the lines of its standard output
}

// newCluster bootstraps a consortium of n members and writes a configuration file for each.
func newCluster(t *testing.T, ctx context.Context, n int) *cluster {
	harness.Uses(t)
	t.Helper()
	c := &cluster{t: t, ctx: ctx, dir: filepath.Join(t.TempDir(), "q")}
	g, err := bootstrap.ReadGenesisFile("", n)
	if err == nil {
		err = bootstrap.Create(c.dir, g, time.Now())
	}
	if err != nil {
		t.Fatal(err)
	}
	raw, err := os.ReadFile(filepath.Join(c.dir, bootstrap.GenesisName))
	if err != nil {
		t.Fatal(err)
	}
	set, err := bootstrap.GenesisMembers(raw)
	if err != nil {
		t.Fatal(err)
	}
	ports, err := freeport.Find(2 * n)
	if err != nil {
		t.Fatal(err)
	}
	peers := map[string]string{}
	for i, m := range set.Members {
		peers[m.Name] = ports[n+i]
	}
	for i, m := range set.Members {
		p := &process{name: m.Name, config: bootstrap.MemberPath(c.dir, m.Name, bootstrap.ConfigName),
			url: "http://" + ports[i]}
		p.cfg = member.Config{
			Member:      m.Name,
			Listen:      ports[i],
			ListenPeers: peers[m.Name],
			Peers:       peers,
		}
		p.cfg.Locate(filepath.Dir(p.config))
		p.cfg.Limits.Exempt = []string{"127.0.0.1"} // The load comes from here, and abuse from another address.
		if err := p.configure(); err != nil {
			t.Fatal(err)
		}
		c.members = append(c.members, p)
	}
	t.Cleanup(func() {
		for i := range c.members {
			c.kill(i)
		}
	})
	return c
}

// configure writes the member's configuration file, which takes effect at its next start.
func (p *process) configure() error {
	data, err := json.Marshal(map[string]any{"node": p.cfg})
	if err != nil {
		return err
	}
	return os.WriteFile(p.config, data, 0o600)
}

func (c *cluster) start(i int) {
	p := c.members[i]
	p.cmd = exec.Command("quorate", "node", "--config", p.config)
	p.cmd.Stderr = &tail{}
	out, err := p.cmd.StdoutPipe()
	if err == nil {
		err = p.cmd.Start()
	}
	if err != nil {
		c.t.Fatal(err)
	}
	lines := make(chan string, 16)
	p.lines = lines
	go func() {
		defer close(lines)
		for s := bufio.NewScanner(out); s.Scan(); {
			lines <- s.Text()
		}
	}()
}

// ready waits until a member serves clients.
func (c *cluster) ready(i int) {
	p := c.members[i]
	select {
	case line, ok := <-p.lines:
		if !ok || !strings.HasPrefix(line, "ready ") {
			c.t.Fatalf("%s did not start: %q\n%s", p.name, line, p.cmd.Stderr)
		}
	case <-c.ctx.Done():
		c.t.Fatalf("%s is not ready\n%s", p.name, p.cmd.Stderr)
	}
}

// startAll starts the members that are not running, and waits until they serve clients.
func (c *cluster) startAll() {
	var begun []int
	for i, p := range c.members {
		if p.cmd == nil {
			c.start(i)
			begun = append(begun, i)
		}
	}
	for _, i := range begun {
		c.ready(i)
	}
}

// kill stops a member with SIGKILL.
func (c *cluster) kill(i int) {
	p := c.members[i]
	if p.cmd == nil {
		return
	}
	_ = p.cmd.Process.Kill()
	_ = p.cmd.Wait() // The error only reports the signal.
	p.cmd = nil
}

// injectFault kills or pauses random members and lets them recover. It returns the number of members killed.
func (c *cluster) injectFault(rng *rand.Rand) int {
	victims := rng.Perm(len(c.members))[:1]
	switch r := rng.IntN(20); {
	case r < 1:
		c.pauseLeader()
		return 0
	case r < 4:
		c.pause(victims[0], func() { c.wait(time.Duration(rng.IntN(1500)) * time.Millisecond) })
		return 0
	case r < 8:
		if leader, ok := c.leader(0); ok {
			victims = []int{leader}
			c.leaders++
		}
	case r < 10:
		victims = rng.Perm(len(c.members))[:2]
		c.pairs++
	}
	c.wait(time.Duration(rng.IntN(400)) * time.Millisecond)
	for _, i := range victims {
		c.kill(i)
	}
	c.wait(time.Duration(rng.IntN(400)) * time.Millisecond)
	for _, i := range victims {
		c.start(i)
	}
	for _, i := range victims {
		c.ready(i)
	}
	c.kills += len(victims)
	return len(victims)
}

// wait sleeps for d, or until the test's deadline.
func (c *cluster) wait(d time.Duration) {
	select {
	case <-time.After(d):
	case <-c.ctx.Done():
	}
}

// pause suspends a member with SIGSTOP, calls while, and resumes the member.
func (c *cluster) pause(i int, while func()) {
	p := c.members[i].cmd.Process
	if err := p.Signal(syscall.SIGSTOP); err != nil {
		c.t.Fatal(err)
	}
	while()
	if err := p.Signal(syscall.SIGCONT); err != nil {
		c.t.Fatal(err)
	}
	c.pauses++
}

// pauseLeader suspends the leader until another is elected. When it resumes, it still believes that it is the leader.
func (c *cluster) pauseLeader() {
	asleep, ok := c.leader(0)
	if !ok {
		return
	}
	c.pause(asleep, func() {
		for enough := time.Now().Add(10 * time.Second); time.Now().Before(enough) &&
			c.ctx.Err() == nil; c.wait(50 * time.Millisecond) {
			if now, ok := c.leader((asleep + 1) % len(c.members)); ok && now != asleep {
				c.replacedLeaders++
				return
			}
		}
	})
}

// health returns a member's readiness report.
func (c *cluster) health(i int) (h wire.Health, err error) {
	ctx, cancel := context.WithTimeout(c.ctx, 5*time.Second)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, c.members[i].url+"/readyz", nil)
	if err != nil {
		return h, err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return h, err
	}
	defer resp.Body.Close()
	return h, json.NewDecoder(resp.Body).Decode(&h)
}

// leader returns the leader as the given member reports it.
func (c *cluster) leader(by int) (int, bool) {
	h, err := c.health(by)
	for i, p := range c.members {
		if err == nil && h.Orderer.Leader == p.name {
			return i, true
		}
	}
	return 0, false
}

// awaitSameHeight waits until all members are healthy and have the same final height.
func (c *cluster) awaitSameHeight() {
	for {
		heights, well := map[uint64]bool{}, true
		var last []string
		for i, p := range c.members {
			h, err := c.health(i)
			well = well && err == nil && h.OK && h.Lag == 0
			heights[h.Final] = true
			last = append(last, fmt.Sprintf("%s: final %d of %d, diverged %q, errors %q %q, %v",
				p.name, h.Final, h.Height, h.Diverged, h.Error, h.Orderer.Error, err))
			if h.Diverged != "" {
				c.t.Fatalf("%s diverged: %s", p.name, h.Diverged)
			}
		}
		if well && len(heights) == 1 {
			return
		}
		select {
		case <-time.After(50 * time.Millisecond):
		case <-c.ctx.Done():
			c.t.Fatalf("the members did not reach the same height:\n%s", strings.Join(last, "\n"))
		}
	}
}

// stopAndCheck stops all members with SIGTERM, and checks their data directories.
func (c *cluster) stopAndCheck() {
	for _, p := range c.members {
		if err := p.cmd.Process.Signal(syscall.SIGTERM); err != nil {
			c.t.Fatal(err)
		}
	}
	for _, p := range c.members {
		if err := p.cmd.Wait(); err != nil {
			c.t.Errorf("%s: %v\n%s", p.name, err, p.cmd.Stderr)
		}
		p.cmd = nil
		names, err := os.ReadDir(filepath.Join(p.cfg.Data, "evidence"))
		if len(names) > 0 || err != nil && !errors.Is(err, os.ErrNotExist) {
			c.t.Errorf("%s has evidence against an honest member: %v %v", p.name, names, err)
		}
	}
	var first fsck.Summary
	for i, p := range c.members {
		findings, sum, err := recovery.CheckData(testkit.Must(member.ReadConfig(p.config)))
		if err != nil || fsck.Differs(findings) {
			c.t.Errorf("%s: %v, %v", p.name, findings, err)
		}
		if i == 0 {
			first = sum
		}
		if sum.Size != first.Size || sum.Root != first.Root {
			c.t.Errorf("%s ends at size %d, %s at %d", p.name, sum.Size, c.members[0].name, first.Size)
		}
	}
}

// A tail keeps the last 4 KiB of a member's log. If the member crashes, it also keeps all that follows, because the
// stacks of the goroutines would otherwise push out the cause.
type tail struct {
	data    []byte
	crashed bool
}

// Write implements io.Writer.
func (t *tail) Write(p []byte) (int, error) {
	t.data = append(t.data, p...)
	t.crashed = t.crashed || bytes.Contains(t.data, []byte("\ngoroutine "))
	if !t.crashed {
		t.data = t.data[max(0, len(t.data)-4096):]
	}
	return len(p), nil
}

func (t *tail) String() string { return string(t.data) }
