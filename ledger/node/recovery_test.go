package node_test

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/ledgertest/dishonest"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/ledger/nodetest"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/verify"
)

// anyLog verifies checkpoints from any log of a channel, as relying parties do.
type anyLog struct{ set *ledger.MemberSet }

func (a anyLog) Verify(note []byte) (*tlog.Verified, error) {
	cp, _, err := tlog.ParseNote(note)
	if err != nil {
		return nil, err
	}
	log, ok := a.set.LogOf(cp.Origin)
	if !ok {
		return nil, fmt.Errorf("unknown origin %q", cp.Origin)
	}
	return a.set.Policy(log).Verify(note)
}

// liar is a dishonest leader whose victims can change during a test.
type liar struct {
	*dishonest.Leader
	victims atomic.Pointer[[]string]
}

func newLiar(key ed25519.PrivateKey) *liar {
	l := &liar{}
	l.victims.Store(new([]string))
	l.Leader = dishonest.NewLeader(key, func() []string { return *l.victims.Load() })
	return l
}

// lie sets the members that receive a different block, from the next block on.
func (l *liar) lie(victims ...string) { l.victims.Store(&victims) }

// byzantineCluster is a cluster of four members, any of which can be made to equivocate as the leader of log 0.
type byzantineCluster struct {
	*cluster
	liars map[string]*liar
}

func newByzantineCluster(t *testing.T, more ...func(name string, cfg *node.Config)) *byzantineCluster {
	t.Helper()
	t.Parallel()
	ctx := testContext(t)
	c := &byzantineCluster{&cluster{Cluster: nodetest.NewCluster(t, 11, 4), t: t, ctx: ctx}, map[string]*liar{}}
	c.oracle = &nodetest.Oracle{C: c.C, Trust: anyLog{c.C.Set}}
	for _, name := range c.Names() {
		c.liars[name] = newLiar(c.C.Key(name + "/block"))
	}
	c.Configure = func(name string, cfg *node.Config) {
		cfg.ContestedAfter = nodetest.Stretch(time.Second)
		cfg.StuckAfter = time.Minute
		for _, m := range more {
			m(name, cfg)
		}
		l := c.liars[name]
		cfg.WithDial(func(
			log uint64, dial func(context.Context, string) (net.Conn, error),
		) func(context.Context, string) (net.Conn, error) {
			return func(ctx context.Context, member string) (net.Conn, error) {
				conn, err := dial(ctx, member)
				if err != nil || log > 0 {
					return conn, err
				}
				return l.To(member, pinnedConn{conn, name, &c.pin}), nil
			}
		})
	}
	c.Start(c.Names()...)
	return c
}

// except returns the names of all members except the given ones.
func (c *cluster) except(not ...string) (out []string) {
	for _, name := range c.Names() {
		if !slices.Contains(not, name) {
			out = append(out, name)
		}
	}
	return out
}

// awaitLog waits until the members have a checkpoint in the given log or a later one. A log is skipped if its proposer
// is down.
func (c *byzantineCluster) awaitLog(log uint64, names ...string) {
	c.t.Helper()
	pause := time.NewTicker(10 * time.Millisecond)
	defer pause.Stop()
	for _, name := range names {
		for {
			head, err := c.Node(name).Head(c.ctx)
			if err != nil {
				c.t.Fatal(err)
			}
			if got, ok := c.C.Set.LogOf(head.Origin); ok && got >= log {
				break
			}
			select {
			case <-pause.C:
			case <-c.ctx.Done():
				c.t.Fatalf("%s is in %s, want log %d", name, head.Origin, log)
			}
		}
	}
}

