package commit

import (
	"maps"
	"slices"

	"github.com/quorate-pki/quorate/ledger"
)

// recovery holds a machine's votes, seals and openings.
type recovery struct {
	promises Promises // as stored in the signer memory
	asked    *Promises
	finality finality
	persists finality                  // of the outstanding Finalise
	cert     *ledger.QuorumCertificate // the newest valid certificate
	hint     *ledger.QuorumCertificate // for a missing block; it cannot be fully verified without that block
	ballots  ballots
	proof    []*ledger.VoteMessage // the votes of the newest certificate that this member assembled
	provedAt ledger.Millis
	myVotes  map[uint64]*ledger.VoteMessage // this member's durable votes for blocks, by height
	headers  map[proposed]ledger.SignedHeader
	accused  map[ledger.Hash]bool // block keys whose equivocation has been reported

	wants  map[string]uint64 // the log that each peer wants sealed, by cosigner name
	want   *uint64           // the log that this member wants sealed
	stuck  stallTimers
	seals  map[uint64]map[ledger.Hash]*ledger.SealMessage // by log and block key
	mySeal *ledger.SealMessage

	proposals     map[uint64]*ledger.OpeningMessage // candidate openings, by log
	verified      map[verifiedKey]bool              // cached results of verifying openings and certificates
	proposed      uint64                            // the last log for which this member proposed an opening
	myOpening     *ledger.VoteMessage               // this member's durable vote for an opening
	opened        *ledger.OpeningMessage            // opening of the open log; may be nil if the final state is in that log
	opening       bool                              // an Opened awaits its Begun
	closed        uint64                            // set by moveToStart; the member signs nothing in lower logs
	peerBehind    bool                              // a peer was seen in an earlier log
	resentAt      ledger.Millis
	openingSentAt ledger.Millis // when the opening was last sent unprompted

	startTarget   *ledger.Position              // the start of an opening that this member must obtain
	fetchedBlocks map[ledger.Hash]*ledger.Block // by hash
	missing       map[ledger.Hash]bool          // blocks that have been requested
}

func newRecovery() recovery {
	return recovery{ballots: ballots{}, myVotes: map[uint64]*ledger.VoteMessage{}, headers: map[proposed]ledger.SignedHeader{}, accused: map[ledger.Hash]bool{}, wants: map[string]uint64{},
		seals: map[uint64]map[ledger.Hash]*ledger.SealMessage{}, proposals: map[uint64]*ledger.OpeningMessage{}, verified: map[verifiedKey]bool{},
		fetchedBlocks: map[ledger.Hash]*ledger.Block{}, missing: map[ledger.Hash]bool{}}
}

// resume restores the promises and the opening that the driver stored.
func (r *recovery) resume(cfg *Config, log uint64) {
	if p := cfg.Promises; p != nil {
		r.promises = *p
		r.cert = p.Certificate
	}
	if o := cfg.Opened; o != nil && o.Decoded.Log == log {
		r.opened = o
		if r.cert == nil || o.Certificate.Position().Compare(r.cert.Position()) > 0 {
			r.cert = o.Certificate
		}
	}
}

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
		if m.startTarget == nil || m.diverged != nil || m.stateIndex(m.startTarget.Height, m.startTarget.Header) < 0 {
			break
		}
	}
	return append(out, m.updateWant()...), nil
}

// leaving reports whether this member has stopped signing in the open log.
func (m *Machine) leaving() bool { return max(m.promises.Sealed, m.closed) > m.log }

// IncomingMembers returns the member set that a pending block introduces, but only while the members are changing to a new log.
// Otherwise it returns nil. The new log may need those members to open if current members are silent.
func (m *Machine) IncomingMembers() *ledger.MemberSet {
	if m.want == nil && !m.leaving() && m.finality.log == m.log {
		return nil
	}
	incoming, err := m.Head().Members()
	if now, err2 := m.final.Members(); err != nil || err2 != nil || now == incoming {
		return nil
	}
	return incoming
}

// promised returns this member's promises, updated for the open log and the final height.
func (m *Machine) promised() Promises {
	next := m.promises
	next.Votes = m.ownVotes()
	if next.Log < m.log {
		next.Log, next.Opening = m.log, nil
	} else if next.Log > m.log {
		next.Votes = nil
	}
	if next.Sealed < m.log {
		next.Sealed, next.Position = m.log, nil
	}
	return next
}

// addVotes adds the votes that are due to out and next. A vote for an opening takes precedence over votes for blocks.
func (m *Machine) addVotes(out *Sign, next *Promises, now ledger.Millis) {
	if v := m.newOpeningVote(); v != nil {
		out.Votes = []*ledger.LogVote{v}
		if v.Log > next.Log {
			next.Log, next.Votes = v.Log, nil
		}
		next.Opening = v.Opening
		if v.Log > next.Sealed {
			next.Sealed, next.Position = v.Log, nil
		}
		return
	}
	if votes, promised := m.nextVotes(now); len(votes) > 0 {
		out.Votes, next.Votes = votes, promised
	}
}

// onWanted records which log a member wants sealed.
func (m *Machine) onWanted(in Wanted) {
	known := slices.ContainsFunc(m.voters(), func(x member) bool { return x.name == in.Member })
	switch {
	case !known || in.Member == m.cfg.Self:
	case in.None:
		delete(m.wants, in.Member)
	default:
		m.peerBehind = m.peerBehind || in.Log < m.log
		m.wants[in.Member] = in.Log
	}
}

// proofDelivered reports whether all members are known to have cosigned the block that m.proof certifies. Until then
// the others may need those votes, because a dishonest member may have sent its vote to this member only.
func (m *Machine) proofDelivered() bool {
	if m.proof[0].Decoded.Height > m.final.Channel().Height {
		return false
	}
	for _, x := range m.electors(m.final).all() {
		if x.name != m.cfg.Self && m.cosignatures.newest[x.voter].Size < m.final.Size() {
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
	if !m.leaving() {
		for _, h := range slices.Sorted(maps.Keys(m.myVotes)) {
			out = append(out, SendVote{Message: m.myVotes[h]})
		}
		if mem := m.lastSigned(); mem != nil && (mem.Size > m.final.Size() || m.finality.log < m.log) {
			out = append(out, Release{Signed: *mem})
		}
	}
	if m.mySeal != nil {
		out = append(out, SendSeal{Message: m.mySeal})
	}
	if len(m.proof) > 0 && (now < m.provedAt || now >= m.provedAt+m.cfg.RenewInterval) {
		m.provedAt = now
		if m.proofDelivered() {
			m.proof = nil
		}
		for _, v := range m.proof {
			out = append(out, SendVote{Message: v})
		}
	}
	if m.myOpening != nil {
		out = append(out, SendVote{Message: m.myOpening})
		if p := m.proposals[m.myOpening.Decoded.Log]; p != nil {
			out = append(out, SendOpening{Message: p})
		}
	}
	if fresh := m.opened != nil && m.final.Channel().Log < m.log; fresh && (now < m.openingSentAt || now >= m.openingSentAt+m.cfg.RenewInterval) {
		// Until a log's first block is final, only the members that opened the log have its opening.
		m.openingSentAt, m.peerBehind = now, true
	}
	if m.peerBehind && m.opened != nil {
		out = append(out, SendOpening{Message: m.opened})
	}
	m.peerBehind = false
	return out
}
