package commit

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/quorate-pki/quorate/ledger"
)

// refresh republishes the final checkpoint with its newest cosignatures. It does nothing while a later checkpoint is
// being persisted, because the older checkpoint must not overwrite it.
func (m *Machine) refresh(size uint64) []Output {
	e := m.chain.finalElectors()
	if size != m.chain.final.Size() || m.persisting || !m.cosigning.publishable(size, e) {
		return nil
	}
	r := Refresh{Checkpoint: m.chain.checkpoint(m.chain.final), Cosigners: m.cosigning.pool.cosigners(size, e.all())}
	m.chain.finality = finality{m.chain.log, r.Cosigners}
	return []Output{r}
}

// onCosigned verifies and processes a cosignature from a peer.
func (m *Machine) onCosigned(in Cosigned) []Output {
	v, ok := m.chain.verify(in.Checkpoint, in.Signature)
	if !ok {
		return nil
	}
	m.cosigning.note(v)
	if m.diverged != nil {
		return nil
	}
	if v.name == m.self.name {
		return m.checkOwnCosignature(v)
	}
	if v.Size > m.Head().Size() {
		m.cosigning.pool.keepEarly(v)
		return nil
	}
	return m.checkCosignature(v)
}

// checkOwnCosignature handles this member's own cosignature when a peer sends it back. It is not counted again. If it
// is newer than the signer memory, then the memory was rolled back or a second copy of this member is running, and the
// machine diverges.
func (m *Machine) checkOwnCosignature(v cosignature) []Output {
	if mem := m.memory.lastSigned(); mem == nil || v.Size > mem.Size ||
		(v.Size == mem.Size && (v.time > mem.Time || v.Root != mem.Root)) {
		m.Diverge(fmt.Errorf(
			"a peer has this member's cosignature on size %d, which its signer memory does not record", v.Size))
		return []Output{Conflict{Checkpoint: v.Checkpoint, Signature: v.sig}}
	}
	return nil
}

// checkCosignature compares a peer's verified cosignature with this node's history, which must reach its size.
func (m *Machine) checkCosignature(v cosignature) []Output {
	if v.Size < m.chain.final.Size() {
		return m.cosigning.checkOldCosignature(v)
	}
	for _, s := range m.chain.states() {
		if s.Size() == v.Size && s.Root() == v.Root {
			if !m.chain.countsFor(v, s) || !m.cosigning.pool.count(v) {
				return nil
			}
			return m.refresh(v.Size)
		}
	}
	// The root differs, or none of this node's blocks ends at that size.
	if !m.committedTo(v.Size) {
		m.cosigning.pool.keepEarly(v) // this member may be on the wrong branch, so keep it for later
		return nil
	}
	if !m.cosigning.pool.contradict(v) {
		return nil
	}
	if b := m.chain.electorsOf(v.Size).now; m.cosigning.pool.against(v, b) >= b.quorum {
		m.Diverge(fmt.Errorf("a quorum cosigned a different log at size %d", v.Size))
	}
	return []Output{Conflict{Checkpoint: v.Checkpoint, Signature: v.sig}}
}

// finalise emits a Finalise for the highest block that a quorum of its electors has cosigned. That quorum also makes
// all lower blocks final, including handovers.
func (m *Machine) finalise(now ledger.Millis) []Output {
	if m.persisting {
		return nil
	}
	for i, p := range slices.Backward(m.chain.pending) {
		size := p.State.Size()
		e := m.chain.electors(p.State)
		if m.cosigning.pool.tally(size, e.now) < e.now.quorum || m.self.joining() && !m.cosigning.publishable(size, e) {
			continue
		}
		if m.cosigning.pool.backdated(size, e.now) && m.holdBack(p, now) {
			continue
		}
		f := Finalise{
			Blocks:     m.chain.pending[: i+1 : i+1],
			Checkpoint: m.chain.checkpoint(p.State),
			Cosigners:  m.cosigning.pool.cosigners(size, e.all()),
		}
		m.persisting = true
		m.persists = finality{m.chain.log, f.Cosigners}
		return []Output{f}
	}
	return nil
}

// backdatedDelay is how long a block waits for more cosignatures, if its quorum needs a backdated one. The honest
// members can then form the quorum by themselves. The block still becomes final while one of them is down.
const backdatedDelay ledger.Millis = 500

// holdBack reports whether a block must still wait for better cosignatures. The wait starts with the first call,
// and not when the cosignature arrives, because a dishonest leader can send that before its block.
func (m *Machine) holdBack(p *Pending, now ledger.Millis) bool {
	p.heldSince = cmp.Or(p.heldSince, now)
	return p.heldSince <= now && now < p.heldSince+m.backdatedDelay // a clock that is set back ends the wait
}

// onPersisted advances the final state to the given height.
func (m *Machine) onPersisted(height uint64) {
	m.persisting = false
	if len(m.chain.pending) > 0 && m.chain.pending[0].Block.Header.Height <= height {
		m.chain.finality = m.persists
		m.stuck.contested = 0
		if !m.stale { // A member that can order only its own junk must not prevent a seal.
			m.stuck.stalled = 0
		}
	}
	m.chain.settle(height)
	m.cosigning.pool.forget(m.chain.final.Size())
	m.votes.forget()
	clear(m.verifier.results)
	m.certify()
}

// committedTo reports whether this member is committed to its state at the given tree size, because that state is
// final, cosigned by this member or certified. If so, a different root at that size is a conflict. If not, the leader
// may simply have given this member a different block.
func (m *Machine) committedTo(size uint64) bool {
	if size <= m.chain.final.Size() {
		return true
	}
	i := slices.IndexFunc(m.chain.pending, func(p *Pending) bool { return size <= p.State.Size() })
	if i < 0 {
		return true
	}
	mem := m.memory.lastSigned()
	return mem != nil && !m.memory.leaving() && i < m.chain.stateIndex(mem.Height, mem.Header) || i < m.certs.covered()
}
