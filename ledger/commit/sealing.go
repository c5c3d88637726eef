package commit

import (
	"slices"

	"github.com/quorate-pki/quorate/ledger"
)

// maxLogs is how far above the open log the machine keeps seal requests, seals and uncertified openings. The timeout
// doubles for each log that fails to open, so the last of these logs would take days.
const maxLogs = 16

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
	m.stuck.ticked, m.stuck.heard = now, in.Heard
	if in.Halted {
		return // the next log would start with the same block
	}
	if m.Apart() {
		return
	}
	if m.promises.Sealed > m.log {
		m.stuck.opening += passed
	}
	if !m.hasUnfinalised() && !in.Waiting {
		m.stuck.stalled, m.stuck.contested = 0, 0
		return
	}
	if !m.electors(m.final).next.toleratesFault() && m.cannotVote(now) {
		return // the next log would also have to wait for this member
	}
	m.stuck.stalled += passed
	if m.contested() {
		m.stuck.contested += passed
	}
}

// cannotVote reports whether this member's own clock or outdated build prevents it from voting.
func (m *Machine) cannotVote(now ledger.Millis) bool {
	return m.Outdated() != nil || slices.ContainsFunc(m.votableBlocks(), func(b *ledger.Block) bool { return b.Header.Time > now+ledger.MaxTimeAhead })
}

// Apart reports whether fewer than a quorum of members are reachable. This member then cannot know that its state is
// the newest, and no block can become final.
func (m *Machine) Apart() bool { return m.stuck.heard < m.electors(m.final).next.quorum }

// hasUnfinalised reports whether a block above the final one exists. Either this member has the block, or more than f
// members have voted at its height.
func (m *Machine) hasUnfinalised() bool {
	if len(m.pending) > 0 || len(m.ordered) > 0 {
		return true
	}
	b := m.electors(m.final).next
	for s, by := range m.ballots {
		if s.log == m.log && s.height > m.final.Channel().Height && len(by) > len(b.members)-b.quorum {
			return true
		}
	}
	return false
}

// openTime returns the timeout for the log that is due to open.
func (m *Machine) openTime() ledger.Millis {
	return m.cfg.OpenAfter << min(m.promises.Sealed-m.log-1, 20)
}

