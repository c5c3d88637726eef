package commit

import (
	"maps"
	"slices"

	"github.com/quorate-pki/quorate/ledger"
)

// propose proposes an opening for the log after the one that this member sealed. It does so only if it is this member's
// turn and it has a quorum's seals.
func (m *Machine) propose() []Output {
	log := m.memory.promises.Sealed
	if log <= m.chain.log || m.proposed == log || m.opening {
		return nil
	}
	for _, start := range m.seals.candidateStarts(log) {
		at := m.chain.stateIndex(start.Height, start.Header)
		if at < 0 {
			m.moveToStart(start, log)
			continue
		}
		s := m.chain.states()[at]
		e := m.chain.electors(s)
		if e.now.set == nil {
			continue
		}
		key, ok := m.self.blockKeyIn(e.next)
		if !ok || e.next.set.Proposer(log) != key {
			continue
		}
		o := &ledger.Opening{Version: 1, Channel: m.chain.channel(), Log: log, Start: start, Key: key}
		if start == m.chain.finalPosition() && len(m.chain.finality.cosigners) > 0 {
			o.Final = &ledger.Finality{Log: m.chain.finality.log}
			for _, c := range m.chain.finality.cosigners {
				o.Final.Cosigners = append(o.Final.Cosigners, ledger.Cosignature{ID: uint64(c.ID), Bytes: c.Bytes})
			}
		} else {
			o.Certificate = m.seals.certificateOf(start, log)
			if o.Certificate == nil && start != (ledger.Position{Header: start.Header}) {
				continue
			}
		}
		if !m.seals.collect(o, e) {
			continue
		}
		m.proposed = log
		return []Output{Propose{Opening: o}}
	}
	return nil
}

// openingArrived keeps an opening, proposed or certified, unless a better one is known for its log.
func (m *Machine) openingArrived(in *ledger.OpeningMessage) []Output {
	d := in.Decoded
	if d == nil || d.Channel != m.chain.channel() {
		return nil
	}
	if d.Log > m.lastLog() && m.verifier.openingRank(in) < 2 {
		return nil // too far ahead; only a certified opening may skip so many logs
	}
	known := m.chain.opened != nil || m.chain.final.Channel().Log == m.chain.log
	if d.Log < m.chain.log || d.Log == m.chain.log && known {
		m.peerBehind = m.peerBehind || d.Log < m.chain.log || in.Certificate == nil
		return nil
	}
	old := m.proposals[d.Log]
	same := old != nil && old.Opening.Hash() == in.Opening.Hash()
	if same && in.Certificate == nil {
		return nil // a duplicate
	}
	pub, ok := m.chain.signer(d.Key)
	if !ok || !in.Opening.VerifiedBy(pub) {
		return nil
	}
	if old == nil || same && old.Certificate == nil || m.verifier.openingRank(in) > m.verifier.openingRank(old) {
		m.proposals[d.Log] = in
	}
	return nil
}

// processOpenings examines the known openings, the latest log first. It fetches missing start blocks, drops invalid
// openings, and opens a log once a quorum has voted for its opening.
func (m *Machine) processOpenings() (out []Output) {
	for _, log := range slices.Backward(slices.Sorted(maps.Keys(m.proposals))) {
		p := m.proposals[log]
		at := m.chain.stateIndex(p.Decoded.Start.Height, p.Decoded.Start.Header)
		if at < 0 {
			c := p.Decoded.Certificate
			switch {
			case m.verifier.plausible(p):
				m.moveToStart(p.Decoded.Start, log)
			case c != nil && c.Opening == nil && c.Log == m.chain.log && m.verifier.validCertificate(c):
				m.certs.noteHint(c)
			case c != nil && c.Opening != nil && c.Log > m.chain.log && m.verifier.validCertificate(c):
				m.moveToStart(c.Position(), c.Log) // an intermediate log started there
			}
			continue
		}
		s := m.chain.states()[at]
		e := m.chain.electors(s)
		if e.now.set == nil || !m.verifier.validOpening(s, p) {
			delete(m.proposals, log) // make room for another opening
			continue
		}
		channel := m.chain.channel()
		if c := p.Certificate; c != nil {
			if c.Check(channel, e.now.set, e.next.set) == nil {
				return m.open(p, at)
			}
			p = &ledger.OpeningMessage{Opening: p.Opening, Decoded: p.Decoded}
			m.proposals[log] = p
		}
		for c, votes := range m.votes.ballots.choices(slot{log, 0}) {
			if len(votes) < e.next.quorum || c.opening != p.Opening.Hash() || c.Position != p.Decoded.Opened() {
				continue
			}
			cert, err := ledger.Certify(votes)
			if err != nil {
				continue
			}
			// Ignore votes by replaced keys and former members, so that they do not invalidate the certificate.
			cert = cert.Among(e.now.set, e.next.set)
			if cert.Check(channel, e.now.set, e.next.set) == nil {
				return m.open(&ledger.OpeningMessage{Opening: p.Opening, Certificate: cert, Decoded: p.Decoded}, at)
			}
		}
	}
	return out
}

