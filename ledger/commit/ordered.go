package commit

import (
	"errors"
	"fmt"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/state"
)

// No member executes a block until a quorum has voted for it. Until then the block is only ordered:
// the member has checked its header against the preceding state and voted for it, but does not know its effects.

// order queues the next block from the orderer. Most checks wait until the block is next to be executed, because they
// depend on the blocks before it. order immediately rejects a block that skips a height or exceeds the queue's limit. A
// dishonest leader could otherwise fill the memory and the orderer's snapshot.
func (m *Machine) order(in Deliver) []Output {
	for i := range m.ordered {
		if m.ordered[i].Block.Hash == in.Block.Hash {
			m.ordered[i].Index = max(m.ordered[i].Index, in.Index)
			return nil // redelivery of a queued block
		}
	}
	var invalid error
	switch height := in.Block.Header.Height; {
	case m.final.Size() > 0 && height > m.highestHeight()+1:
		invalid = fmt.Errorf("%w: height %d does not follow height %d", state.ErrInvalidBlock, height, m.highestHeight())
	case m.Pending() >= maxAhead:
		invalid = fmt.Errorf("%w: height %d arrived while %d blocks are not final, which is the limit", state.ErrInvalidBlock, height, m.Pending())
	default:
		m.ordered = append(m.ordered, in)
		return nil
	}
	return []Output{Repool{Header: in.Block.Hash, Txs: in.Block.Txs, Why: invalid}}
}

// Ordered reports whether a block is waiting for a quorum's votes.
func (m *Machine) Ordered() bool { return len(m.ordered) > 0 }

// advance executes the queued blocks that are ready, and emits a Repool for those that are invalid.
func (m *Machine) advance() (out []Output, err error) {
	for len(m.ordered) > 0 && m.diverged == nil && m.Outdated() == nil {
		next := m.ordered[0]
		if invalid := m.checkNext(next.Block); invalid != nil {
			m.ordered = m.ordered[1:]
			if m.final.Size() > 0 && next.Block.Header.Height <= m.final.Channel().Height || m.stateIndex(next.Block.Header.Height, next.Block.Hash) >= 0 {
				continue // the block was already fetched and executed
			}
			out = append(out, Repool{Header: next.Block.Hash, Txs: next.Block.Txs, Why: invalid})
			continue
		}
		seen, _ := m.headerSeen(&next.Block.Signed)
		out = append(out, seen...)
		m.certify() // the votes may have arrived before the block
		if !m.hasQuorumVotes(next.Block) {
			return out, nil
		}
		queue := m.ordered
		m.ordered = m.ordered[1:]
		more, err := m.executeAnyLog(next.Block, next.Index)
		if errors.Is(err, ErrDeferred) {
			m.ordered = queue
			return out, nil
		}
		if err != nil {
			return nil, err
		}
		out = append(out, more...)
	}
	return out, nil
}

// checkNext checks that a block can follow the head state. It also checks that the proposer is in the set that will
// make the block final, because the orderer may have stored the block before that set was known.
func (m *Machine) checkNext(b *ledger.Block) error {
	head := m.Head()
	if m.lastChecked == (checkedBlock{b, head, m.log}) {
		return nil // cached, because a waiting block is checked repeatedly and an opening has many signatures
	}
	if err := m.checkLog(head, b); err != nil {
		return err
	}
	if err := head.CheckHeader(b.Header, b.Opening); err != nil {
		return err
	}
	if set := m.electors(head).next.set; set != nil {
		if _, key := set.ByBlockKey(b.Header.Proposer); key == nil || !b.Signed.VerifiedBy(key) {
			return fmt.Errorf("%w: block %d is not signed by a current member", state.ErrInvalidBlock, b.Header.Height)
		}
	}
	// Every block that a quorum votes for must be executable. Otherwise its certificate would block all future logs.
	// Once the header is valid, only too many transactions without a log entry can make a block invalid.
	if len(b.Txs) > ledger.MaxUnlogged {
		return fmt.Errorf("%w: block %d has too many transactions (%d)", state.ErrInvalidBlock, b.Header.Height, len(b.Txs))
	}
	m.lastChecked = checkedBlock{b, head, m.log}
	return nil
}

// checkedBlock records that a block can follow a state in a log.
type checkedBlock struct {
	block *ledger.Block
	on    *state.State
	log   uint64
}

// hasQuorumVotes reports whether a quorum has voted for b or for a later block. A member that is behind may no longer
// receive those votes. It is then enough that more than f members have cosigned a larger tree, because one of them is
// honest and had a certificate.
func (m *Machine) hasQuorumVotes(b *ledger.Block) bool {
	h := b.Header
	for _, c := range []*ledger.QuorumCertificate{m.cert, m.hint} {
		if c != nil && c.Log == m.log && (c.Height > h.Height || c.Height == h.Height && c.Header == b.Hash) {
			return true
		}
	}
	return m.Overtaken()
}

// Overtaken reports whether more than f members, and so at least one honest member, have cosigned a larger tree than
// this member has executed.
func (m *Machine) Overtaken() bool {
	e, ahead := m.electors(m.Head()).next, 0
	for _, x := range e.members {
		if m.cosignatures.newest[x.voter].Size > m.Head().Size() {
			ahead++
		}
	}
	return ahead > len(e.members)-e.quorum
}

// votableBlocks returns the blocks that this member may vote for: the pending blocks and the next queued block.
func (m *Machine) votableBlocks() (out []*ledger.Block) {
	for _, p := range m.pending {
		out = append(out, p.Block)
	}
	if len(m.ordered) > 0 && m.checkNext(m.ordered[0].Block) == nil {
		out = append(out, m.ordered[0].Block)
	}
	return out
}

// electorate returns the committee whose votes count for a header. If the header's parent is not executed here, it
// returns the current committee and false. That committee is correct only if the member set does not change in between.
func (m *Machine) electorate(height uint64, header ledger.Hash) (*committee, bool) {
	if at := m.stateIndex(height, header); at >= 0 {
		return m.electors(m.states()[at]).now, true
	}
	if len(m.ordered) > 0 && m.ordered[0].Block.Hash == header && m.checkNext(m.ordered[0].Block) == nil {
		return m.electors(m.Head()).next, true
	}
	return m.electors(m.final).next, false
}

// knownBlock returns the queued or fetched block with the given hash, or nil.
func (m *Machine) knownBlock(hash ledger.Hash) *ledger.Block {
	for _, o := range m.ordered {
		if o.Block.Hash == hash {
			return o.Block
		}
	}
	return m.fetchedBlocks[hash]
}

// highestHeight returns the height of the newest executed or queued block.
func (m *Machine) highestHeight() uint64 {
	height := m.Head().Channel().Height
	for _, o := range m.ordered {
		height = max(height, o.Block.Header.Height)
	}
	return height
}
