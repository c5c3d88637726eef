package node

import (
	"context"
	"errors"

	"github.com/cockroachdb/pebble/v2"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/reason"
)

// A tip is a read-only copy of the loop's state, including the blocks that are executed but not final. Other goroutines
// check transactions against it, so that the loop never has to. Readers do not see it.
type tip struct {
	*view // holds the snapshot of the index and counts the references; it has no checkpoint
	tipVersion
	executed, final state.Frozen
	divergence      error // why this member no longer signs, or nil
}

// tipVersion changes whenever the node needs a new tip.
type tipVersion struct {
	ofHead, ofFinal *state.State // only for comparison; the loop owns them
	diverged        bool
	haltedAt        uint64 // the height that the node does not execute, or 0
}

// updateTip replaces the tip if the loop's state has changed. It runs on the loop, or before the loop starts.
func (n *Node) updateTip() {
	m := n.machine
	if n.final.Height != m.Final().Channel().Height {
		return // the index is ahead of the machine until the input Persisted
	}
	now := tipVersion{ofHead: m.Head(), ofFinal: m.Final(), diverged: m.Divergence() != nil}
	if n.halted() {
		now.haltedAt = n.unfinished().Height
	}
	old := n.tip // only the loop writes it
	if old != nil && old.tipVersion == now {
		return
	}
	next := &tip{view: newView(&n.views, n.store, m.Final(), ledger.Head{}), tipVersion: now,
		executed: m.Head().Freeze(), final: m.Final().Freeze(), divergence: m.Divergence()}
	n.mu.Lock()
	n.tip = next
	n.mu.Unlock()
	if old != nil {
		old.release()
	}
}

// acquireTip returns the newest tip. The caller must release it.
func (n *Node) acquireTip() (*tip, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.tip == nil {
		return nil, ledger.ErrStopping
	}
	n.tip.refs.Add(1)
	return n.tip, nil
}

// headState returns the state after the newest executed block. Its reads fail once ctx has ended.
func (t *tip) headState(ctx context.Context) *state.State {
	return t.executed.On(tipStore{ctx, t.snap})
}

// finalState is like headState for the final state.
func (t *tip) finalState(ctx context.Context) *state.State { return t.final.On(tipStore{ctx, t.snap}) }

// tipStore adapts a snapshot to state.Store. Unlike a view it keeps no iterators, because they would pin tables on disk
// for as long as the ledger is idle.
type tipStore struct {
	ctx  context.Context
	snap *pebble.Snapshot
}

// Get implements state.Store.
func (s tipStore) Get(key []byte) ([]byte, error) {
	if err := s.ctx.Err(); err != nil {
		return nil, err
	}
	return get(s.snap, key)
}

// onTip waits for a turn of the client in ctx, and runs check on the newest tip.
//
// The transaction may depend on the block that the loop is executing, because other members can have made that block
// final already. So if check returns a *reason.Error, onTip waits for the loop, and checks once more if the tip is new.
func (n *Node) onTip(ctx context.Context, tx *ledger.Parsed, check func(*tip) error) error {
	var checked *state.State
	var outcome error
	attempt := func() error {
		t, err := n.acquireTip()
		if err != nil {
			return err
		}
		defer t.release()
		if t.ofHead != checked {
			checked, outcome = t.ofHead, check(t)
		}
		return outcome
	}
	err := n.inTurn(ctx, sizeOf(tx), attempt)
	if _, refused := errors.AsType[*reason.Error](err); !refused {
		return err
	}
	if err := n.awaitLoop(ctx); err != nil {
		return err
	}
	return n.inTurn(ctx, sizeOf(tx), attempt)
}

// awaitLoop waits until the loop has finished what it is doing, and has put the result into the tip.
func (n *Node) awaitLoop(ctx context.Context) error {
	return n.run(ctx, func() error { return nil })
}
