package commit

import (
	"slices"

	"github.com/quorate-pki/quorate/ledger"
)

// maxLogs is how far above the open log the machine keeps seal requests, seals and uncertified openings. The timeout
// doubles for each log that fails to open, so the last of these logs would take days.
const maxLogs = 16

// lastLog returns the highest log for which the machine keeps seals, votes and uncertified openings. It includes the
// log that this member waits for, because a recovery plan may name one that is far above its last final block.
func (m *Machine) lastLog() uint64 { return max(m.chain.log+maxLogs, m.memory.promises.Sealed) }

// maxTick is the most time that one Tick can add, so that setting the clock forward does not look like a stall.
const maxTick ledger.Millis = 60_000

// stallTimers measure how long the log has made no progress. They run only while a quorum is reachable.
type stallTimers struct {
	heard     int // reachable members, including this one, as of the last Tick
	ticked    ledger.Millis
	stalled   ledger.Millis // time during which something was waiting to become final
	contested ledger.Millis // the part of that time during which two headers of one height had votes
	opening   ledger.Millis // time since this member sealed a log
}

// onTick adds the time since the last Tick to the stall timers.
func (m *Machine) onTick(in Tick, now ledger.Millis) {
	passed := min(now-min(m.stuck.ticked, now), maxTick)
	if m.stuck.ticked == 0 {
		passed = 0
	}
	m.stuck.ticked = now
	m.stuck.heard = in.Heard
	if in.Halted {
		return // the next log would start with the same block
	}
	if m.Apart() {
		return
	}
	if m.memory.promises.Sealed > m.chain.log {
		m.stuck.opening += passed
	}
	if in.Stranded {
		m.stuck.contested += passed // Waiting longer would not help, so the short limit applies.
		return
	}
	if !m.votes.hasUnfinalised() && !in.Waiting {
		m.stuck.stalled = 0
		m.stuck.contested = 0
		return
	}
	if !m.chain.finalElectors().next.toleratesFault() && m.cannotVote(now) {
		return // the next log would also have to wait for this member
	}
	m.stuck.stalled += passed
	if m.votes.contested() {
		m.stuck.contested += passed
	}
}

// cannotVote reports whether this member's own clock or outdated build prevents it from voting.
func (m *Machine) cannotVote(now ledger.Millis) bool {
	return m.Outdated() != nil || slices.ContainsFunc(m.chain.votableBlocks(), func(b *ledger.Block) bool {
		return b.Header.Time > now+ledger.MaxTimeAhead
	})
}

// Apart reports whether fewer than a quorum of members are reachable. This member then cannot know that its state is
// the newest, and no block can become final.
func (m *Machine) Apart() bool { return m.stuck.heard < m.chain.finalElectors().next.quorum }

// doublingsAtStart limits the first timeout after a start to about ten minutes. A recovery plan may name a log that is
// far above the last final block. If all logs in between counted as failures, a silent proposer could stall for weeks.
const doublingsAtStart = 7

// openTime returns the timeout for the log that is due to open.
func (m *Machine) openTime() ledger.Millis {
	first := max(m.chain.log+1, m.sealedAtStart-min(m.sealedAtStart, doublingsAtStart))
	return m.cfg.OpenAfter << min(m.memory.promises.Sealed-first, 20)
}

// updateWant decides which log this member wants sealed, and emits a Want if that has changed. It picks the highest of:
//
//   - the log that this member has sealed, or the next log if that takes too long to open;
//   - the open log, if it has stalled;
//   - a log that more than f other members want sealed, if f is at least 1;
//   - a log that any member has sealed, if f is 0, because that log can no longer reach a quorum.
func (m *Machine) updateWant() []Output {
	var want *uint64
	set := func(log uint64) {
		if want == nil || log > *want {
			want = &log
		}
	}
	switch sealed := m.memory.promises.Sealed; {
	case sealed > m.chain.log && m.stuck.opening >= m.openTime():
		set(sealed)
	case sealed > m.chain.log:
		set(sealed - 1)
	case m.stuck.contested >= m.cfg.ContestedAfter || m.stuck.stalled >= m.cfg.StuckAfter:
		set(m.chain.log)
	}
	b := m.chain.finalElectors().next
	logs := m.seals.wantsOf(true)
	f := len(b.members) - b.quorum
	if b.toleratesFault() && len(logs) > f && logs[f] >= m.chain.log && logs[f] <= m.lastLog() {
		set(logs[f])
	}
	for log, seals := range m.seals.byLog {
		if !b.toleratesFault() && log <= m.lastLog() && sealedBy(b, seals) {
			set(log)
		}
	}
	if (want == nil) == (m.seals.want == nil) && (want == nil || *want == *m.seals.want) {
		return nil
	}
	m.seals.want = want
	if want == nil {
		return []Output{Want{None: true}}
	}
	return []Output{Want{Log: *want}}
}

// sealedBy reports whether one of the seals is from a member of b.
func sealedBy(b *committee, seals map[ledger.Hash]*ledger.SealMessage) bool {
	for key := range seals {
		if x, _ := b.set.ByBlockKey(key); x != nil {
			return true
		}
	}
	return false
}

// rememberedSeal keeps this member's own seal, which is now durable, and asks the driver to send it.
func (m *Machine) rememberedSeal(s *ledger.SignedSeal) []Output {
	d, err := s.Decode()
	if err != nil {
		return nil
	}
	m.seals.own = &ledger.SealMessage{Seal: *s, Decoded: d}
	if m.certs.newest != nil && m.certs.newest.Position() == d.Position {
		m.seals.own.Certificate = m.certs.newest
	}
	m.seals.keep(m.seals.own)
	m.stuck.opening = 0
	return []Output{SendSeal{Message: m.seals.own}}
}

// sealArrived verifies and keeps a peer's seal.
func (m *Machine) sealArrived(in *ledger.SealMessage) []Output {
	s := in.Decoded
	if s == nil || s.Channel != m.chain.channel() {
		return nil
	}
	if s.Log < m.chain.log {
		m.peerBehind = true
		return nil
	}
	if s.Log > m.lastLog() {
		return nil
	}
	if m.seals.byLog[s.Log][s.Key] != nil {
		return nil
	}
	pub, ok := m.chain.signer(s.Key)
	if !ok || !in.Seal.VerifiedBy(pub) {
		return nil
	}
	m.seals.keep(in)
	if c := in.Certificate; c != nil && c.Log == m.chain.log &&
		c.Position().Compare(m.certs.highestPosition()) > 0 && m.verifier.validCertificate(c) {
		m.certs.adopt(c)
	}
	return nil
}
