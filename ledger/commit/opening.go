package commit

import (
	"maps"
	"slices"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// propose proposes an opening for the log after the one that this member sealed. It does so only if it is this member's
// turn and it has a quorum's seals.
func (m *Machine) propose() []Output {
	log := m.promises.Sealed
	if log <= m.log || m.proposed == log || m.opening {
		return nil
	}
	for _, start := range m.candidateStarts(log) {
		at := m.stateIndex(start.Height, start.Header)
		if at < 0 {
			m.moveToStart(start, log)
			continue
		}
		s := m.states()[at]
		e := m.electors(s)
		if e.now.set == nil {
			continue
		}
		key, ok := m.ownBlockKey(e.next)
		if !ok || e.next.set.Proposer(log) != key {
			continue
		}
		o := &ledger.Opening{Version: 1, Channel: m.final.Channel().Channel, Log: log, Start: start, Key: key}
		if start == m.finalPosition() && len(m.finality.cosigners) > 0 {
			o.Final = &ledger.Finality{Log: m.finality.log}
			for _, c := range m.finality.cosigners {
				o.Final.Cosigners = append(o.Final.Cosigners, ledger.Cosignature{ID: uint64(c.ID), Bytes: c.Bytes})
			}
		} else if o.Certificate = m.certificateOf(start, log); o.Certificate == nil && start != (ledger.Position{Header: start.Header}) {
			continue
		}
		if !m.collectSeals(o, e) {
			continue
		}
		m.proposed = log
		return []Output{Propose{Opening: o}}
	}
	return nil
}

// candidateStarts returns the positions in the seals at which a log may start, highest first. A position qualifies if
// it is the final position or has a valid certificate.
func (m *Machine) candidateStarts(log uint64) (out []ledger.Position) {
	for _, key := range sortedKeys(m.seals[log-1]) {
		p := m.seals[log-1][key].Decoded.Position
		if !slices.Contains(out, p) && (p == m.finalPosition() || m.certificateOf(p, log) != nil) {
			out = append(out, p)
		}
	}
	slices.SortStableFunc(out, func(a, b ledger.Position) int { return b.Compare(a) })
	return out
}

// certificateOf returns a valid certificate for a position, or nil. It looks at this member's own certificate and at
// those that came with the seals of the previous log.
func (m *Machine) certificateOf(p ledger.Position, log uint64) *ledger.QuorumCertificate {
	if m.cert != nil && m.cert.Position() == p {
		return m.cert
	}
	for _, key := range sortedKeys(m.seals[log-1]) {
		if c := m.seals[log-1][key].Certificate; c != nil && c.Position() == p && m.validCertificate(c) {
			return c
		}
	}
	return nil
}

// collectSeals adds all eligible seals to an opening, and reports whether they form the required quorums.
func (m *Machine) collectSeals(o *ledger.Opening, e electors) bool {
	both := []*committee{e.now, e.next}
	members := map[uint64]bool{} // by member number, so that a member with a new block key counts in both sets
	for _, key := range sortedKeys(m.seals[o.Log-1]) {
		s := m.seals[o.Log-1][key]
		if above := s.Decoded.Position.Compare(o.Start); above > 0 || above == 0 && s.Decoded.Position != o.Start {
			continue
		}
		in := false
		for _, b := range both {
			if x, _ := b.set.ByBlockKey(key); x != nil {
				in, members[x.Number] = true, true
			}
		}
		if !in {
			continue
		}
		o.Seals = append(o.Seals, s.Seal)
	}
	needed := both
	if o.ShowsFinal() {
		needed = both[1:]
	}
	return !slices.ContainsFunc(needed, func(b *committee) bool {
		n := 0
		for i := range b.set.Members {
			if members[b.set.Members[i].Number] {
				n++
			}
		}
		return n < b.quorum
	})
}

// openingArrived keeps an opening, proposed or certified, unless a better one is known for its log.
func (m *Machine) openingArrived(in *ledger.OpeningMessage) []Output {
	d := in.Decoded
	if d == nil || d.Channel != m.final.Channel().Channel {
		return nil
	}
	if d.Log > m.log+maxLogs && m.openingRank(in) < 2 {
		return nil // too far ahead; only a certified opening may skip so many logs
	}
	known := m.opened != nil || m.final.Channel().Log == m.log
	if d.Log < m.log || d.Log == m.log && known {
		m.peerBehind = m.peerBehind || d.Log < m.log || in.Certificate == nil
		return nil
	}
	old := m.proposals[d.Log]
	same := old != nil && old.Opening.Hash() == in.Opening.Hash()
	if same && in.Certificate == nil {
		return nil // a duplicate
	}
	pub, ok := m.signer(d.Key)
	if !ok || !in.Opening.VerifiedBy(pub) {
		return nil
	}
	if old == nil || same && old.Certificate == nil || m.openingRank(in) > m.openingRank(old) {
		m.proposals[d.Log] = in
	}
	return nil
}

// openingRank ranks an opening whose start block may not be here yet. It returns 2 if a quorum voted for the opening, 1
// if it is its proposer's turn, and 0 otherwise. The machine keeps one opening per log and any member can sign one, so
// the rank stops a bad opening from blocking a good one.
func (m *Machine) openingRank(p *ledger.OpeningMessage) int {
	if c := p.Certificate; c != nil && m.verifyCertificate(c, m.stateIndex(c.Height, c.Header)) {
		return 2
	}
	if slices.ContainsFunc(m.states(), func(s *state.State) bool {
		set := m.electors(s).next.set
		return set != nil && set.Proposer(p.Decoded.Log) == p.Decoded.Key
	}) {
		return 1
	}
	return 0
}

// processOpenings examines the known openings, the latest log first. It fetches missing start blocks, drops invalid
// openings, and opens a log once a quorum has voted for its opening.
func (m *Machine) processOpenings() (out []Output) {
	for _, log := range slices.Backward(slices.Sorted(maps.Keys(m.proposals))) {
		p := m.proposals[log]
		at := m.stateIndex(p.Decoded.Start.Height, p.Decoded.Start.Header)
		if at < 0 {
			if m.plausible(p) {
				m.moveToStart(p.Decoded.Start, log)
			} else if c := p.Decoded.Certificate; c != nil && c.Opening == nil && c.Log == m.log && m.validCertificate(c) {
				m.noteHint(c)
			} else if c != nil && c.Opening != nil && c.Log > m.log && m.validCertificate(c) {
				m.moveToStart(c.Position(), c.Log) // an intermediate log started there
			}
			continue
		}
		s := m.states()[at]
		e := m.electors(s)
		if e.now.set == nil || !m.validOpening(s, p) {
			delete(m.proposals, log) // make room for another opening
			continue
		}
		channel := m.final.Channel().Channel
		if c := p.Certificate; c != nil {
			if c.Check(channel, e.now.set, e.next.set) == nil {
				return m.open(p, at)
			}
			p = &ledger.OpeningMessage{Opening: p.Opening, Decoded: p.Decoded}
			m.proposals[log] = p
		}
		for c, votes := range m.ballots.choices(slot{log, 0}) {
			if len(votes) < e.next.quorum || c.opening != p.Opening.Hash() || c.Position != p.Decoded.Opened() {
				continue
			}
			cert, err := ledger.Certify(votes)
			if err != nil {
				continue
			}
			// Ignore votes by replaced keys and former members, so that they do not invalidate the certificate.
			if cert = cert.Among(e.now.set, e.next.set); cert.Check(channel, e.now.set, e.next.set) == nil {
				return m.open(&ledger.OpeningMessage{Opening: p.Opening, Certificate: cert, Decoded: p.Decoded}, at)
			}
		}
	}
	return out
}

// moveToStart makes the start of an opening this member's target. The member then signs nothing more in earlier logs,
// because it may have to abandon blocks that it executed or cosigned there.
func (m *Machine) moveToStart(start ledger.Position, log uint64) {
	if m.startTarget == nil && start.Height > m.final.Channel().Height && start.Height <= m.final.Channel().Height+maxAhead {
		m.startTarget, m.closed = &start, max(m.closed, log)
	}
}

// plausible reports whether an opening follows from its seals, as far as that can be checked without its start block.
// The opening must have a certificate for the start, and the member set must not change there. In other cases the
// member later receives the start block by catching up from tiles.
func (m *Machine) plausible(p *ledger.OpeningMessage) bool {
	set, d := m.electors(m.final).next.set, p.Decoded
	if set == nil || d.Certificate == nil || d.Log <= m.log {
		return false
	}
	key := verifiedKey{hash: p.Opening.Hash()}
	if _, known := m.verified[key]; !known {
		m.verified[key] = p.Opening.Check(d, m.final.Channel().Channel, d.Start.Header, d.Start.Height, tlog.Checkpoint{}, set, set) == nil
	}
	return m.verified[key]
}

// validOpening reports whether an opening is valid at its start state s. Only successes are cached, because a dishonest
// member could otherwise fill the cache with invalid openings.
func (m *Machine) validOpening(s *state.State, p *ledger.OpeningMessage) bool {
	key := verifiedKey{p.Opening.Hash(), true}
	if !m.verified[key] && s.CheckOpening(&p.Opening, p.Decoded) == nil {
		m.verified[key] = true
	}
	return m.verified[key]
}

// newOpeningVote returns this member's next vote for an opening, or nil. The member votes for at most one opening per
// log, and never for the opening of a log that it has sealed.
func (m *Machine) newOpeningVote() *ledger.LogVote {
	for _, log := range slices.Backward(slices.Sorted(maps.Keys(m.proposals))) {
		p := m.proposals[log]
		if log <= m.log || log < m.promises.Sealed {
			return nil
		}
		at := m.stateIndex(p.Decoded.Start.Height, p.Decoded.Start.Header)
		if at < 0 || !m.validOpening(m.states()[at], p) {
			continue
		}
		hash := p.Opening.Hash()
		if log < m.promises.Log || log == m.promises.Log && m.promises.Opening != nil && (*m.promises.Opening != hash || m.myOpening != nil) {
			continue
		}
		e := m.electors(m.states()[at])
		key, ok := m.ownBlockKey(e.next)
		if !ok {
			key, ok = m.ownBlockKey(e.now)
		}
		if !ok {
			continue
		}
		return &ledger.LogVote{Version: 1, Channel: m.final.Channel().Channel, Log: log, Height: p.Decoded.Start.Height, Header: p.Decoded.Start.Header, Key: key,
			Opening: &hash, Final: p.Decoded.ShowsFinal()}
	}
	return nil
}

// open switches to the log that p opens, which starts at m.states()[at]. The machine signs nothing until the driver
// reports that the opening is durable.
func (m *Machine) open(p *ledger.OpeningMessage, at int) []Output {
	out := m.dropPending(at)
	m.enter(p)
	m.opening = true
	out = append(out, Opened{Message: p, Blocks: slices.Clone(m.pending)}, SendOpening{Message: p})
	return append(out, m.updateWant()...)
}

// enter makes p's log the open log, and discards the data of earlier logs.
func (m *Machine) enter(p *ledger.OpeningMessage) {
	m.opened, m.log = p, p.Decoded.Log
	m.origin = m.electors(m.final).next.set.Origin(m.log)
	clear(m.committees)
	m.cosignatures, m.handovers = newCosignatures(), nil
	m.keepCertificate(p.Certificate)
	m.proof, m.provedAt, m.hint = nil, 0, nil
	m.myVotes, m.myOpening, m.mySeal, m.startTarget = map[uint64]*ledger.VoteMessage{}, nil, nil, nil
	m.stuck = stallTimers{ticked: m.stuck.ticked}
	for log := range m.seals {
		if log < m.log {
			delete(m.seals, log)
		}
	}
	for log := range m.proposals {
		if log <= m.log {
			delete(m.proposals, log)
		}
	}
	clear(m.verified)
	m.forgetVotes()
}

// onBegun records that the opening of a log is durable.
func (m *Machine) onBegun(log uint64) {
	if log == m.log {
		m.opening = false
	}
}
