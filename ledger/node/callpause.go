package node

import (
	"context"
	"sync"
	"time"

	"github.com/quorate-pki/quorate/ledger"
)

const (
	maxCallPause = 250 * time.Millisecond // the longest time for which a leader holds calls back for revocations
	maxCallsWait = 2 * time.Second        // the longest time for which it waits until a block of calls is final
	maxArrived   = 1 << 12                // the number of urgent transactions that it remembers
)

// callPause makes a leader hold contract calls back until the revocations that it knows of are final. A block of calls
// occupies every member's loop for long, and each step of a revocation could otherwise wait for another one.
//
// There is one pause after each block of calls. It waits only for the revocations that arrived before it began, and for
// no longer than that block took. Calls therefore keep half of the time, however many revocations arrive. It is safe
// for concurrent use.
type callPause struct {
	mu               sync.Mutex
	arrived, awaited map[ledger.Hash]bool // urgent transactions that are not final, for the next pause and for this one
	proposed         time.Time            // when this node proposed calls; zero once the pause has begun
	over             context.Context      // ends with the pause
	end              context.CancelFunc
}

// propose records that this node has proposed a block of calls.
func (p *callPause) propose(now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.proposed = now
}

// justProposed reports whether this node's last block had calls, and was proposed within maxCallsWait.
func (p *callPause) justProposed(now time.Time) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return now.Sub(p.proposed).Abs() < maxCallsWait
}

// remaining begins the pause if it is due. It returns a channel that is closed at its end, or nil if it is over.
func (p *callPause) remaining(now time.Time) <-chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.proposed.IsZero() {
		p.over, p.end = context.WithTimeout(context.Background(), min(now.Sub(p.proposed), maxCallPause))
		p.awaited, p.arrived, p.proposed = p.arrived, nil, time.Time{}
	}
	if len(p.awaited) == 0 || p.over.Err() != nil {
		return nil
	}
	return p.over.Done()
}

// note records that an urgent transaction was accepted.
func (p *callPause) note(id ledger.Hash) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.arrived == nil || len(p.arrived) >= maxArrived { // a follower never begins a pause
		p.arrived = map[ledger.Hash]bool{}
	}
	p.arrived[id] = true
}

// final records that a transaction is final.
func (p *callPause) final(id ledger.Hash) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.arrived, id)
	if delete(p.awaited, id); len(p.awaited) == 0 && p.end != nil {
		p.end()
	}
}

// pauseCalls implements order.PoolConfig.Pause. It first waits until the last block is executed, so that the next one
// is filled as late as possible. After a block of calls it waits until that is final. A leader that ran ahead of the
// other members would queue a second block of calls at them, ahead of the next revocation.
func (d *driver) pauseCalls(ctx context.Context) (pause <-chan struct{}) {
	for d.loop.run(ctx, func() error {
		if d.machine.Ordered() || d.machine.Pending() > 0 && d.pause.justProposed(d.cfg.Now()) {
			return errNotNow
		}
		pause = d.pause.remaining(d.cfg.Now())
		return nil
	}) == errNotNow {
		select {
		case <-d.ticked:
		case <-ctx.Done():
			return nil
		}
	}
	return pause
}
