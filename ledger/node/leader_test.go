package node_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/ledger/nodetest"
	"github.com/quorate-pki/quorate/ledger/order"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
)

// checkNoEvidence checks that no member has stored evidence against another.
func (c *cluster) checkNoEvidence() {
	c.t.Helper()
	for _, name := range c.Names() {
		kept, err := os.ReadDir(filepath.Join(c.Dir(name), layout.Evidence))
		if len(kept) > 0 || err != nil && !errors.Is(err, os.ErrNotExist) {
			c.t.Errorf("%s has evidence against an honest member: %v %v", name, kept, err)
		}
	}
}

// leader waits until a running member reports that it leads, and returns its name.
func (c *cluster) leader() string {
	c.t.Helper()
	pause := time.NewTicker(10 * time.Millisecond)
	defer pause.Stop()
	for {
		for _, name := range c.Running() {
			h, err := c.Node(name).Health(c.ctx)
			if err == nil && h.Orderer.Leader == name {
				return name
			}
		}
		select {
		case <-pause.C:
		case <-c.ctx.Done():
			c.t.Fatal("no member leads")
		}
	}
}

// TestLeadershipMoves transfers the leadership up to 20 times per second under load. Every submission must get one
// result, the same at all members, and no member may be accused of misbehaviour.
func TestLeadershipMoves(t *testing.T) {
	testtier.Soak(t)
	c := newCluster(t, 4, 0)
	c.publish("ca-a", 1)
	begun := c.term()
	over := make(chan struct{})
	var moving sync.WaitGroup
	var answered atomic.Bool
	moves := 0
	moving.Go(func() {
		// On a slow machine no leader commits anything in the shortest pause, so the pause grows until a result
		// arrives.
		const shortest = 50 * time.Millisecond
		for pause := shortest; ; pause += pause / 10 {
			if answered.Swap(false) {
				pause = shortest
			}
			select {
			case <-time.After(pause):
				for _, name := range c.Running() {
					c.Node(name).HandOver()
				}
				moves++
			case <-over:
				return
			}
		}
	})
	n := 40
	if testtier.Long() {
		n = 200
	}
	work, results := make([]nodetest.Submission, n), make([]ledger.Result, n)
	for i := range work {
		work[i] = c.tx(1 + i%5)
	}
	next := make(chan int)
	var submitters sync.WaitGroup
	for _, first := range c.Names() {
		submitters.Go(func() {
			for i := range next {
				res, err := c.Submit(c.ctx, first, work[i].Raw)
				if err != nil {
					t.Errorf("%s: %v", first, err)
				}
				results[i] = res
				answered.Store(true)
			}
		})
	}
	for i := range work {
		next <- i
	}
	close(next)
	submitters.Wait()
	close(over)
	moving.Wait()
	for i, s := range work {
		c.recordAck("ca-a", s, results[i])
	}
	t.Logf("%d rounds of leadership transfers, term %d", moves, c.term())
	// The term rises in a quarter to a third of the rounds, because in the others no member leads yet. The test
	// requires only a twentieth, because a slow disk delays elections but not the rounds.
	if least := begun + max(2, uint64(moves/20)); c.term() < least {
		t.Errorf("the term rose from %d to %d in %d rounds, want at least %d", begun, c.term(), moves, least)
	}
	c.Check(c.ctx, c.oracle)
	c.checkNoEvidence()
}

