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
	c.requested.Store(true)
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

// TestExcludedLeaderHandsOver checks that a leader gives up its office when its turn comes, although the others would
// go on following it. They exclude nobody here, so only a handover can replace it.
func TestExcludedLeaderHandsOver(t *testing.T) {
	testtier.Slow(t)
	c := newRaftCluster(t, 0)
	c.start(c.names...)
	c.order("ca-a")
	leader := c.leader()
	order.Exclude(c.engine(leader), leader)
	if err := poll(c.ctx, func() bool { return c.leader() != leader }); err != nil {
		t.Fatalf("%s still leads", leader)
	}
	c.order(leader)
	c.checkSameSequence()
}

func TestExclusionRotation(t *testing.T) {
	four := []string{"a", "b", "c", "d"}
	var r order.Rotation
	second := 0
	// run observes the same for some seconds, and checks who is excluded at the end.
	run := func(seconds int, term uint64, leader string, requested bool, want ...string) {
		t.Helper()
		var out []string
		for range seconds {
			out = r.Step(time.Unix(int64(80_000+second), 0), term, leader, requested, four, 1)
			second++
		}
		if !slices.Equal(out, want) {
			t.Errorf("after %d s, %v are excluded, want %v", second, out, want)
		}
	}
	run(20, 1, "a", false)
	run(20, 1, "a", true, "b") // A stable leader does not stop the rotation.
	run(1, 1, "a", true, "c")
	run(4, 1, "", true, "c")
	run(4, 2, "", true, "c") // An election is under way.
	run(2, 2, "", true)      // Nobody can be elected without c.
	run(9, 3, "c", true)
	run(1, 3, "c", true, "d")
	run(3600, 3, "c", false, "d")
	run(1, 3, "c", false)

	now := time.Unix(80_020, 0)
	if out := new(order.Rotation).Step(now, 1, "a", true, four[:1], 0); len(out) > 0 {
		t.Errorf("a sole member excludes %v", out)
	}
	if out := new(order.Rotation).Step(now, 1, "a", true, four[:2], 0); len(out) != 1 {
		t.Errorf("one of two members excludes %v", out)
	}
}

func TestRequests(t *testing.T) {
	at := func(seconds int) time.Time { return time.Unix(int64(1e9+seconds), 0) }
	r := order.NewRequests(10 * time.Second)
	for _, x := range []struct {
		what, member string
		date, now    int
		taken        bool
	}{
		{"the first", "a", 0, 0, true},
		{"too soon", "a", 4, 4, false},
		{"another member's", "b", 4, 4, true},
		{"a copy", "a", 0, 5, false},
		{"five seconds later", "a", 5, 5, true},
		{"too old", "c", -30, 5, false},
		{"from the future", "c", 30, 5, false},
	} {
		if got := r.Take(x.member, at(x.date), at(x.now)); got != x.taken {
			t.Errorf("%s: taken is %v", x.what, got)
		}
	}
	if !r.Continue(at(14)) || r.Continue(at(15)) {
		t.Error("requests must count for ten seconds")
	}
	if !r.Ask("d", at(20)) || r.Ask("d", at(25)) || !r.Ask("d", at(26)) || !r.Continue(at(35)) {
		t.Error("a member must ask every six seconds, and count its own requests")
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

// TestRequestsAfterWrongClocks checks that a request from two clocks that were ahead does not hide later ones.
func TestRequestsAfterWrongClocks(t *testing.T) {
	r, now := order.NewRequests(10*time.Second), time.Unix(1_800_000_000, 0)
	for _, at := range []time.Time{now.AddDate(0, 1, 0), now} {
		if !r.Take("b", at, at) {
			t.Errorf("the request of %v does not count", at)
		}
	}
}
