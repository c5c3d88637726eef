package order_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger/order"
)

// disrupt has a member start elections with ever higher terms until ctx ends. It also answers requests with a higher
// term.
func (c *raftCluster) disrupt(ctx context.Context, name string, others ...string) *sync.WaitGroup {
	var wg sync.WaitGroup
	var term atomic.Uint64
	for _, to := range others {
		as, header := c.impersonate(name, to)
		wg.Go(func() {
			for ctx.Err() == nil {
				resp := new(raft.RequestVoteResponse)
				_ = as.RequestVote(raft.ServerID(to), raft.ServerAddress(to),
					&raft.RequestVoteRequest{RPCHeader: header, Term: term.Add(1), LeadershipTransfer: true}, resp)
				term.Store(max(term.Load(), resp.Term))
			}
		})
	}
	c.respondAs(name, func() uint64 { return term.Load() + 100 })
	return &wg
}

// TestRaftDisruptedElections checks that a member that ends every term stops the ordering only until the rotation
// excludes it.
func TestRaftDisruptedElections(t *testing.T) {
	testtier.Soak(t)
	c := newRaftCluster(t, 0)
	c.start("ca-a", "ca-b")
	c.order("ca-a")
	ctx, end := context.WithCancel(c.ctx)
	disturbing := c.disrupt(ctx, "ca-c", "ca-a", "ca-b")
	for range 10 {
		c.order("ca-a")
		c.order("ca-b")
	}
	end()
	disturbing.Wait()
	c.checkSameSequence()
}

// TestExclusionRotation checks that members are excluded in turn only while terms change and nothing becomes final. The
// disruptive member then stays excluded for an hour, unless the others cannot elect a leader without it.
func TestExclusionRotation(t *testing.T) {
	names := []string{"ca-a", "ca-b", "ca-c", "ca-d"}
	// In the phase disturbs, ca-c ends every term unless it is excluded. In withholds, it does so until another member
	// is excluded, and then withholds its cosignatures.
	const disturbs, withholds, elects, leads, nobody, finals = "disturbs", "withholds", "elects", "leads",
		"nobody", "finals"
	type phase struct {
		what    string
		seconds int
	}
	for _, c := range []struct {
		name   string
		f      int
		phases []phase
		out    []string // the excluded members at the end
		longer bool     // whether any member was ever excluded
	}{
		{"a stable leader", 1, []phase{{leads, 600}}, nil, false},
		{"occasional elections", 1, []phase{{elects, 5}, {leads, 60}, {elects, 20}, {leads, 60}}, nil, false},
		{"frequent elections with final blocks", 1, []phase{{finals, 600}}, nil, false},
		{"no leader, because too many members are down", 1, []phase{{nobody, 600}}, nil, false},
		{"a short disruption", 1, []phase{{disturbs, 29}}, nil, false},
		{"a permanent disruption", 1, []phase{{disturbs, 3000}}, []string{"ca-c"}, true},
		{"a disruption that pauses when another member is excluded", 1, []phase{{withholds, 3000}},
			[]string{"ca-c"}, true},
		{"a disruption when every member is needed", 0, []phase{{disturbs, 3000}}, nil, false},
		{"the exclusion outlasts the disruption", 1, []phase{{disturbs, 120}, {leads, 3000}}, []string{"ca-c"}, true},
		{"the exclusion expires", 1, []phase{{disturbs, 120}, {leads, 3700}}, nil, true},
		{"the exclusion survives a normal election", 1, []phase{{disturbs, 120}, {nobody, 3}, {elects, 1}, {leads, 60}},
			[]string{"ca-c"}, true},
		{"the exclusion ends without a leader", 1, []phase{{disturbs, 120}, {nobody, 60}}, nil, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			var turns order.Rotation
			now, term, final := time.Unix(1_800_000_000, 0), uint64(1), uint64(1)
			var out []string
			ever := false
			for _, p := range c.phases {
				for range p.seconds {
					leader, waits := "ca-a", false
					switch {
					case p.what == nobody:
						leader = ""
					case p.what == finals:
						term, final = term+1, final+1
					case p.what == withholds && slices.Contains(out, "ca-c"):
						final++
					case p.what == withholds && len(out) > 0:
						waits = true
					case p.what == elects, p.what == withholds, p.what == disturbs && !slices.Contains(out, "ca-c"):
						term, leader = term+1, ""
					}
					out = turns.Step(now, term, final, waits, leader, names, c.f)
					ever = ever || len(out) > 0
					now = now.Add(time.Second)
				}
			}
			if !slices.Equal(out, c.out) || ever != c.longer {
				t.Errorf("excluded at the end: %v; ever: %v", out, ever)
			}
		})
	}
}

// TestRotationAfterPause checks that a member that was paused, and then finds a new term, excludes no one.
func TestRotationAfterPause(t *testing.T) {
	var turns order.Rotation
	now, names := time.Unix(1_800_000_000, 0), []string{"ca-a", "ca-b", "ca-c", "ca-d"}
	for term := range uint64(2) {
		for range 20 {
			if out := turns.Step(now, 1+term, 1, false, "ca-a", names, 1); len(out) > 0 {
				t.Fatalf("excluded in term %d: %v", 1+term, out)
			}
			now = now.Add(time.Second)
		}
		now = now.Add(10 * time.Minute)
	}
}

// TestChoose checks that each combination of members has exactly one turn per round.
func TestChoose(t *testing.T) {
	names := []string{"a", "b", "c", "d", "e", "f", "g"}
	seen := map[string]bool{}
	for turn := range uint64(21) {
		out := order.Choose(names, 2, turn)
		if len(out) != 2 || !slices.IsSorted(out) || out[0] == out[1] {
			t.Fatalf("turn %d: %v", turn, out)
		}
		seen[fmt.Sprint(out)] = true
	}
	if len(seen) != 21 || !slices.Equal(order.Choose(names, 2, 0), order.Choose(names, 2, 21)) {
		t.Errorf("got %d combinations", len(seen))
	}
}

// TestRaftWaits checks that an engine counts as waiting while a block is not final, or while its term has no committed
// entry.
func TestRaftWaits(t *testing.T) {
	c := newRaftCluster(t, 0)
	c.apps["ca-b"].Lag = 3
	c.start("ca-a", "ca-b")
	c.order("ca-a")
	for name, waits := range map[string]bool{"ca-a": false, "ca-b": true} {
		if err := poll(c.ctx, func() bool { return order.Waits(c.engine(name)) == waits }); err != nil {
			t.Errorf("%s never reported waiting = %v", name, waits)
		}
	}
	as, header := c.impersonate("ca-c", "ca-a")
	c.stop("ca-b")
	term := c.engine("ca-a").Status().View + 100
	err := as.RequestVote("ca-a", "ca-a", &raft.RequestVoteRequest{
		RPCHeader: header, Term: term, LeadershipTransfer: true,
	}, new(raft.RequestVoteResponse))
	if err != nil {
		t.Fatal(err)
	}
	if !order.Waits(c.engine("ca-a")) {
		t.Error("the engine does not count as waiting in a term without an entry")
	}
}
