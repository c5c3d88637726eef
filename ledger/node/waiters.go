package node

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// waiters holds the clients that wait for results. It is safe for concurrent use.
type waiters struct {
	cfg *Config

	mu sync.Mutex
	of map[ledger.Hash]waiting // by transaction id
}

// waiting holds the clients that wait for one transaction.
type waiting struct {
	since time.Time // when this node found the transaction valid; zero before that
	to    []chan answer
}

type answer struct {
	result ledger.Result
	err    error
}

func (c *waiters) wait(id ledger.Hash) chan answer {
	w := make(chan answer, 1)
	c.mu.Lock()
	defer c.mu.Unlock()
	ws := c.of[id]
	ws.to = append(ws.to, w)
	c.of[id] = ws
	return w
}

// markValid records that this node has accepted a transaction. Only then do its clients count as waiting for the log,
// because anybody could otherwise have an idle log sealed.
func (c *waiters) markValid(id ledger.Hash) {
	now := c.cfg.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	if ws, ok := c.of[id]; ok && ws.since.IsZero() {
		ws.since = now
		c.of[id] = ws
	}
}

func (c *waiters) forget(id ledger.Hash, w chan answer) {
	c.mu.Lock()
	defer c.mu.Unlock()
	ws := c.of[id]
	ws.to = slices.DeleteFunc(ws.to, func(x chan answer) bool { return x == w })
	if c.of[id] = ws; len(ws.to) == 0 {
		delete(c.of, id)
	}
}

func (c *waiters) answer(id ledger.Hash, a answer) {
	c.mu.Lock()
	ws := c.of[id]
	delete(c.of, id)
	c.mu.Unlock()
	for _, w := range ws.to {
		w <- a
	}
}

// answerAll fails every waiting client with err.
func (c *waiters) answerAll(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for id, ws := range c.of {
		for _, w := range ws.to {
			w <- answer{err: err}
		}
		delete(c.of, id)
	}
}

// answerRefused returns ledger.ErrBusy to the clients that wait for a block that had no effect, so that they resubmit.
func (c *waiters) answerRefused(txs []*ledger.Parsed, why error) {
	for _, t := range txs {
		c.answer(t.ID, answer{err: fmt.Errorf("%w: %w", ledger.ErrBusy, why)})
	}
}

// dropped answers the clients that wait for a transaction that was accepted and later refused. For example, it expired
// in the pool or its signer lost the right to submit it.
func (c *waiters) dropped(id ledger.Hash, why *reason.Error) {
	switch why.Code {
	case reason.Replayed: // already applied; clients are answered when that block is final
	case reason.BadSignature: // a forged copy with the same id; the waiting clients' signatures were verified
	case reason.ExpiryTooFar: // the leader's clock is behind; a later block may include it
	default:
		c.answer(id, answer{err: why})
	}
}

// transactions returns the ids that clients wait for.
func (c *waiters) transactions() []ledger.Hash {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Collect(maps.Keys(c.of))
}

// longerThan reports whether a valid transaction has waited for longer than limit.
func (c *waiters) longerThan(limit time.Duration) bool {
	now := c.cfg.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, ws := range c.of {
		if !ws.since.IsZero() && now.Sub(ws.since) > limit {
			return true
		}
	}
	return false
}