// wantsOf returns the log that each member wants sealed, highest first. If others is set, it omits this member. A
// request to seal a log also applies to all earlier logs.
func (m *Machine) wantsOf(others bool) (logs []uint64) {
	for _, x := range m.electors(m.final).next.members {
		switch w, ok := m.wants[x.name]; {
		case x.name == m.cfg.Self && !others && m.want != nil:
			logs = append(logs, *m.want)
		case x.name != m.cfg.Self && ok:
			logs = append(logs, w)
		}
	}
	slices.Sort(logs)
	slices.Reverse(logs)
	return logs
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
	switch sealed := m.promises.Sealed; {
	case sealed > m.log && m.stuck.opening >= m.openTime():
		set(sealed)
	case sealed > m.log:
		set(sealed - 1)
	case m.stuck.contested >= m.cfg.ContestedAfter || m.stuck.stalled >= m.cfg.StuckAfter:
		set(m.log)
	}
	b := m.electors(m.final).next
	if logs, f := m.wantsOf(true), len(b.members)-b.quorum; b.toleratesFault() && len(logs) > f && logs[f] >= m.log && logs[f] <= m.log+maxLogs {
		set(logs[f])
	}
	for log, seals := range m.seals {
		if !b.toleratesFault() && log <= m.log+maxLogs && sealedBy(b, seals) {
			set(log)
		}
	}
	if (want == nil) == (m.want == nil) && (want == nil || *want == *m.want) {
		return nil
	}
	m.want = want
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

// newSeal returns the seal that this member must sign next, or nil. After a crash, it returns the same seal again.
func (m *Machine) newSeal() *ledger.Seal {
	key, ok := m.sealKey()
	if !ok {
		return nil
	}
	seal := &ledger.Seal{Version: 1, Channel: m.final.Channel().Channel, Key: key}
	b := m.electors(m.final).next
	if logs := m.wantsOf(false); len(logs) >= b.quorum {
		if log := logs[b.quorum-1]; log >= m.log && log >= m.promises.Sealed {
			seal.Log, seal.Position = log, m.highestPosition()
			return seal
		}
	}
	if p := m.promises.Position; p != nil && m.promises.Sealed > m.log && m.mySeal == nil {
		seal.Log, seal.Position = m.promises.Sealed-1, *p
		return seal
	}
	return nil
}

// sealKey returns the id of this member's block key in the current set, or else in a set that a pending block
// introduces.
func (m *Machine) sealKey() (ledger.Hash, bool) {
	for _, s := range m.states() {
		e := m.electors(s)
		for _, b := range []*committee{e.next, e.now} {
			if key, ok := m.ownBlockKey(b); ok {
				return key, true
			}
		}
	}
	return ledger.Hash{}, false
}

// rememberedSeal keeps this member's own seal, which is now durable, and asks the driver to send it.
func (m *Machine) rememberedSeal(s *ledger.SignedSeal) []Output {
	d, err := s.Decode()
	if err != nil {
		return nil
	}
	m.mySeal = &ledger.SealMessage{Seal: *s, Decoded: d}
	if m.cert != nil && m.cert.Position() == d.Position {
		m.mySeal.Certificate = m.cert
	}
	m.keepSeal(m.mySeal)
	m.stuck.opening = 0
	return []Output{SendSeal{Message: m.mySeal}}
}

func (m *Machine) keepSeal(s *ledger.SealMessage) {
	if m.seals[s.Decoded.Log] == nil {
		m.seals[s.Decoded.Log] = map[ledger.Hash]*ledger.SealMessage{}
	}
	if m.seals[s.Decoded.Log][s.Decoded.Key] == nil {
		m.seals[s.Decoded.Log][s.Decoded.Key] = s
	}
}

// sealArrived verifies and keeps a peer's seal.
func (m *Machine) sealArrived(in *ledger.SealMessage) []Output {
	s := in.Decoded
	if s == nil || s.Channel != m.final.Channel().Channel {
		return nil
	}
	if s.Log < m.log {
		m.peerBehind = true
		return nil
	}
	if s.Log > m.log+maxLogs {
		return nil
	}
	if m.seals[s.Log][s.Key] != nil {
		return nil
	}
	pub, ok := m.signer(s.Key)
	if !ok || !in.Seal.VerifiedBy(pub) {
		return nil
	}
	m.keepSeal(in)
	if c := in.Certificate; c != nil && c.Log == m.log && c.Position().Compare(m.highestPosition()) > 0 && m.validCertificate(c) {
		m.adoptCertificate(c)
	}
	return nil
}

// adoptCertificate keeps a verified certificate. If its block is missing, it keeps the certificate only as a hint.
func (m *Machine) adoptCertificate(c *ledger.QuorumCertificate) {
	if m.stateIndex(c.Height, c.Header) >= 0 {
		m.keepCertificate(c)
	} else if c.Opening == nil {
		m.noteHint(c)
	}
}

// validCertificate reports whether a certificate is valid, and caches the result. If the certified block is missing, it
// must be above the final block, and the check assumes that the member set does not change in between.
func (m *Machine) validCertificate(c *ledger.QuorumCertificate) bool {
	i := m.stateIndex(c.Height, c.Header)
	key := verifiedKey{ledger.Sum(ledger.Encode(c)), i >= 0}
	ok, known := m.verified[key]
	if !known {
		ok = m.verifyCertificate(c, i)
		m.verified[key] = ok
	}
	return ok
}

// verifiedKey identifies a verified opening or certificate, and whether its block was available for the check.
type verifiedKey struct {
	hash ledger.Hash
	here bool
}

func (m *Machine) verifyCertificate(c *ledger.QuorumCertificate, i int) bool {
	channel := m.final.Channel().Channel
	if i >= 0 {
		e := m.electors(m.states()[i])
		return e.now.set != nil && c.Check(channel, e.now.set, e.next.set) == nil
	}
	// If the member set changes, some voters are unknown until the block arrives. A quorum of the known voters is
	// reason enough to fetch it.
	set := m.electors(m.final).next.set
	return set != nil && c.Height > m.final.Channel().Height && c.Among(set).Check(channel, set, set) == nil
}
