package member

import (
	"cmp"
	"context"
	"net/http"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/ledger/peer"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/reason"
)

// starting is the progress of a node that does not serve clients yet. Its address already answers health checks, so
// that an operator can see which members it is waiting for.
type starting struct {
	member  string
	network *peer.Network // nil for a sole member
	node    *node.Node    // nil until the node is open; it then waits for its first quorum
}

// setStarting records how far the channel's node has got in starting.
func (c *Channel) setStarting(s starting) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.starting, c.problem = &s, ""
}

// health marks the node's own health report as starting, and adds the members that it cannot reach.
func (s *starting) health(h wire.Health) wire.Health {
	h.Member, h.Starting, h.OK = s.member, true, false
	why := "opening the data directory"
	if s.network != nil {
		h.Unreached = s.network.Unreached()
		why = "waiting for a quorum"
	}
	if len(h.Unreached) > 0 {
		why += " (unreachable: " + strings.Join(h.Unreached, ", ") + ")"
	}
	h.Error = "starting: " + cmp.Or(h.Error, why)
	return h
}

// logWaiting logs which members the main channel's node is waiting for, and again whenever that changes. It returns
// when the node is healthy for the first time, or when ctx ends.
func (m *Member) logWaiting(ctx context.Context) {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for last := ""; ; {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		h, err := m.first.health(ctx)
		if err != nil || h.OK {
			return
		}
		if h.Error != last && strings.Contains(h.Error, "unreachable: ") {
			m.cfg.Log.Warn(h.Error)
			last = h.Error
		}
	}
}

// notYet handles the paths that an address does not serve. It answers "starting" if one of the address's channels is
// about to be served, and "not-found" otherwise.
func notYet(channels func() []*Channel) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		why := reason.NotFound
		for _, c := range channels() {
			if c.servedSoon() {
				why = reason.Starting
			}
		}
		problem.Write(w, reason.New(why, ""))
	})
}

// servedSoon reports whether the channel's node is starting, or has started and is about to get its routes.
func (c *Channel) servedSoon() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.starting != nil || c.node != nil
}