// TestLeaderEquivocates has the leader send two members a different block for the same height and view, so that no root
// gets a quorum. The members must open the next log, keep every acknowledged result, store the evidence and exclude
// that leader.
func TestLeaderEquivocates(t *testing.T) {
	testtier.Slow(t)
	c := newByzantineCluster(t)
	for _, name := range c.Names() {
		c.publish(name, 3)
	}
	before := c.WaitForSameHeight(c.ctx)
	leader := c.pinLeader()
	old := c.oracle.Clone()
	old.Trust = c.oracle.Trust
	receipts := c.receipts("ca-a")
	honest := c.except(leader)
	c.liars[leader].lie(honest[1:]...)
	c.publish(honest[0], 2)
	if got := c.liars[leader].Lied(); got != before+1 {
		t.Fatalf("the leader equivocated at height %d, want %d", got, before+1)
	}
	c.awaitLog(1, c.Names()...)
	for _, name := range c.Names() {
		c.publish(name, 2)
	}
	c.WaitForSameHeight(c.ctx)
	for _, name := range honest {
		kept, err := filepath.Glob(filepath.Join(c.Dir(name), layout.Evidence, ledger.TwoHeaders.String()+"-*"))
		if err != nil || len(kept) == 0 {
			t.Errorf("%s has the evidence files %v, %v", name, kept, err)
		}
		if left, err := filepath.Glob(filepath.Join(c.Dir(name), layout.Orderer, "raft.db")); err != nil ||
			len(left) > 0 {
			t.Errorf("%s still has the orderer's files of log 0: %v, %v", name, left, err)
		}
		h, err := c.Node(name).Health(c.ctx) // there may be no leader at this moment
		if err != nil || h.Diverged != "" || h.Recovery.Log == 0 ||
			!slices.Equal(h.Recovery.Dishonest, []string{leader}) || len(h.Recovery.Wants) > 0 {
			t.Errorf("%s: %+v, %v", name, h, err)
		}
	}
	if now := c.leader(); now == leader {
		t.Errorf("%s leads again", now)
	}
	// Receipts and checkpoints from log 0 stay valid, and are consistent with the next log.
	for _, r := range receipts {
		if _, err := verifyReceipt(c.C.Set.Policy(0), r); err != nil {
			t.Errorf("a receipt of log 0: %v", err)
		}
	}
	if err := old.Check(c.ctx, c.Node("ca-b")); err != nil {
		t.Error(err)
	}
	// All members restart in log 1.
	for _, name := range c.Names() {
		c.Stop(name)
	}
	c.Begin(c.ctx, honest[0]) // it has no peer that could send it the evidence
	if h, err := c.Node(honest[0]).Health(c.ctx); err != nil || !slices.Equal(h.Recovery.Dishonest, []string{leader}) {
		t.Errorf("%s, started alone: %+v, %v", honest[0], h.Recovery, err)
	}
	c.Start(c.except(honest[0])...)
	c.awaitLog(1, c.Names()...)
	c.publish(honest[1], 1)
	for _, name := range honest {
		if h, err := c.Node(name).Health(c.ctx); err != nil || !slices.Equal(h.Recovery.Dishonest, []string{leader}) {
			t.Errorf("%s after a restart: %+v, %v", name, h.Recovery, err)
		}
	}
	// A wiped member receives log 0, the opening and log 1 from its peers.
	c.Stop(honest[2])
	c.Wipe(honest[2])
	c.Start(honest[2])
	c.awaitLog(1, honest[2])
	c.publish(honest[2], 1)
	c.publish(honest[0], 1)
	c.Check(c.ctx, c.oracle)
	c.Start(c.Names()...)
	c.publish(honest[0], 1)
	c.Check(c.ctx, c.oracle)
}

// TestLeaderDeceivesOneMember has the leader send one member a different block. That member must adopt the quorum's
// block, and continue in the same log.
func TestLeaderDeceivesOneMember(t *testing.T) {
	testtier.Soak(t)
	newByzantineCluster(t).deceiveOneMember()
}

// TestLeaderDeceivesOneMemberWithSignature is like TestLeaderDeceivesOneMember, but the two blocks differ only in the
// header's signature.
func TestLeaderDeceivesOneMemberWithSignature(t *testing.T) {
	testtier.Soak(t)
	c := newByzantineCluster(t)
	for name, l := range c.liars {
		l.Again = func(s ledger.SignedHeader) ledger.SignedHeader {
			return ledgertest.SignAgain(s, c.C.Key(name+"/block"), 1)
		}
	}
	c.deceiveOneMember()
}

