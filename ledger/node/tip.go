package node

import (
	"context"
	"sync"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/node/final"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/state"
)

// A tip is a read-only copy of the loop's state, including the blocks that are executed but not final. Other goroutines
// check transactions against it, so that the loop never has to. Readers do not see it.
type tip struct {
	*final.View // holds the snapshot of the index and counts the references; it has no checkpoint
	tipVersion
	executed, final state.Frozen
	divergence      error // why this member no longer signs, or nil

	mu   sync.Mutex
	read generations[[]byte] // what tipStore has cached, by the hash of the key
}

// keptReads is the number of records in each generation of a tip's cache.
const keptReads = 1 << 10

// tipVersion changes whenever the node needs a new tip.
type tipVersion struct {
	ofHead, ofFinal *state.State // only for comparison; the loop owns them
	diverged        bool
	haltedAt        uint64 // the height that the node does not execute, or 0
}

// tips passes the newest tip from the loop to other goroutines.
type tips struct {
	mu     sync.Mutex
	newest *tip // nil before the member has started and after it has closed
}

// replace takes over the caller's reference to next, which may be nil.
func (t *tips) replace(next *tip) {
	t.mu.Lock()
	old := t.newest
	t.newest = next
	t.mu.Unlock()
	if old != nil {
		old.Release()
	}
}

// acquire returns the newest tip. The caller must release it.
func (t *tips) acquire() (*tip, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.newest == nil {
		return nil, ledger.ErrStopping
	}
	t.newest.Retain()
	return t.newest, nil
}

// headState returns the state after the newest executed block. Its reads fail once ctx has ended.
func (t *tip) headState(ctx context.Context) *state.State {
	return t.executed.On(tipStore{ctx, t})
}

// finalState is like headState for the final state.
func (t *tip) finalState(ctx context.Context) *state.State { return t.final.On(tipStore{ctx, t}) }

// tipStore adapts a tip's view to state.Store. It keeps no iterators, because they would pin tables on disk
// for as long as the ledger is idle.
type tipStore struct {
	ctx context.Context
	*tip
}

// Get implements state.Store. It caches the small records of usage and of transactions, which the checks of one
// transaction read several times.
func (s tipStore) Get(key []byte) ([]byte, error) {
	if err := s.ctx.Err(); err != nil {
		return nil, err
	}
	if kind := record.Kind(key[0]); kind != record.KindUsage && kind != record.KindTx {
		return s.View.Get(key)
	}
	sum := ledger.Sum(key)
	s.mu.Lock()
	value, ok := s.read.get(sum)
	s.mu.Unlock()
	if ok {
		return value, nil
	}
	value, err := s.View.Get(key)
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	s.read.put(sum, value, 0)
	s.mu.Unlock()
	return value, nil
}
