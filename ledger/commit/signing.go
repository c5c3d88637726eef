package commit

import (
	"slices"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// sign requests everything that this member must sign now, so that one durable write covers it all. That may be votes,
// a seal, and a cosignature on the newest block or a renewal of the last one.
func (m *Machine) sign(now ledger.Millis) []Output {
	if m.memory.signing || m.opening {
		return nil
	}
	next := m.memory.promised()
	var out Sign
	out.Seal = m.seals.next()
	if out.Seal != nil {
		if out.Seal.Log >= next.Sealed {
			next.Position = &out.Seal.Position
		}
		next.Sealed = max(next.Sealed, out.Seal.Log+1)
	} else {
		m.addVotes(&out, &next, now)
	}
	if next.Sealed <= m.chain.log && !m.memory.leaving() {
		m.cosign(&out, now)
	}
	if out.Seal == nil && len(out.Votes) == 0 && out.Statement.Size == 0 {
		return nil
	}
	if m.certs.newest != nil {
		next.Certificate = m.certs.newest
	}
	out.Promises = &next
	m.memory.signing = true
	m.memory.asked = out.Promises
	return []Output{out}
}

// cosign adds a cosignature request to out, if one is due.
func (m *Machine) cosign(out *Sign, now ledger.Millis) {
	s, key := m.toSign(now)
	if s == nil {
		return
	}
	c := s.Channel()
	if s.Size() < m.cfg.MinSize {
		return
	}
	mem := m.memory.lastSigned()
	fresh := mem == nil || s.Size() > mem.Size ||
		s.Size() == mem.Size && s == m.chain.final && !m.cosigning.cosignedFinal(key)
	if m.Outdated() != nil && (!fresh || m.startedOutdated) {
		return // an outdated build signs its last block once and never renews that signature
	}
	if !fresh && (s.Size() < mem.Size || m.stale || !m.renewalDue(s, now)) {
		return // already signed a larger tree, or no renewal is due
	}
	// A renewal asserts that this state is still the newest, which a member cannot know without a quorum. A verifier
	// that trusts an earlier member set would also count the renewal together with those of former members.
	if !fresh && m.Apart() {
		return
	}
	t := m.memory.earliestTime(key, now)
	if !m.stale || t == 0 {
		confirmed := m.confirmedTime(s, now)
		t = max(t, uint64(confirmed/1000))
		m.signedAt = now
		m.limited = confirmed < now
	}
	out.Statement = Statement{
		Log:    m.chain.log,
		Height: c.Height,
		Size:   s.Size(),
		Root:   s.Root(),
		Header: c.Header,
		Time:   t,
	}
	out.Key = key
}

// confirmedTime returns this member's time, but no later than what a quorum's clocks show after s. That limit is never
// below the time of the state's block, for which a quorum has voted. Until a handover is final, both sets limit it.
func (m *Machine) confirmedTime(s *state.State, now ledger.Millis) ledger.Millis {
	e := m.chain.electors(s)
	limit := m.cfg.QuorumTime(e.next.set, now)
	if e.handover() && s != m.chain.final {
		limit = min(limit, m.cfg.QuorumTime(e.now.set, now))
	}
	return min(now, max(limit, s.Channel().Time))
}

// renewalDue reports whether the last cosignature, which is on s, should be renewed. If the clock has been set back,
// the signature's age is unknown and renewal is due.
func (m *Machine) renewalDue(s *state.State, now ledger.Millis) bool {
	if m.signedAt == 0 || now < m.signedAt || now >= m.signedAt+m.cfg.RenewInterval {
		return true
	}
	if !m.limited {
		return false
	}
	// The other clocks may have become known since. Each early renewal must gain a second, so that a peer cannot cause
	// a flood of them.
	confirmed := m.confirmedTime(s, now)
	signed := ledger.Millis(m.memory.signed.Time * 1000)
	return confirmed >= signed+1000 && (confirmed == now || confirmed >= signed+m.cfg.RenewInterval)
}

// toSign returns the state that this member cosigns next and the key to use, or nil. It picks the newest signable state
// whose block time is not too far ahead of the local clock. That limit also applies to the final state, because the
// cosignature would otherwise be dated before its block.
func (m *Machine) toSign(now ledger.Millis) (*state.State, tlog.VKey) {
	if key, ok := m.cosigning.unsignedHandover(); ok && m.chain.final.Channel().Time <= now+ledger.MaxTimeAhead {
		return m.chain.final, key
	}
	for _, s := range slices.Backward(m.certs.signable()) {
		if s.Size() == 0 || s.Channel().Time > now+ledger.MaxTimeAhead {
			continue
		}
		if key, ok := m.self.signingKey(s); ok {
			return s, key
		}
	}
	return nil, tlog.VKey{}
}

func (m *Machine) onRemembered(in Remembered) (out []Output) {
	m.memory.signing = false
	if m.memory.asked != nil {
		m.memory.promises = *m.memory.asked
		m.memory.asked = nil
	}
	s := in.Signed
	if s.Size > 0 {
		m.memory.signed = &s
	}
	if m.diverged != nil {
		return nil // the signature is on disk, but is never sent
	}
	out = m.rememberedVotes(in.Votes)
	if in.Seal != nil {
		out = append(out, m.rememberedSeal(in.Seal)...)
	}
	if s.Size == 0 || s.Log != m.chain.log {
		return out // no cosignature, or its log has since ended
	}
	m.cosigning.countOwn(s)
	out = append(out, Release{Signed: s})
	return append(out, m.refresh(s.Size)...)
}

// addVotes adds the votes that are due to out and next. A vote for an opening takes precedence over votes for blocks.
func (m *Machine) addVotes(out *Sign, next *Promises, now ledger.Millis) {
	if v := m.newOpeningVote(); v != nil {
		out.Votes = []*ledger.LogVote{v}
		if v.Log > next.Log {
			next.Log = v.Log
			next.Votes = nil
		}
		next.Opening = v.Opening
		if v.Log > next.Sealed {
			next.Sealed = v.Log
			next.Position = nil
		}
		return
	}
	if votes, promised := m.nextVotes(now); len(votes) > 0 {
		out.Votes = votes
		next.Votes = promised
	}
}
