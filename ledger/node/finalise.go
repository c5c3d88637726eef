package node

import (
	"context"
	"errors"
	"fmt"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/commit"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/node/final"
	"github.com/quorate-pki/quorate/ledger/order"
	"github.com/quorate-pki/quorate/ledger/state"
)

// finalise writes final blocks to disk, publishes their checkpoint and answers the waiting clients.
func (d *driver) finalise(o commit.Finalise) (commit.Input, error) {
	last := o.Blocks[len(o.Blocks)-1]
	var entries [][]byte
	var hashes []ledger.Hash
	parent := d.machine.Final()
	for _, p := range o.Blocks {
		if err := d.endWaits(parent, p); err != nil {
			return nil, err
		}
		parent = p.State
		entries = append(entries, p.Entries...)
		hashes = append(hashes, p.Hashes...)
	}
	if err := d.store.Append(entries, hashes, o.Checkpoint.Root); err != nil {
		return nil, fmt.Errorf("writing height %d: %w", last.Block.Header.Height, err)
	}
	// A crash here leaves tile data beyond the size in the index. The node ignores it and later writes the same bytes.
	note, err := d.keyring.note(o.Checkpoint, o.Cosigners, last.State)
	if err != nil {
		return nil, err
	}
	if last.Index > 0 {
		d.finalIndex = last.Index
	}
	f := &layout.Final{
		Version:    layout.FinalVersion,
		Height:     last.Block.Header.Height,
		Size:       o.Checkpoint.Size,
		Root:       o.Checkpoint.Root,
		Index:      d.finalIndex,
		View:       last.Block.Header.View,
		Header:     last.Block.Hash,
		Checkpoint: note,
	}
	if err := d.noteUnsigned(last.State); err != nil {
		return nil, err
	}
	if err := d.store.Commit(o.Blocks, f); err != nil {
		return nil, fmt.Errorf("committing height %d: %w", f.Height, err)
	}
	d.setFinal(last.State)
	// After a crash here, the node rewrites the checkpoint file from the index.
	if err := d.publish(note, last.State); err != nil {
		return nil, err
	}
	for _, p := range o.Blocks {
		for _, tx := range p.Block.Txs {
			d.facts.done(tx)
		}
		d.answerFinal(p)
	}
	if d.review.Stale { // Statuses should be fresh again before the next tick.
		d.reviewBacklog()
	}
	d.wakeProposer()
	return commit.Persisted{Height: f.Height}, nil
}

// setFinal records the last block in the index, which the orderer need not deliver again.
func (d *driver) setFinal(st *state.State) {
	ch := st.Channel()
	d.last.Store(&order.Ordered{Ref: order.Ref{Height: ch.Height, Hash: ch.Header, View: ch.View}, Index: ch.Height})
}

// refresh publishes the final checkpoint with newer cosignatures. The index usually keeps the older ones, so a crash
// loses only freshness, which the next cosignature restores.
func (d *driver) refresh(o commit.Refresh) error {
	st := d.machine.Final()
	note, err := d.keyring.note(o.Checkpoint, o.Cosigners, st)
	if err != nil {
		return err
	}
	handover, err := changesMembers(st)
	if err != nil {
		return err
	}
	if handover || d.store.Origin() != o.Checkpoint.Origin {
		// Three checkpoints must be durable. After the genesis checkpoint, the signer memory must exist. The first
		// checkpoint of a new log has a new origin. At a membership change, other members may still need this member's
		// cosignature after it has signed later checkpoints.
		ch := st.Channel()
		f := &layout.Final{
			Version:    layout.FinalVersion,
			Height:     ch.Height,
			Size:       o.Checkpoint.Size,
			Root:       o.Checkpoint.Root,
			Index:      d.finalIndex,
			View:       ch.View,
			Header:     ch.Header,
			Checkpoint: note,
		}
		if err := d.noteUnsigned(st); err != nil {
			return err
		}
		if err := d.store.Commit(nil, f); err != nil {
			return err
		}
	}
	return d.publish(note, st)
}

// answerFinal answers the clients that wait for the transactions of a final block.
func (d *driver) answerFinal(p *commit.Pending) {
	for _, r := range p.Results {
		d.waiters.answer(r.ID, answer{result: r})
	}
	// A leader can have valid transactions and operations refused by dating its block back. So the refusals of such a
	// block prove nothing, and this member asks for another leader.
	if d.cfg.Now().Sub(p.Block.Header.Time.Time()) > d.cfg.Patience {
		d.backdated = true
		return
	}
	for _, r := range p.Refused {
		d.waiters.dropped(r.ID, r.Why)
	}
}

