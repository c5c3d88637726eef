package commit

import (
	"errors"
	"fmt"
	"slices"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/state"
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
	if c := m.certs.hint; c != nil &&
		(c.Log != m.chain.log || c.Height <= m.chain.finalHeight() || m.chain.stateIndex(c.Height, c.Header) >= 0) {
		m.certs.hint = nil
	}
	if m.certs.hint != nil {
		return m.certs.hint.Position(), true
	}
	if m.certs.newest != nil && m.certs.newest.Log == m.chain.log &&
		m.certs.newest.Height > m.chain.finalHeight() && m.certs.covered() == 0 {
		return m.certs.newest.Position(), true
	}
	return ledger.Position{}, false
}

// followQuorum switches to the target block if all blocks that lead to it are here. Otherwise it requests the next
// missing block. It repeats a request only if again is set. It also waits for again before it requests a block that is
// merely ahead, because the orderer may be about to deliver that block.
func (m *Machine) followQuorum(again bool) ([]Output, error) {
	to, ok := m.targetPosition()
	if !ok {
		clear(m.fetcher.blocks)
		clear(m.fetcher.missing)
		return nil, nil
	}
	var path []*ledger.Block
	height := to.Height
	hash := to.Header
	for {
		if at := m.chain.stateIndex(height, hash); at >= 0 {
			if len(path) == 0 {
				return nil, nil // the target is already executed
			}
			if m.startTarget == nil && at < m.certs.covered() {
				m.certs.hint = nil // it conflicts with a certified block, so it was not a real certificate
				return nil, nil
			}
			slices.Reverse(path)
			return m.replacePending(at, path)
		}
		if height <= m.chain.finalHeight() {
			return nil, nil // the target does not extend the final state
		}
		b := m.fetcher.knownBlock(hash)
		if b == nil || b.Header.Height != height {
			if !again && (m.fetcher.missing[hash] || m.startTarget == nil && height > m.chain.highestHeight()) {
				return nil, nil
			}
			m.fetcher.missing[hash] = true
			return []Output{FetchBlock{Height: height, Header: hash}}, nil
		}
		path = append(path, b)
		height--
		hash = b.Header.Previous
	}
}

// replacePending drops the pending blocks from index from on, and executes the blocks of path instead.
func (m *Machine) replacePending(from int, path []*ledger.Block) ([]Output, error) {
	out := m.dropPending(from)
	execute := m.execute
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
		out = append(out, more...)
		if err != nil {
			return out, err
		}
		if m.diverged != nil {
			return out, nil
		}
		delete(m.fetcher.blocks, b.Hash)
		if m.Head().Channel().Header != b.Hash {
			return out, nil // the block was invalid
		}
	}
	return out, nil
}

// dropPending undoes the execution of the pending blocks from index from on. Other members' cosignatures on those
// blocks are checked again when the tree has grown to their size.
func (m *Machine) dropPending(from int) (out []Output) {
	if from >= len(m.chain.pending) {
		return nil
	}
	m.chain.pending = slices.Clip(m.chain.pending[:from])
	m.cosigning.pool.requeue(m.Head().Size(), m.self.name)
	return []Output{Discarded{Why: errors.New("a quorum voted for another block")}}
}

// execute executes a block of the open log on top of the head state. It returns a Discarded for any other block.
func (m *Machine) execute(b *ledger.Block, index uint64) ([]Output, error) {
	if err := m.chain.checkLog(m.Head(), b); err != nil {
		return []Output{Discarded{Header: b.Hash, Why: err}}, nil
	}
	return m.executeAnyLog(b, index)
}

// executeAnyLog is like execute, but does not check which log the block belongs to.
func (m *Machine) executeAnyLog(b *ledger.Block, index uint64) ([]Output, error) {
	head := m.Head()
	x, err := m.cfg.Execute(head, b)
	if errors.Is(err, state.ErrInvalidBlock) {
		return []Output{Discarded{Header: b.Hash, Why: err}}, nil
	}
	if err != nil {
		return nil, fmt.Errorf("executing height %d: %w", b.Header.Height, err)
	}
	m.chain.pending = append(m.chain.pending, &Pending{Executed: x, Block: b, Index: index})
	var out []Output
	if mem := m.memory.lastSigned(); mem != nil && mem.Size <= x.State.Size() && mem.Size > head.Size() {
		// The signer memory was ahead of the executed blocks. Execution has now reached it, so compare the two.
		switch same := mem.Size == x.State.Size() && mem.Root == x.State.Root(); {
		case same:
			m.cosigning.countOwn(*mem)
			out = append(out, Release{Signed: *mem})
		case m.memory.leaving(): // the next log may start below a block that this member signed without a quorum
		// The orderer has redelivered a block that this member abandoned for a certified one.
		case b.Hash != mem.Header:
		default:
			m.Diverge(fmt.Errorf(
				"re-executing the log to size %d gives a different root from the one that this member signed",
				mem.Size))
			return nil, nil
		}
	}
	more, _ := m.votes.headerSeen(&b.Signed)
	out = append(out, more...)
	for _, v := range m.cosigning.pool.takeEarly(x.State.Size(), m.chain.voters()) {
		out = append(out, m.checkCosignature(v)...)
	}
	m.certify() // the votes may have arrived before the block
	return out, nil
}
