package node

import (
	"fmt"
	"net/http"
	"sync"
	"time"

	"github.com/quorate-pki/quorate/ledger"
)

// clocks compares this member's clock with the Date headers of its peers' responses (RFC 9110 section 6.6.1). Block
// times, transaction expiry and status freshness all depend on clocks. A leader with a wrong clock would reject every
// transaction as expired, or propose blocks that the others reject. Peers may lie, so the clock counts as wrong only if
// more than half of all members disagree with it.
type clocks struct {
	mu      sync.Mutex
	samples map[string]clockSample // newest sample by peer
}

// clockSample is the time that a peer reported, and the local time at which it did so.
type clockSample struct{ date, at time.Time }

// note records the Date header of a peer's response.
func (c *clocks) note(peer, date string) {
	t, err := http.ParseTime(date)
	if err != nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.samples == nil {
		c.samples = map[string]clockSample{}
	}
	c.samples[peer] = clockSample{t, time.Now()}
}

// wrong returns an error if now is more than ledger.MaxTimeAhead ahead of, or behind, the clocks of more than half of
// the members. The count members includes this member.
func (c *clocks) wrong(now time.Time, members int) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	ahead, behind := 0, 0
	for _, h := range c.samples {
		switch off := now.Sub(h.date.Add(time.Since(h.at))).Milliseconds(); {
		case off > int64(ledger.MaxTimeAhead):
			ahead++
		case -off > int64(ledger.MaxTimeAhead):
			behind++
		}
	}
	which, n := "ahead of", ahead
	if behind > ahead {
		which, n = "behind", behind
	}
	if 2*n <= members {
		return nil
	}
	return fmt.Errorf("this node's clock is more than %ds %s those of %d other members",
		ledger.MaxTimeAhead/1000, which, n)
}
