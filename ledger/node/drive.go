package node

import (
	"crypto/ed25519"
	"fmt"
	"path"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/internal/durable/durablefs"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/commit"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/order"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// step feeds one input to the commit machine and performs its outputs. It runs on the loop.
//
// Any error is permanent, because memory may then be ahead of the disk. The node keeps serving final state, accepts
// nothing more, and must be restarted.
func (n *Node) step(in commit.Input) error {
	if err := n.failed(); err != nil {
		return err
	}
	queue, ordered := []commit.Input{in}, n.machine.Ordered()
	for len(queue) > 0 {
		out, err := n.machine.Step(queue[0], ledger.MillisOf(n.cfg.Now()))
		queue = queue[1:]
		if err != nil {
			return n.fail(err)
		}
		n.updateTip() // before a client learns a result, and submits a transaction that depends on it
		for _, o := range out {
			next, err := n.perform(o)
			if err != nil {
				return n.fail(err)
			}
			if next != nil {
				queue = append(queue, next)
			}
		}
	}
	n.storeCosignTimes()
	if err := n.refreshMembership(); err != nil {
		return n.fail(err)
	}
	if ordered && !n.machine.Ordered() {
		n.wakeProposer()
	}
	n.connectPendingMembers()
	return nil
}

func (n *Node) failed() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.failure
}

func (n *Node) fail(err error) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.failure == nil {
		n.failure = err // keep the first error, which is the cause
		close(n.broken)
	}
	n.answerLocked(fmt.Errorf("%w: %w", ledger.ErrStopping, err))
	return err
}

// answerAll fails every waiting client with err.
func (n *Node) answerAll(err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.answerLocked(err)
}

func (n *Node) answerLocked(err error) {
	for id, ws := range n.waiters {
		for _, w := range ws.to {
			w <- answer{err: err}
		}
		delete(n.waiters, id)
	}
}

// perform carries out one output of the commit machine and returns the resulting input, if any. The machine treats the
// input after Sign or Finalise as proof that the write is durable, so perform returns only after the sync.
func (n *Node) perform(o commit.Output) (commit.Input, error) {
	switch o := o.(type) {
	case commit.Sign:
		s, err := n.signer.Sign(o)
		if err != nil {
			return nil, err
		}
		if (n.rejoins || n.unsigned) && s.Signed.Size > 0 {
			// The signer memory is now complete. After a crash before this point, the node asks its peers again.
			if err := n.finishRejoin(); err != nil {
				return nil, err
			}
		}
		return s, nil
	case commit.Release:
		n.exchange.release(o.Signed)
		return nil, nil
	case commit.Finalise:
		return n.finalise(o)
	case commit.Refresh:
		return nil, n.refresh(o)
	case commit.Repool:
		n.cfg.Log.Warn("a block had no effect", "why", o.Why)
		n.noEffect = o.Header
		n.answerRefused(o.Txs, o.Why)
		return nil, nil
	case commit.Conflict:
		return nil, n.keepEvidence(o)
	case commit.Diverged:
		return nil, n.markDiverged(o.Why)
	case commit.Propose:
		return n.proposeOpening(o.Opening)
	case commit.Opened:
		return nil, n.persistOpening(o)
	case commit.Equivocation:
		return nil, n.equivocated(o)
	case commit.DoubleVote:
		return nil, n.votedTwice(o)
	case commit.Want:
		n.announceWant(o)
		return nil, nil
	case commit.FetchBlock:
		if b := n.continued.blocks[o.Header]; b != nil {
			return commit.Fetched{Block: b}, nil
		}
		n.fetchMissingBlock(o)
		return nil, nil
	case commit.SendVote:
		n.broadcast(bundle{Votes: [][]byte{o.Message.Encode()}})
		return nil, nil
	case commit.SendSeal:
		n.broadcast(bundle{Seals: [][]byte{o.Message.Encode()}})
		return nil, nil
	case commit.SendOpening:
		n.broadcast(bundle{Openings: [][]byte{o.Message.Encode()}})
		return nil, nil
	}
	return nil, fmt.Errorf("no way to perform %T", o)
}

