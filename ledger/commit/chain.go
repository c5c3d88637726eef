package commit

import (
	"errors"
	"fmt"
	"slices"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// This file executes blocks and switches branches. If a dishonest leader gave this member a different block from the
// one that a quorum voted for, the member follows the quorum. It fetches the missing blocks from peers by hash, from
// the certified block down to one that it has, and executes them in place of its own.

// targetPosition returns the block that this member must obtain, if there is one. It is either the block of a quorum
// certificate or the start of an opening.
func (m *Machine) targetPosition() (ledger.Position, bool) {
	if m.startTarget != nil {
		return *m.startTarget, true
	}
	if c := m.hint; c != nil && (c.Log != m.log || c.Height <= m.final.Channel().Height || m.stateIndex(c.Height, c.Header) >= 0) {
		m.hint = nil
	}
	if m.hint != nil {
		return m.hint.Position(), true
	}
	if m.cert != nil && m.cert.Log == m.log && m.cert.Height > m.final.Channel().Height && m.covered() == 0 {
		return m.cert.Position(), true
	}
	return ledger.Position{}, false
}

// onFetched keeps a block if the machine requested it and a member signed it.
func (m *Machine) onFetched(b *ledger.Block) {
	if !m.missing[b.Hash] {
		return
	}
	if pub, ok := m.signer(b.Header.Proposer); !ok || !b.Signed.VerifiedBy(pub) {
		return
	}
	if len(m.fetchedBlocks) >= maxAhead {
		clear(m.fetchedBlocks)
	}
	m.fetchedBlocks[b.Hash] = b
}

// followQuorum switches to the target block if all blocks that lead to it are here. Otherwise it requests the next
// missing block. It repeats a request only if again is set. It also waits for again before it requests a block that is
// merely ahead, because the orderer may be about to deliver that block.
func (m *Machine) followQuorum(again bool) ([]Output, error) {
	to, ok := m.targetPosition()
	if !ok {
		clear(m.fetchedBlocks)
		clear(m.missing)
		return nil, nil
	}
	var path []*ledger.Block
	height, hash := to.Height, to.Header
	for {
		if at := m.stateIndex(height, hash); at >= 0 {
			if len(path) == 0 {
				return nil, nil // the target is already executed
			}
			if m.startTarget == nil && at < m.covered() {
				m.hint = nil // it conflicts with a certified block, so it was not a real certificate
				return nil, nil
			}
			slices.Reverse(path)
			return m.replacePending(at, path)
		}
		if height <= m.final.Channel().Height {
			return nil, nil // the target does not extend the final state
		}
		b := m.knownBlock(hash)
		if b == nil || b.Header.Height != height {
			if !again && (m.missing[hash] || m.startTarget == nil && height > m.highestHeight()) {
				return nil, nil
			}
			m.missing[hash] = true
			return []Output{FetchBlock{Height: height, Header: hash}}, nil
		}
		path = append(path, b)
		height, hash = height-1, b.Header.Previous
	}
}

// stateIndex returns the index in m.states() of the state that ends with the given header, or -1. Index 0 is the final
// state.
func (m *Machine) stateIndex(height uint64, hash ledger.Hash) int {
	for i, s := range m.states() {
		if c := s.Channel(); s.Size() > 0 && c.Height == height && c.Header == hash {
			return i
		}
	}
	return -1
}

// replacePending drops the pending blocks from index from on, and executes the blocks of path instead.
func (m *Machine) replacePending(from int, path []*ledger.Block) ([]Output, error) {
	out, execute := m.dropPending(from), m.execute
	if m.startTarget != nil {
		execute = m.executeAnyLog // the new log may have skipped the log that is open here
	}
	for _, b := range path {
		if m.Outdated() != nil {
			return out, nil // only a newer build can continue
		}
		more, err := execute(b, 0)
		if errors.Is(err, ErrDeferred) {
			return out, nil
		}
		if err != nil || m.diverged != nil {
			return append(out, more...), err
		}
		out = append(out, more...)
		delete(m.fetchedBlocks, b.Hash)
		if m.Head().Channel().Header != b.Hash {
			return out, nil // the block was invalid
		}
	}
	return out, nil
}

// dropPending undoes the execution of the pending blocks from index from on. Other members' cosignatures on those
// blocks are checked again when the tree has grown to their size.
func (m *Machine) dropPending(from int) (out []Output) {
	if from >= len(m.pending) {
		return nil
	}
	var txs []*ledger.Parsed
	for _, p := range m.pending[from:] {
		txs = append(txs, p.Block.Txs...)
	}
	m.pending = slices.Clip(m.pending[:from])
	m.cosignatures.requeue(m.Head().Size(), m.cfg.Self)
	return []Output{Repool{Txs: txs, Why: errors.New("a quorum voted for another block")}}
}

// execute executes a block of the open log on top of the head state. It returns a Repool for any other block.
func (m *Machine) execute(b *ledger.Block, index uint64) ([]Output, error) {
	if err := m.checkLog(m.Head(), b); err != nil {
		return []Output{Repool{Header: b.Hash, Txs: b.Txs, Why: err}}, nil
	}
	return m.executeAnyLog(b, index)
}

// executeAnyLog is like execute, but does not check which log the block belongs to.
func (m *Machine) executeAnyLog(b *ledger.Block, index uint64) ([]Output, error) {
	head := m.Head()
	x, err := m.cfg.Execute(head, b)
	if errors.Is(err, state.ErrInvalidBlock) {
		return []Output{Repool{Header: b.Hash, Txs: b.Txs, Why: err}}, nil
	}
	if err != nil {
		return nil, fmt.Errorf("executing height %d: %w", b.Header.Height, err)
	}
	m.pending = append(m.pending, &Pending{Executed: x, Block: b, Index: index})
	var out []Output
	if mem := m.lastSigned(); mem != nil && mem.Size <= x.State.Size() && mem.Size > head.Size() {
		// The signer memory was ahead of the executed blocks. Execution has now reached it, so compare the two.
		switch same := mem.Size == x.State.Size() && mem.Root == x.State.Root(); {
		case same:
			m.countOwn(*mem)
			out = append(out, Release{Signed: *mem})
		case m.leaving(): // the next log may start below a block that this member signed without a quorum
		// The orderer has redelivered a block that this member abandoned for a certified one.
		case b.Hash != mem.Header:
		default:
			m.Diverge(fmt.Errorf("re-executing the log to size %d gives a different root from the one that this member signed", mem.Size))
			return nil, nil
		}
	}
	more, _ := m.headerSeen(&b.Signed)
	out = append(out, more...)
	for _, v := range m.cosignatures.takeEarly(x.State.Size(), m.voters()) {
		out = append(out, m.checkCosignature(v)...)
	}
	m.certify() // the votes may have arrived before the block
	return out, nil
}

// checkLog checks that a block belongs to the open log or leads to the start of that log.
func (m *Machine) checkLog(head *state.State, b *ledger.Block) error {
	h := b.Header
	switch {
	case head.Channel().Log == m.log && h.Log == m.log:
		return nil
	case m.opened == nil || head.Channel().Log == m.log:
	case h.Height < m.opened.Decoded.Start.Height, h.Height == m.opened.Decoded.Start.Height && b.Hash == m.opened.Decoded.Start.Header:
		return nil
	case h.Log == m.log && b.Opening != nil && b.Opening.Signed.Hash() == m.opened.Opening.Hash():
		return nil
	}
	return fmt.Errorf("%w: it does not belong to the open log %d", state.ErrInvalidBlock, m.log)
}

// committedTo reports whether this member is committed to its state at the given tree size, because that state is
// final, cosigned by this member or certified. If so, a different root at that size is a conflict. If not, the leader
// may simply have given this member a different block.
func (m *Machine) committedTo(size uint64) bool {
	if size <= m.final.Size() {
		return true
	}
	i := slices.IndexFunc(m.pending, func(p *Pending) bool { return size <= p.State.Size() })
	if i < 0 {
		return true
	}
	mem := m.lastSigned()
	return mem != nil && !m.leaving() && i < m.stateIndex(mem.Height, mem.Header) || i < m.covered()
}

// finality is a quorum's cosignatures on the final state, with the log in which they were made.
type finality struct {
	log       uint64
	cosigners []tlog.Signature
}

// finalPosition returns the position of the final state.
func (m *Machine) finalPosition() ledger.Position {
	c := m.final.Channel()
	return ledger.Position{Log: m.finality.log, Height: c.Height, Header: c.Header}
}

// highestPosition returns the highest position that is certified or final at this member.
func (m *Machine) highestPosition() ledger.Position {
	p := m.finalPosition()
	if m.cert != nil && m.cert.Position().Compare(p) > 0 {
		return m.cert.Position()
	}
	return p
}
