package commit

import (
	"errors"

	"github.com/quorate-pki/quorate/ledger"
)

// deliver queues a block from the orderer for execution.
func (m *Machine) deliver(in Deliver) []Output {
	if m.diverged != nil {
		return nil // a diverged node only serves the final state
	}
	if m.chain.final.Size() > 0 && in.Block.Header.Height <= m.chain.finalHeight() {
		return nil // redelivery of a final block
	}
	for _, p := range m.chain.pending {
		if p.Block.Hash == in.Block.Hash {
			p.Index = max(p.Index, in.Index)
			return nil // redelivery of a pending block
		}
	}
	if m.Outdated() != nil {
		return nil // the driver keeps the block for a newer build
	}
	return m.chain.order(in)
}

// No member executes a block until a quorum has voted for it. Until then the block is only ordered:
// the member has checked its header against the preceding state and voted for it, but does not know its effects.

// Ordered reports whether a block is waiting for a quorum's votes.
func (m *Machine) Ordered() bool { return len(m.chain.ordered) > 0 }

// advance executes the queued blocks that are ready, and emits a Discarded for those that are invalid.
func (m *Machine) advance() (out []Output, err error) {
	for len(m.chain.ordered) > 0 && m.diverged == nil && m.Outdated() == nil {
		next := m.chain.ordered[0]
		if invalid := m.chain.checkNext(next.Block); invalid != nil {
			m.chain.ordered = m.chain.ordered[1:]
			if m.chain.final.Size() > 0 && next.Block.Header.Height <= m.chain.finalHeight() ||
				m.chain.stateIndex(next.Block.Header.Height, next.Block.Hash) >= 0 {
				continue // the block was already fetched and executed
			}
			out = append(out, Discarded{Header: next.Block.Hash, Why: invalid})
			continue
		}
		seen, _ := m.votes.headerSeen(&next.Block.Signed)
		out = append(out, seen...)
		m.certify() // the votes may have arrived before the block
		if !m.hasQuorumVotes(next.Block) {
			return out, nil
		}
		queue := m.chain.ordered
		m.chain.ordered = m.chain.ordered[1:]
		more, err := m.executeAnyLog(next.Block, next.Index)
		if errors.Is(err, ErrDeferred) {
			m.chain.ordered = queue
			return out, nil
		}
		if err != nil {
			return nil, err
		}
		out = append(out, more...)
	}
	return out, nil
}

// hasQuorumVotes reports whether a quorum has voted for b or for a later block. A member that is behind may no longer
// receive those votes. It is then enough that more than f members have cosigned a larger tree, because one of them is
// honest and had a certificate.
func (m *Machine) hasQuorumVotes(b *ledger.Block) bool {
	h := b.Header
	for _, c := range []*ledger.QuorumCertificate{m.certs.newest, m.certs.hint} {
		if c != nil && c.Log == m.chain.log && (c.Height > h.Height || c.Height == h.Height && c.Header == b.Hash) {
			return true
		}
	}
	return m.Overtaken()
}

// Overtaken reports whether more than f members, and so at least one honest member, have cosigned a larger tree than
// this member has executed.
func (m *Machine) Overtaken() bool {
	e := m.chain.electors(m.Head()).next
	ahead := 0
	for _, x := range e.members {
		if m.cosigning.pool.newest[x.voter].Size > m.Head().Size() {
			ahead++
		}
	}
	return ahead > len(e.members)-e.quorum
}