// adopt applies a part to the final state and makes the result final. It writes nothing until the part is verified. It
// runs on the loop.
func (d *driver) adopt(src *source, p *part) error {
	if err := d.failure.cause(); err != nil {
		return err
	}
	if d.machine.Final() != p.from {
		return nil // the final state advanced while the part was fetched
	}
	if why := d.machine.Divergence(); why != nil {
		return fmt.Errorf("diverged: %w", why)
	}
	blocks, err := src.applyEntries(p)
	if err != nil {
		return err
	}
	last := blocks[len(blocks)-1].State
	// If the part reaches this member's last cosignature, it must contain the tree that the member signed.
	memory := d.machine.Memory()
	if memory != nil && memory.Size <= last.Size() && !signedOn(*memory, p.from, blocks) {
		d.machine.Diverge(fmt.Errorf("this member's signed root at size %d differs from the one that a quorum cosigned",
			memory.Size))
		why := d.machine.Divergence()
		err := d.step(d.tick()) // The tick makes the machine record the divergence.
		return errors.Join(why, err)
	}
	if last.Size() == src.target.Size {
		// The members may have changed since the checkpoint was first verified. Verify it against the new state too,
		// because the node does so at its next start.
		if _, err := final.Verify(src.note, last); err != nil {
			return fmt.Errorf("verifying the peer's checkpoint: %w", err)
		}
		if src.note, err = final.StripForeignSignatures(src.note, last); err != nil {
			return fmt.Errorf("verifying the peer's checkpoint: %w", err)
		}
	}
	f := src.final(last)
	d.minSignSize = max(d.minSignSize, src.target.Size) // sign nothing until the node has caught up
	if err := d.noteUnsigned(last); err != nil {
		return d.failure.fail(err)
	}
	if err := d.store.Persist(blocks, p.entries, f); err != nil {
		return d.failure.fail(err)
	}
	// The orderer does not redeliver the blocks above the part, so they move from the old machine to the new one.
	above := d.machine.Above(f.Height)
	if err := d.openMachine(last, f, memory); err != nil {
		return d.failure.fail(err)
	}
	d.cfg.Log.Info("caught up", "height", f.Height, "size", f.Size, "of", src.target.Size)
	d.answerRecorded()
	for _, next := range above {
		if err := d.step(next); err != nil {
			return err
		}
	}
	return d.step(d.tick())
}

// signedOn reports whether this member's last signature m is consistent with the given blocks. That is also the case if
// m was superseded: its log was sealed before m had a quorum, and blocks of a later log now cover that size.
func signedOn(m commit.Signed, from *state.State, blocks []*commit.Pending) bool {
	if m.Size < from.Size() {
		return true // already compared
	}
	states := []*state.State{from}
	for _, b := range blocks {
		states = append(states, b.State)
	}
	for _, s := range states {
		if s.Size() >= m.Size {
			return s.Channel().Log > m.Log || s.Size() == m.Size && s.Root() == m.Root
		}
	}
	return false
}

// answerRecorded answers the clients that wait for transactions which became final by catching up. It ends no
// account's wait, because a dishonest member can make this one catch up with every block.
func (d *driver) answerRecorded() {
	for _, id := range d.waiters.transactions() {
		if res, err := d.store.Result(context.Background(), id); err == nil {
			d.waiters.answer(id, answer{result: res})
		}
	}
}

// publish makes a new checkpoint visible to readers.
func (d *driver) publish(note []byte, st *state.State) error {
	if err := d.store.Publish(note, st); err != nil {
		return err
	}
	return d.failure.cause()
}

// flushCheckpoints writes each new checkpoint to its file until ctx ends. It runs beside the loop, because no block
// needs that file.
func (d *driver) flushCheckpoints(ctx context.Context) {
	for ctx.Err() == nil {
		changed := d.store.Changed()
		d.flushCheckpoint()
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

// flushCheckpoint writes the newest checkpoint to its file. Any goroutine may call it.
func (d *driver) flushCheckpoint() {
	if d.failure.cause() != nil {
		return
	}
	if err := d.store.Flush(); err != nil {
		d.cfg.Log.Error("the node has failed and is stopping", "err", d.failure.fail(err))
	}
}
