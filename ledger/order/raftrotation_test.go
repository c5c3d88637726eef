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

// disturb has a member call elections at others without end, each in a term above all that it has heard of, and answer
// them in such a term, until ctx ends.
func (c *trio) disturb(ctx context.Context, name string, others ...string) *sync.WaitGroup {
	var wg sync.WaitGroup
	var term atomic.Uint64
	for _, to := range others {
		as, header := c.as(name, to)
		wg.Go(func() {
			for ctx.Err() == nil {
				resp := new(raft.RequestVoteResponse)
				_ = as.RequestVote(raft.ServerID(to), raft.ServerAddress(to),
					&raft.RequestVoteRequest{RPCHeader: header, Term: term.Add(1), LeadershipTransfer: true}, resp)
				term.Store(max(term.Load(), resp.Term))
			}
		})
	}
	c.answer(name, func() uint64 { return term.Load() + 100 })
	return &wg
}

// TestRaftDisturbed: a member that ends every term keeps the others from ordering until its turn comes to be passed
// over, and not for ever.
func TestRaftDisturbed(t *testing.T) {
	testtier.Soak(t)
	c := newTrio(t, 0)
	c.start("ca-a", "ca-b")
	c.order("ca-a")
	ctx, end := context.WithCancel(c.ctx)
	disturbing := c.disturb(ctx, "ca-c", "ca-a", "ca-b")
	for range 10 {
		c.order("ca-a")
		c.order("ca-b")
	}
	end()
	disturbing.Wait()
	c.same()
}

// TestTurns: members are passed over only while terms follow one another and nothing becomes final, until it is the
// turn of who disturbs; then for an hour more, unless the others cannot do without.
func TestTurns(t *testing.T) {
	names := []string{"ca-a", "ca-b", "ca-c", "ca-d"}
	// What goes on. In disturbs, ca-c ends every term unless it is passed over. In withholds it does so until another
	// is, who lacks the others' blocks then, and does not cosign them itself.
	const disturbs, withholds, elects, leads, nobody, finals = "disturbs", "withholds", "elects", "leads", "nobody", "finals"
	type phase struct {
		what    string
		seconds int
	}
	for _, c := range []struct {
		name   string
		f      int
		phases []phase
		out    []string // who is passed over in the end
		longer bool     // at some time somebody was
	}{
		{"a leader leads", 1, []phase{{leads, 600}}, nil, false},
		{"an election now and then", 1, []phase{{elects, 5}, {leads, 60}, {elects, 20}, {leads, 60}}, nil, false},
		{"leaders change fast, and blocks become final", 1, []phase{{finals, 600}}, nil, false},
		{"nobody leads, because too many are away", 1, []phase{{nobody, 600}}, nil, false},
		{"somebody disturbs, not for long", 1, []phase{{disturbs, 29}}, nil, false},
		{"for ever", 1, []phase{{disturbs, 3000}}, []string{"ca-c"}, true},
		{"and only until another is passed over", 1, []phase{{withholds, 3000}}, []string{"ca-c"}, true},
		{"and all are needed", 0, []phase{{disturbs, 3000}}, nil, false},
		{"it has ended, nobody knows", 1, []phase{{disturbs, 120}, {leads, 3000}}, []string{"ca-c"}, true},
		{"and is forgotten", 1, []phase{{disturbs, 120}, {leads, 3700}}, nil, true},
		{"and a leader crashes, for whom the others elect another", 1, []phase{{disturbs, 120}, {nobody, 3}, {elects, 1}, {leads, 60}}, []string{"ca-c"}, true},
		{"nobody is left to lead", 1, []phase{{disturbs, 120}, {nobody, 60}}, nil, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			var turns order.Turns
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
					out = turns.Look(now, term, final, waits, leader, names, c.f)
					ever = ever || len(out) > 0
					now = now.Add(time.Second)
				}
			}
			if !slices.Equal(out, c.out) || ever != c.longer {
				t.Errorf("passed over in the end: %v; ever: %v", out, ever)
			}
		})
	}
}

// TestTurnsAfterAPause: a member that stood still for long, and finds another term then, has seen nobody disturb.
func TestTurnsAfterAPause(t *testing.T) {
	var turns order.Turns
	now, names := time.Unix(1_800_000_000, 0), []string{"ca-a", "ca-b", "ca-c", "ca-d"}
	for term := range uint64(2) {
		for range 20 {
			if out := turns.Look(now, 1+term, 1, false, "ca-a", names, 1); len(out) > 0 {
				t.Fatalf("passed over in term %d: %v", 1+term, out)
			}
			now = now.Add(time.Second)
		}
		now = now.Add(10 * time.Minute)
	}
}

// TestChoose: every choice has its turn, once a round, and none is empty.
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
		t.Errorf("%d choices", len(seen))
	}
}

// TestRaftWaits: a member sees that a block is not final, and that nothing is committed in a term.
func TestRaftWaits(t *testing.T) {
	c := newTrio(t, 0)
	c.apps["ca-b"].Lag = 3
	c.start("ca-a", "ca-b")
	c.order("ca-a")
	for name, waits := range map[string]bool{"ca-a": false, "ca-b": true} {
		if err := poll(c.ctx, func() bool { return order.Waits(c.engine(name)) == waits }); err != nil {
			t.Errorf("%s never says %v of its newest block", name, waits)
		}
	}
	as, header := c.as("ca-c", "ca-a")
	c.stop("ca-b")
	term := c.engine("ca-a").Status().View + 100
	if err := as.RequestVote("ca-a", "ca-a", &raft.RequestVoteRequest{RPCHeader: header, Term: term, LeadershipTransfer: true}, new(raft.RequestVoteResponse)); err != nil {
		t.Fatal(err)
	}
	if !order.Waits(c.engine("ca-a")) {
		t.Error("a term without an entry is as good as another")
	}
}