// TestLeaderDiverges checks that a leader stops signing, accepting transactions and leading when it sees its own key on
// a different tree. The others continue, and its orderer stores no further blocks.
func TestLeaderDiverges(t *testing.T) {
	testtier.Slow(t)
	c := newCluster(t, 4, 0)
	c.publish("ca-a", 1)
	c.WaitForSameHeight(c.ctx)
	first := c.leader()
	head, err := c.Node(first).Head(c.ctx)
	if err != nil {
		t.Fatal(err)
	}
	cp := tlog.Checkpoint{Origin: head.Origin, Size: head.Size + 1000, Root: ledger.Sum([]byte("elsewhere"))}
	if err := c.Node(first).DeliverCosignature(c.ctx, cp,
		tlog.Cosign(cp, c.C.Set.CosignerName(first), uint64(c.Now().Unix()), c.C.Key(first+"/cosigning"))); err != nil {
		t.Fatal(err)
	}
	_, err = c.Submit(c.ctx, first, c.tx(1).Raw)
	if code, _ := reason.CodeOf(err); code != reason.Diverged {
		t.Errorf("got %v, want a diverged error", err)
	}
	for _, name := range c.Names() {
		if name != first {
			c.publish(name, 2)
		}
	}
	h, err := c.Node(first).Health(c.ctx)
	if err != nil || h.Diverged == "" || h.OK || h.Orderer.Leader == first || h.Orderer.Height > head.Height {
		t.Errorf("%+v, %v", h, err)
	}
	// The member still serves its final state.
	if now, err := c.Node(first).Head(c.ctx); err != nil || now.Size < head.Size {
		t.Errorf("the head is %+v, %v", now, err)
	}
	if raw, err := c.Node(first).Entry(c.ctx, head.Size-1); err != nil || len(raw) == 0 {
		t.Errorf("the member does not serve its last entry: %v", err)
	}
}

func (c *cluster) term() uint64 { return c.view("ca-a") }

// view returns a member's current term.
func (c *cluster) view(name string) uint64 {
	c.t.Helper()
	h, err := c.Node(name).Health(c.ctx)
	if err != nil {
		c.t.Fatal(err)
	}
	return h.Orderer.View
}

// TestLeaderWithWrongClock checks that a leader whose clock is an hour ahead or behind is replaced, and takes part
// again once its clock is corrected.
func TestLeaderWithWrongClock(t *testing.T) {
	testtier.Soak(t)
	for _, off := range []time.Duration{time.Hour, -time.Hour} {
		t.Run(off.String(), func(t *testing.T) {
			c := newCluster(t, 4, 0)
			c.publish("ca-a", 1)
			wrong := c.leader()
			c.SetClock(wrong, off)
			for _, name := range c.Running() {
				if name != wrong {
					c.publish(name, 2)
				}
			}
			c.SetClock(wrong, 0)
			c.publish(wrong, 1)
			// The corrected member is now needed for every quorum.
			gone := "ca-a"
			if wrong == gone {
				gone = "ca-b"
			}
			c.Stop(gone)
			c.publish(wrong, 1)
			c.Start(gone)
			c.Check(c.ctx, c.oracle)
			c.checkNoEvidence()
		})
	}
}

// alwaysFit keeps a member leading although its clock is wrong. An honest member would give up the leadership.
type alwaysFit struct{ order.App }

func (alwaysFit) Fit(context.Context) error { return nil }

// TestBackdatedBlock documents that a leader can backdate a block as far as the previous block. Members accept blocks
// of any age, because a member that was down receives old ones.
func TestBackdatedBlock(t *testing.T) {
	testtier.Slow(t)
	const back = 30 * time.Minute
	c := newClusterWith(t, 4, func(c *nodetest.Cluster) {
		pin := c.Configure
		c.Configure = func(name string, cfg *node.Config) {
			pin(name, cfg)
			cfg.WithOrders(func(app order.App) order.App { return alwaysFit{app} })
		}
	})
	c.publish("ca-a", 1)
	leader, other := c.pinLeader(), ""
	for _, name := range c.Running() {
		if name != leader {
			c.SetClock(name, back)
			other = name
		}
	}
	s := c.tx(1)
	res, err := c.Submit(c.ctx, other, s.Raw)
	if err != nil {
		t.Fatal(err)
	}
	c.recordAck(other, s, res)
	raw, err := c.Node(other).Entry(c.ctx, res.Verdicts[0].LogIndex)
	if err != nil {
		t.Fatal(err)
	}
	e, err := ledger.ParseEntry(raw)
	if err != nil {
		t.Fatal(err)
	}
	if at := e.Op.Effects.Time.Time(); c.Now().Add(back).Sub(at) < back {
		t.Errorf("published at %s, while a quorum's clocks showed %s", at, c.Now().Add(back))
	}
}