// moveToStart makes the start of an opening this member's target. The member then signs nothing more in earlier logs,
// because it may have to abandon blocks that it executed or cosigned there.
func (m *Machine) moveToStart(start ledger.Position, log uint64) {
	if m.startTarget == nil && start.Height > m.chain.finalHeight() && start.Height <= m.chain.finalHeight()+maxAhead {
		m.startTarget = &start
		m.memory.closed = max(m.memory.closed, log)
	}
}

// newOpeningVote returns this member's next vote for an opening, or nil. The member votes for at most one opening per
// log, and never for the opening of a log that it has sealed.
func (m *Machine) newOpeningVote() *ledger.LogVote {
	for _, log := range slices.Backward(slices.Sorted(maps.Keys(m.proposals))) {
		p := m.proposals[log]
		if log <= m.chain.log || log < m.memory.promises.Sealed {
			return nil
		}
		at := m.chain.stateIndex(p.Decoded.Start.Height, p.Decoded.Start.Header)
		if at < 0 || !m.verifier.validOpening(m.chain.states()[at], p) {
			continue
		}
		hash := p.Opening.Hash()
		if log < m.memory.promises.Log || log == m.memory.promises.Log && m.memory.promises.Opening != nil &&
			(*m.memory.promises.Opening != hash || m.votes.ownOpening != nil) {
			continue
		}
		e := m.chain.electors(m.chain.states()[at])
		key, ok := m.self.blockKeyIn(e.next)
		if !ok {
			key, ok = m.self.blockKeyIn(e.now)
		}
		if !ok {
			continue
		}
		return &ledger.LogVote{Version: 1, Channel: m.chain.channel(), Log: log,
			Height: p.Decoded.Start.Height, Header: p.Decoded.Start.Header, Key: key,
			Opening: &hash, Final: p.Decoded.ShowsFinal()}
	}
	return nil
}

// open switches to the log that p opens, which starts at m.chain.states()[at]. The machine signs nothing until the
// driver reports that the opening is durable.
func (m *Machine) open(p *ledger.OpeningMessage, at int) []Output {
	out := m.dropPending(at)
	m.enter(p)
	m.opening = true
	out = append(out, Opened{Message: p, Blocks: slices.Clone(m.chain.pending)}, SendOpening{Message: p})
	return append(out, m.updateWant()...)
}

// enter makes p's log the open log, and discards the data of earlier logs.
func (m *Machine) enter(p *ledger.OpeningMessage) {
	m.chain.opened = p
	m.chain.enterLog(p.Decoded.Log, m.chain.finalElectors().next.set.Origin(p.Decoded.Log))
	m.cosigning.enterLog()
	m.seals.enterLog()
	m.certs.keep(p.Certificate)
	m.certs.hint = nil
	m.startTarget = nil
	m.stuck = stallTimers{ticked: m.stuck.ticked}
	for log := range m.proposals {
		if log <= m.chain.log {
			delete(m.proposals, log)
		}
	}
	clear(m.verifier.results)
	m.votes.enterLog()
}

// onBegun records that the opening of a log is durable.
func (m *Machine) onBegun(log uint64) {
	if log == m.chain.log {
		m.opening = false
	}
}