func (c *byzantineCluster) deceiveOneMember() {
	t := c.t
	c.publish("ca-a", 2)
	var leader string
	var honest []string
	// the leader may change before it proposes a block
	for lied := uint64(0); lied == 0; lied = c.liars[leader].Lied() {
		leader = c.leader()
		honest = c.except(leader)
		c.liars[leader].lie(honest[2])
		c.publish(honest[0], 2)
		c.liars[leader].lie()
	}
	c.publish(honest[2], 2)
	c.WaitForSameHeight(c.ctx)
	for _, name := range c.Names() {
		h, err := c.Node(name).Health(c.ctx)
		if err != nil || h.Diverged != "" || h.Recovery.Log != 0 {
			t.Errorf("%s: %+v, %v", name, h, err)
		}
	}
	c.awaitSameExclusions()
	// With the dishonest member stopped, the victim is needed for every quorum.
	c.Stop(leader)
	c.publish(honest[2], 1)
	c.Start(leader)
	c.Check(c.ctx, c.oracle)
	c.Start(c.Names()...)
	c.publish(honest[2], 1)
	c.Check(c.ctx, c.oracle)
}

// TestEvidenceSpreadsToAllMembers checks that a member shares its evidence of two headers.
// Otherwise the others could elect a leader that it refuses to follow.
func TestEvidenceSpreadsToAllMembers(t *testing.T) {
	testtier.Soak(t)
	c := newByzantineCluster(t)
	c.publish("ca-a", 1)
	c.WaitForSameHeight(c.ctx)
	dir := filepath.Join(c.Dir("ca-b"), layout.Evidence)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	proof := c.C.TwoHeaders("ca-d/block", ledger.Header{Channel: c.C.Channel, Height: 7, View: 3, Time: 5}).Encode()
	name := filepath.Join(dir, ledger.TwoHeaders.String()+"-0")
	err := errors.Join(os.WriteFile(name+layout.Temporary, proof, 0o600), os.Rename(name+layout.Temporary, name))
	if err != nil {
		t.Fatal(err)
	}
	for c.awaitSameExclusions() != "[ca-d]" { // at first, no member is excluded
		runtime.Gosched()
	}
	c.publish("ca-b", 1)
	// A wiped member loses the evidence, and receives it again a few minutes later.
	c.Stop("ca-a")
	c.Wipe("ca-a")
	c.Start("ca-a")
	for _, name := range c.Names() {
		c.SetClock(name, 6*time.Minute)
	}
	if whom := c.awaitSameExclusions(); whom != "[ca-d]" {
		t.Errorf("the members have excluded %s", whom)
	}
}

// awaitSameExclusions waits until all members have excluded the same members from leading, and returns those.
func (c *byzantineCluster) awaitSameExclusions() (whom string) {
	c.t.Helper()
	pause := time.NewTicker(10 * time.Millisecond)
	defer pause.Stop()
	for {
		by := map[string][]string{}
		for _, name := range c.Names() {
			h, err := c.Node(name).Health(c.ctx)
			if err != nil {
				c.t.Fatal(err)
			}
			whom = fmt.Sprint(h.Recovery.Dishonest)
			by[whom] = append(by[whom], name)
		}
		if len(by) == 1 {
			return whom
		}
		select {
		case <-pause.C:
		case <-c.ctx.Done():
			c.t.Fatalf("the members disagree about who is excluded: %v", by)
		}
	}
}

// receipt is a receipt and its certificate.
type receipt struct{ proof, der []byte }

// receipts returns the receipts of all acknowledged certificates.
func (c *byzantineCluster) receipts(name string) (out []receipt) {
	c.t.Helper()
	for _, a := range c.oracle.Acked {
		for i, v := range a.Result.Verdicts {
			proof, err := c.Node(name).Receipt(c.ctx, v.LogIndex)
			if err != nil {
				c.t.Fatal(err)
			}
			out = append(out, receipt{proof, a.DERs[i]})
		}
	}
	return out
}

func verifyReceipt(policy tlog.NoteVerifier, r receipt) (any, error) {
	return verify.Receipt(policy, r.proof, r.der)
}
