package commit

import (
	"maps"
	"slices"

	"github.com/quorate-pki/quorate/ledger"
)

// recover acts on the known votes, seals and openings. It runs after every input.
func (m *Machine) recover(in Input, now ledger.Millis) (out []Output, err error) {
	_, tick := in.(Tick)
	again := tick && (now < m.resentAt || now >= m.resentAt+m.cfg.ResendInterval)
	if again {
		m.resentAt = now
		out = m.resend(now)
	}
	for {
		m.startTarget = nil
		out = append(out, m.processOpenings()...)
		out = append(out, m.propose()...)
		more, err := m.followQuorum(again)
		if err != nil {
			return nil, err
		}
		out = append(out, more...)
		if m.startTarget == nil || m.diverged != nil ||
			m.chain.stateIndex(m.startTarget.Height, m.startTarget.Header) < 0 {
			break
		}
	}
	return append(out, m.updateWant()...), nil
}

// IncomingMembers returns the member set that a pending block introduces, but only while the members are changing to a
// new log. Otherwise it returns nil. The new log may need those members to open if current members are silent.
func (m *Machine) IncomingMembers() *ledger.MemberSet {
	if m.seals.want == nil && !m.memory.leaving() && m.chain.finality.log == m.chain.log {
		return nil
	}
	incoming, err := m.Head().Members()
	if err != nil {
		return nil
	}
	now, err := m.chain.final.Members()
	if err != nil || now == incoming {
		return nil
	}
	return incoming
}

// onWanted records which log a member wants sealed.
func (m *Machine) onWanted(in Wanted) {
	known := slices.ContainsFunc(m.chain.voters(), func(x member) bool { return x.name == in.Member })
	switch {
	case !known || in.Member == m.self.name:
	case in.None:
		delete(m.seals.wants, in.Member)
	default:
		m.peerBehind = m.peerBehind || in.Log < m.chain.log
		m.seals.wants[in.Member] = in.Log
	}
}

// proofDelivered reports whether all members are known to have cosigned the block that m.votes.proof certifies.
// Until then the others may need those votes, because a dishonest member may have sent its vote to this member only.
func (m *Machine) proofDelivered() bool {
	if m.votes.proof[0].Decoded.Height > m.chain.finalHeight() {
		return false
	}
	for _, x := range m.chain.finalElectors().all() {
		if x.name != m.self.name && m.cosigning.pool.newest[x.voter].Size < m.chain.final.Size() {
			return false
		}
	}
	return true
}

// resend repeats the messages that peers may still need, in case they were lost.
func (m *Machine) resend(now ledger.Millis) (out []Output) {
	if m.diverged != nil {
		return nil
	}
	if !m.memory.leaving() {
		for _, h := range slices.Sorted(maps.Keys(m.votes.own)) {
			out = append(out, SendVote{Message: m.votes.own[h]})
		}
		if mem := m.memory.lastSigned(); mem != nil &&
			(mem.Size > m.chain.final.Size() || m.chain.finality.log < m.chain.log) {
			out = append(out, Release{Signed: *mem})
		}
	}
	if m.seals.own != nil {
		out = append(out, SendSeal{Message: m.seals.own})
	}
	if len(m.votes.proof) > 0 && (now < m.votes.provedAt || now >= m.votes.provedAt+m.cfg.RenewInterval) {
		m.votes.provedAt = now
		if m.proofDelivered() {
			m.votes.proof = nil
		}
		for _, v := range m.votes.proof {
			out = append(out, SendVote{Message: v})
		}
	}
	if m.votes.ownOpening != nil {
		out = append(out, SendVote{Message: m.votes.ownOpening})
		if p := m.proposals[m.votes.ownOpening.Decoded.Log]; p != nil {
			out = append(out, SendOpening{Message: p})
		}
	}
	fresh := m.chain.opened != nil && m.chain.final.Channel().Log < m.chain.log
	if fresh && (now < m.openingSentAt || now >= m.openingSentAt+m.cfg.RenewInterval) {
		// Until a log's first block is final, only the members that opened the log have its opening.
		m.openingSentAt = now
		m.peerBehind = true
	}
	if m.peerBehind && m.chain.opened != nil {
		out = append(out, SendOpening{Message: m.chain.opened})
	}
	m.peerBehind = false
	return out
}