// finalise writes final blocks to disk, publishes their checkpoint and answers the waiting clients (step 8 of the
// commit path).
func (n *Node) finalise(o commit.Finalise) (commit.Input, error) {
	last := o.Blocks[len(o.Blocks)-1]
	var entries [][]byte
	var hashes []ledger.Hash
	for _, p := range o.Blocks {
		entries, hashes = append(entries, p.Entries...), append(hashes, p.Hashes...)
	}
	if err := n.tiles.AppendHashed(entries, hashes, o.Checkpoint.Root); err != nil {
		return nil, fmt.Errorf("writing height %d: %w", last.Block.Header.Height, err)
	}
	// A crash here leaves tile data beyond the size in the index. The node ignores it and later writes the same bytes.
	note, err := n.note(o.Checkpoint, o.Cosigners, last.State)
	if err != nil {
		return nil, err
	}
	if last.Index > 0 {
		n.finalIndex = last.Index
	}
	f := &layout.Final{Version: layout.FinalVersion, Height: last.Block.Header.Height, Size: o.Checkpoint.Size, Root: o.Checkpoint.Root, Index: n.finalIndex,
		View: last.Block.Header.View, Header: last.Block.Hash, Checkpoint: note}
	if err := n.noteUnsigned(last.State); err != nil {
		return nil, err
	}
	if err := n.store.commit(o.Blocks, f); err != nil {
		return nil, fmt.Errorf("committing height %d: %w", f.Height, err)
	}
	n.setFinal(last.State)
	// After a crash here, the node rewrites the checkpoint file from the index.
	if err := n.publish(note, last.State); err != nil {
		return nil, err
	}
	for _, p := range o.Blocks {
		for _, tx := range p.Block.Txs {
			n.facts.done(tx)
			n.pause.final(tx.ID)
		}
		n.answerFinal(p)
	}
	n.wakeProposer()
	return commit.Persisted{Height: f.Height}, nil
}

// setFinal records the last block in the index, which the orderer need not deliver again.
func (n *Node) setFinal(st *state.State) {
	ch := st.Channel()
	n.mu.Lock()
	defer n.mu.Unlock()
	n.final = order.Ordered{Ref: order.Ref{Height: ch.Height, Hash: ch.Header, View: ch.View}, Index: ch.Height}
}

// refresh publishes the final checkpoint with newer cosignatures. The index usually keeps the older ones, so a crash
// loses only freshness, which the next cosignature restores.
func (n *Node) refresh(o commit.Refresh) error {
	st := n.machine.Final()
	note, err := n.note(o.Checkpoint, o.Cosigners, st)
	if err != nil {
		return err
	}
	handover, err := changesMembers(st)
	if err != nil {
		return err
	}
	if len(n.lastNote) == 0 || handover || n.lastOrigin != o.Checkpoint.Origin {
		// Three checkpoints must be durable. After the genesis checkpoint, the signer memory must exist. The first
		// checkpoint of a new log has a new origin. At a membership change, other members may still need this member's
		// cosignature after it has signed later checkpoints.
		ch := st.Channel()
		f := &layout.Final{Version: layout.FinalVersion, Height: ch.Height, Size: o.Checkpoint.Size, Root: o.Checkpoint.Root, Index: n.finalIndex, View: ch.View, Header: ch.Header, Checkpoint: note}
		if err := n.noteUnsigned(st); err != nil {
			return err
		}
		if err := n.store.commit(nil, f); err != nil {
			return err
		}
	}
	return n.publish(note, st)
}

// note formats a checkpoint as a signed note with the given cosignatures and this member's log signature. If its log
// key changes with this state, it signs with both keys.
func (n *Node) note(cp tlog.Checkpoint, cosigners []tlog.Signature, st *state.State) ([]byte, error) {
	electors, after, err := setsOf(st)
	if err != nil {
		return nil, err
	}
	var sigs []tlog.Signature
	var last ed25519.PublicKey
	for _, m := range []*ledger.MemberSet{electors, after} {
		key := n.keyIn(m, ledger.KeyLog)
		if key == nil || last.Equal(key.Public()) {
			continue
		}
		sig, err := cp.Sign(cp.Origin, key)
		if err != nil {
			return nil, fmt.Errorf("signing a checkpoint: %w", err)
		}
		sigs, last = append(sigs, sig), key.Public().(ed25519.PublicKey)
	}
	switch {
	case last == nil && electors.ByName(n.cfg.Member) == nil && after.ByName(n.cfg.Member) == nil:
		// The remaining members publish later heights.
		return nil, fmt.Errorf("%w by member set %d", ErrRemoved, electors.Number)
	case last == nil:
		return nil, fmt.Errorf("this node lacks its log key for member set %d", after.Number)
	}
	return tlog.FormatNote(cp, append(sigs, cosigners...)), nil
}

// setsOf returns the member set whose quorum makes st final, and the set that makes later states final. They differ
// only if st changes the members.
func setsOf(st *state.State) (electors, after *ledger.MemberSet, err error) {
	if electors, err = st.Electors(); err != nil {
		return nil, nil, err
	}
	after, err = st.Members()
	return electors, after, err
}

// changesMembers reports whether the member set changes with st.
func changesMembers(st *state.State) (bool, error) {
	electors, after, err := setsOf(st)
	return electors != after, err
}

// verified verifies a checkpoint of st against the member set before or after st. If both sets have cosigned it, the
// result has the later time, because the new set renews the checkpoint after a membership change.
func verified(note []byte, st *state.State) (v *tlog.Verified, err error) {
	electors, after, err := setsOf(st)
	if err != nil {
		return nil, err
	}
	v, err = verifiedBy(electors, note)
	if electors == after {
		return v, err
	}
	w, err2 := verifiedBy(after, note)
	if err2 == nil && (err != nil || w.Time > v.Time) {
		return w, nil
	}
	return v, err
}

