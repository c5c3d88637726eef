package failover_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate-pki/quorate/internal/failover"
	"github.com/quorate-pki/quorate/reason"
)

// A node answers after a delay.
type node struct {
	delay time.Duration
	err   error
}

var (
	healthy = node{}
	slow    = node{delay: 3 * time.Second}
	silent  = node{time.Minute, errors.New("timeout")}
	refused = node{err: errors.New("connection refused")}
	lacking = node{err: reason.New(reason.NotFound, "")}
)

// first returns the first node that succeeds, or -1, and how long that took on the simulated clock.
func first(ctx context.Context, state *failover.Nodes, extra time.Duration, nodes []node) (int, time.Duration) {
	start := time.Now()
	for a := range failover.Ask(ctx, state, extra, func(ctx context.Context, i int) (struct{}, error) {
		select {
		case <-time.After(nodes[i].delay):
			return struct{}{}, nodes[i].err
		case <-ctx.Done():
			return struct{}{}, ctx.Err()
		}
	}) {
		if a.Err == nil {
			return a.Node, time.Since(start)
		}
	}
	return -1, time.Since(start)
}

func TestAsk(t *testing.T) {
	const p = failover.Patience
	for _, c := range []struct {
		name        string
		nodes       []node
		extra       time.Duration
		want        int
		took, again time.Duration // again is for a second request that starts at the same node
	}{
		{"a healthy node", []node{healthy, silent}, 0, 0, 0, 0},
		{"a node that refuses", []node{refused, healthy}, 0, 1, 0, 0},
		{"a silent node", []node{silent, healthy}, 0, 1, p, 0},
		{"two silent nodes", []node{silent, silent, healthy, healthy}, 0, 2, 2 * p, 0},
		{"a slow node", []node{slow, healthy}, 0, 1, p, 0},
		{"only a slow node works", []node{slow, refused}, 0, 0, slow.delay, slow.delay},
		{"a silent node does not delay a negative answer for long", []node{silent, lacking}, 0, -1, 2 * p, p / 4},
		{"one quick denial does not beat slow nodes", []node{lacking, slow, slow, slow}, 0, 1, slow.delay, slow.delay},
		{"a request that takes a while is not repeated", []node{slow, healthy}, failover.Long, 0,
			slow.delay, slow.delay},
		{"unless it takes too long", []node{silent, healthy}, failover.Long, 1, p + failover.Long, p + failover.Long},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				state := failover.New(len(c.nodes), 0)
				for _, want := range []time.Duration{c.took, c.again} {
					if got, took := first(t.Context(), state, c.extra, c.nodes); got != c.want || took != want {
						t.Errorf("node %d answered after %v, want node %d after %v", got, took, c.want, want)
					}
				}
			})
		})
	}
}

func TestBehind(t *testing.T) {
	state, now := failover.New(2, 0), time.Now()
	for _, c := range []struct {
		age  time.Duration
		want bool
	}{{2 * time.Minute, true}, {30 * time.Second, false}, {time.Second, false}, {3 * time.Second, false},
		{30 * time.Second, true}, {-time.Hour, false}, {time.Second, false}} {
		state.Saw(now.Add(-c.age), now)
		if got := state.Behind(now.Add(-c.age), now); got != c.want {
			t.Errorf("Behind is %t at the age %v", got, c.age)
		}
	}
}
