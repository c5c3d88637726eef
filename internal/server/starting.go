package server

import (
	"cmp"
	"net/http"

	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/internal/reason"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/ledger/peer"
)

// starting is a node that answers no users yet, as far as there is one. Its address does, from the beginning: whoever
// starts a member alone is told whom it misses.
type starting struct {
	member  string
	network *peer.Network // nil of a member alone
	node    *node.Node    // nil until it is open; then it waits for its first quorum
}

// starts notes how far a channel's node has come.
func (c *Channel) starts(s starting) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.starting, c.trouble = &s, ""
}

// health is what the node says of itself by now, with whom it waits for.
func (s *starting) health(h node.Health) node.Health {
	h.Member, h.Starting, h.OK = s.member, true, false
	why := "it is about to answer"
	if s.network != nil {
		h.Unreached = s.network.Unreached()
		why = "it waits for a quorum of its members"
	}
	h.Trouble = "it is starting: " + cmp.Or(h.Trouble, why)
	return h
}

// notYet refuses what an address does not serve: for now when one of its channels comes, else for good.
func notYet(channels func() []*Channel) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		why := reason.NotFound
		for _, c := range channels() {
			if c.comes() {
				why = reason.Starting
			}
		}
		problem.Write(w, reason.New(why, ""))
	})
}

// comes reports whether a channel is served soon: its node starts, or runs and gets its routes now.
func (c *Channel) comes() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.starting != nil || c.node != nil
}