// stripForeignSignatures removes the signatures of non-members from a verified checkpoint. A peer can append arbitrary
// signatures, and the node must not store them.
func stripForeignSignatures(note []byte, st *state.State) ([]byte, error) {
	cp, sigs, err := tlog.ParseNote(note)
	if err != nil {
		return nil, err
	}
	electors, after, err := setsOf(st)
	if err != nil {
		return nil, err
	}
	return tlog.FormatNote(cp, slices.DeleteFunc(sigs, func(s tlog.Signature) bool {
		return !slices.ContainsFunc([]*ledger.MemberSet{electors, after}, func(m *ledger.MemberSet) bool {
			p, err := policyOf(m, cp)
			return err == nil && p.Knows(cp.Origin, s)
		})
	})), nil
}

// verifiedBy verifies a checkpoint of any of the channel's logs against a member set.
func verifiedBy(m *ledger.MemberSet, note []byte) (*tlog.Verified, error) {
	cp, _, err := tlog.ParseNote(note)
	if err != nil {
		return nil, err
	}
	p, err := policyOf(m, cp)
	if err != nil {
		return nil, err
	}
	return p.Verify(note)
}

// policyOf returns a member set's trust policy for the log that cp belongs to.
func policyOf(m *ledger.MemberSet, cp tlog.Checkpoint) (*tlog.Policy, error) {
	log, ok := m.LogOf(cp.Origin)
	if !ok {
		return nil, fmt.Errorf("the checkpoint has the unknown origin %q", cp.Origin)
	}
	return m.Policy(log), nil
}

// flushCheckpoint writes the newest checkpoint to its file, for tools that copy the log directory. The loop calls it
// when idle. The file may lag behind the index but is always valid, and the next start rewrites it.
func (n *Node) flushCheckpoint() {
	if n.unwritten == nil || n.failed() != nil {
		return
	}
	if err := n.writeCheckpoint(); err != nil {
		n.cfg.Log.Error("the node has failed and is stopping", "err", n.fail(err))
	}
	n.unwritten = nil
}

// writeCheckpoint writes the newest checkpoint into the directory of its log. The tiles of all logs are in the
// directory of log 0.
func (n *Node) writeCheckpoint() error {
	log, ok := n.members().LogOf(n.lastOrigin)
	if !ok {
		return fmt.Errorf("the checkpoint has the unknown origin %q", n.lastOrigin)
	}
	dir := path.Join(n.cfg.Dir, layout.Log(log))
	if log > 0 {
		if err := durablefs.MkdirAll(n.cfg.FS, n.cfg.Dir, dir); err != nil {
			return err
		}
	}
	return durablefs.Replace(n.cfg.FS, path.Join(dir, layout.Checkpoint), n.unwritten)
}

// publish makes a new checkpoint visible to readers.
func (n *Node) publish(note []byte, st *state.State) error {
	v, err := verified(note, st)
	if err != nil {
		return fmt.Errorf("publishing a checkpoint: %w", err)
	}
	ch := st.Channel()
	if n.lastOrigin != v.Origin {
		n.flushCheckpoint() // keep the last checkpoint of the previous log in its directory
	}
	next := newView(&n.views, n.store, st, ledger.Head{Channel: ch.Channel, Origin: v.Origin, Height: ch.Height,
		Size: v.Size, Root: v.Root, Note: note, Time: time.Unix(int64(v.Time), 0).UTC()})
	n.mu.Lock()
	old := n.view
	n.view = next
	n.notifyChanged()
	n.mu.Unlock()
	if old == nil {
		close(n.ready)
	}
	n.lastNote, n.unwritten, n.lastOrigin = note, note, v.Origin
	if old != nil {
		old.release()
	} else {
		n.flushCheckpoint() // make sure that a checkpoint file exists
	}
	return n.failed()
}

// acquire returns the newest view. The caller must release it.
func (n *Node) acquire() (*view, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.view == nil || n.closing {
		return nil, ledger.ErrStopping
	}
	n.view.refs.Add(1)
	return n.view, nil
}

func (n *Node) answer(id ledger.Hash, a answer) {
	n.mu.Lock()
	ws := n.waiters[id]
	delete(n.waiters, id)
	n.mu.Unlock()
	for _, w := range ws.to {
		w <- a
	}
}

// answerFinal answers the clients that wait for the transactions of a final block (step 9).
func (n *Node) answerFinal(p *commit.Pending) {
	for _, r := range p.Results {
		n.removeRevocation(r.ID) // the result is now public
		n.answer(r.ID, answer{result: r})
	}
	// A refused transaction stays pending, because the leader may have included a bad copy. retryPendingRevocations
	// drops those that can no longer succeed.
	for _, r := range p.Refused {
		n.dropped(r.ID, r.Why)
	}
}

// answerRefused returns ledger.ErrBusy to the clients that wait for a block that had no effect, so that they resubmit.
func (n *Node) answerRefused(txs []*ledger.Parsed, why error) {
	for _, t := range txs {
		n.answer(t.ID, answer{err: fmt.Errorf("%w: %w", ledger.ErrBusy, why)})
	}
}
