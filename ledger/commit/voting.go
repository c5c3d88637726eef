package commit

import (
	"slices"

	"github.com/quorate-pki/quorate/ledger"
)

// voteArrived verifies and counts a peer's vote.
func (m *Machine) voteArrived(in *ledger.VoteMessage) []Output {
	v := in.Decoded
	if v == nil || v.Channel != m.chain.channel() {
		return nil
	}
	pub, ok := m.chain.signer(v.Key)
	if !ok {
		return nil
	}
	if v.Log < m.chain.log {
		m.peerBehind = true
		return nil
	}
	final := m.chain.finalHeight()
	if v.Opening == nil && (v.Log != m.chain.log || v.Height <= final || v.Height > final+maxAhead) ||
		v.Opening != nil && (v.Log <= m.chain.log || v.Log > m.lastLog()) {
		return nil
	}
	if v.Opening == nil && m.chain.retiredBlockKey(v.Key) {
		return nil
	}
	if m.votes.ballots.redundant(in) || !in.Vote.VerifiedBy(pub) {
		return nil // drop its header too, or a member could fill the memory with headers
	}
	var out []Output
	if in.Header != nil {
		rejected, known := m.votes.headerSeen(in.Header)
		if !known {
			return nil
		}
		out = append(out, rejected...)
	}
	return append(out, m.countVote(in)...)
}

// countVote counts a verified vote, which may be this member's own.
func (m *Machine) countVote(in *ledger.VoteMessage) (out []Output) {
	isNew, other := m.votes.ballots.add(in)
	if other != nil {
		out = append(out, DoubleVote{A: other.Vote, B: in.Vote})
	}
	if isNew {
		m.certify()
	}
	return out
}

// certify assembles a certificate for the highest header above the final block that has a quorum's votes. That
// certificate also covers all lower blocks.
func (m *Machine) certify() {
	from := m.chain.finalHeight()
	for h := from + maxAhead; h > from; h-- {
		if m.certs.newest != nil && m.certs.newest.Log == m.chain.log && m.certs.newest.Height >= h {
			return
		}
		for to, votes := range m.votes.ballots.choices(slot{m.chain.log, h}) {
			set, here := m.chain.electorate(h, to.Header)
			c := certifiedBy(set, votes)
			if c == nil {
				continue
			}
			if !here {
				m.certs.noteHint(c)
				continue
			}
			m.certs.keep(c)
			m.votes.proof = m.votes.ballots.of(slot{m.chain.log, h}, c.Header)
			return // only one header per height can have a quorum
		}
	}
}

// certifiedBy combines votes for one choice into a certificate. It returns nil unless they include a quorum of b.
func certifiedBy(b *committee, votes []ledger.SignedLogVote) *ledger.QuorumCertificate {
	if b.set == nil || len(votes) < b.quorum {
		return nil
	}
	c, err := ledger.Certify(votes)
	if err != nil {
		return nil
	}
	c = c.Among(b.set)
	if len(c.Votes) < b.quorum {
		return nil
	}
	return c
}

// nextVotes returns the votes that this member must sign next, and the resulting value of Promises.Votes. The member
// votes in ascending order of height, and only while all its votes above the final block are on one chain.
func (m *Machine) nextVotes(now ledger.Millis) (votes []*ledger.LogVote, promised []Voted) {
	blocks := m.chain.votableBlocks()
	if m.memory.leaving() || len(blocks) == 0 {
		return nil, nil
	}
	own := m.memory.ownVotes()
	highest := m.chain.finalHeight()
	if n := len(own); n > 0 {
		highest = max(highest, own[n-1].Height)
	}
	key, ok := m.self.blockKeyIn(m.chain.finalElectors().next)
	if !ok || m.chain.finalElectors().handover() && m.cosigning.mustSignHandover() {
		return nil, nil
	}
	onChain := 0
	for i, b := range blocks {
		h := b.Header
		if i > 0 && m.chain.electors(m.chain.parent(i)).handover() {
			break // no member votes above a handover until it is final
		}
		if h.Log != m.chain.log || len(own) >= MaxVotes {
			break
		}
		// A vote lasts. By their own clocks alone, members that are ahead in turn could certify a postdated block.
		if h.Time > m.confirmedTime(m.Head(), now)+ledger.MaxTimeAhead {
			break
		}
		at := slices.IndexFunc(own, func(v Voted) bool { return v.Height == h.Height })
		switch {
		case at >= 0 && own[at].Header != b.Hash:
			return votes, own // it voted for another branch, and must wait until that height is final
		case at >= 0:
			onChain++
			if m.votes.own[h.Height] != nil {
				break
			}
			votes = append(votes, m.chain.voteFor(b, key)) // sign the same vote again after a crash
		case h.Height > highest && onChain == len(own):
			votes = append(votes, m.chain.voteFor(b, key))
			own = append(slices.Clip(own), Voted{Height: h.Height, Header: b.Hash})
			onChain++
		}
	}
	return votes, own
}

// rememberedVotes counts this member's own votes, which are now durable, and asks the driver to send them.
func (m *Machine) rememberedVotes(votes []ledger.SignedLogVote) (out []Output) {
	for _, s := range votes {
		d, err := s.Decode()
		if err != nil {
			continue
		}
		msg := &ledger.VoteMessage{Vote: s, Decoded: d}
		if d.Opening != nil {
			m.votes.ownOpening = msg
		} else {
			for _, b := range m.chain.votableBlocks() {
				if b.Hash == d.Header {
					msg.Header = &b.Signed
				}
			}
			if msg.Header == nil {
				continue // the block was dropped, but the promise remains
			}
			m.votes.own[d.Height] = msg
		}
		out = append(out, m.countVote(msg)...)
		out = append(out, SendVote{Message: msg})
	}
	return out
}
