package node

import (
	"maps"
	"slices"
	"sync"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/order"
	"github.com/quorate-pki/quorate/reason"
)

// waiters holds the clients that wait for results. It is safe for concurrent use.
type waiters struct {
	backlog *order.Backlog

	mu sync.Mutex
	of map[ledger.Hash][]chan answer // by transaction id
}

type answer struct {
	result ledger.Result
	err    error
}

func (c *waiters) wait(id ledger.Hash) chan answer {
	w := make(chan answer, 1)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.of[id] = append(c.of[id], w)
	return w
}

func (c *waiters) forget(id ledger.Hash, w chan answer) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.of[id] = slices.DeleteFunc(c.of[id], func(x chan answer) bool { return x == w })
	if len(c.of[id]) == 0 {
		delete(c.of, id)
	}
}

// answer removes a transaction from the backlog, and answers its clients.
func (c *waiters) answer(id ledger.Hash, a answer) {
	c.backlog.Remove(id)
	c.mu.Lock()
	ws := c.of[id]
	delete(c.of, id)
	c.mu.Unlock()
	for _, w := range ws {
		w <- a
	}
}

// answerAll fails every waiting client with err.
func (c *waiters) answerAll(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for id, ws := range c.of {
		for _, w := range ws {
			w <- answer{err: err}
		}
		delete(c.of, id)
	}
}

// dropped answers the clients that wait for a transaction that was accepted and later refused. For example, it expired
// in the queue or its signer lost the right to submit it.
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
