package order_test

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
)

// TestRaftParts: who left with a block is sent none that is made after it, though the configuration follows the members
// later, and who left is known only when the next block is made.
func TestRaftParts(t *testing.T) {
	c := newTrio(t, 0)
	var left atomic.Pointer[[][]string]
	for _, a := range c.apps {
		a.Hold = func(_ context.Context, call string) error {
			if sets := left.Load(); call == "assemble" && sets != nil {
				c.sets.Store(sets)
			}
			return nil
		}
	}
	c.start(c.names...)
	c.order("ca-a")
	gone := c.other(c.leader())
	last := c.apps[gone].shown.Load()
	stay := slices.DeleteFunc(slices.Clone(c.names), func(n string) bool { return n == gone })
	left.Store(&[][]string{c.names, stay})
	for range 3 {
		c.order(stay[0], stay...)
	}
	if now := c.apps[gone].shown.Load(); now != last {
		t.Errorf("%s was sent height %d; it left with height %d", gone, now, last)
	}
	c.same()
}
