package commit

import (
	"maps"
	"slices"

	"github.com/quorate-pki/quorate/ledger"
)

// recovery is what a machine knows of votes, seals and openings. It stays empty in a member that is alone.
type recovery struct {
	promises Promises // as remembered
	asked    *Promises
	finality finality
	persists finality                  // of the Finalise that is out
	cert     *ledger.QuorumCertificate // newest, valid
	hint     *ledger.QuorumCertificate // of a header that is not here: whether it is one, its block will tell
	ballots  ballots
	proof    []*ledger.VoteMessage // the votes of the newest certificate that was made here of votes
	provedAt ledger.Millis
	mine     map[uint64]*ledger.VoteMessage // this member's votes for blocks, by height; remembered
	headers  map[proposed]ledger.SignedHeader
	accused  map[ledger.Hash]bool // block keys whose equivocation is told

	wants  map[string]uint64 // by cosigner name
	want   *uint64           // this member's own
	stuck  stuckness
	seals  map[uint64]map[ledger.Hash]*ledger.SealMessage // by log, block key
	mySeal *ledger.SealMessage

	proposals map[uint64]*ledger.OpeningMessage // by log: the openings that may come
	weighed   map[weighing]bool                 // openings and certificates that were verified
	proposed  uint64                            // log whose opening this member proposed last
	myOpening *ledger.VoteMessage               // this member's vote for an opening; remembered
	opened    *ledger.OpeningMessage            // of the log that is open; nil in log 0, or when the final state is in that log
	opening   bool                              // Opened is out, Begun not in
	closed    uint64                            // it follows an opening: in logs below it gives nothing more, promised or not
	laggard   bool                              // a peer was heard that is in an earlier log
	againAt   ledger.Millis
	toldAt    ledger.Millis // when the opening was last told unasked

	heading *ledger.Position              // start of an opening that this member must have
	bag     map[ledger.Hash]*ledger.Block // fetched
	missing map[ledger.Hash]bool          // blocks that were asked for
}

func newRecovery() recovery {
	return recovery{ballots: ballots{}, mine: map[uint64]*ledger.VoteMessage{}, headers: map[proposed]ledger.SignedHeader{}, accused: map[ledger.Hash]bool{}, wants: map[string]uint64{},
		seals: map[uint64]map[ledger.Hash]*ledger.SealMessage{}, proposals: map[uint64]*ledger.OpeningMessage{}, weighed: map[weighing]bool{},
		bag: map[ledger.Hash]*ledger.Block{}, missing: map[ledger.Hash]bool{}}
}

// resume takes over what the driver has of recovery.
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

// recover is what follows from votes, seals and openings, whatever the input was.
func (m *Machine) recover(in Input, now ledger.Millis) (out []Output, err error) {
	_, tick := in.(Tick)
	again := tick && (now < m.againAt || now >= m.againAt+m.cfg.Again)
	if again {
		m.againAt = now
		out = m.again(now)
	}
	for {
		m.heading = nil
		out = append(out, m.openings()...)
		out = append(out, m.propose()...)
		more, err := m.follow(again)
		if err != nil {
			return nil, err
		}
		out = append(out, more...)
		if m.heading == nil || m.diverged != nil || m.stateOf(m.heading.Height, m.heading.Header) < 0 {
			break
		}
	}
	return append(out, m.reckon()...), nil
}

// leaving reports whether this member gives nothing more in the log that is open here.
func (m *Machine) leaving() bool { return max(m.promises.Sealed, m.closed) > m.log }

// Coming are the members that a block above the final one is to bring, while a log has to be left for the next: where
// others are silent, that one does not open without them. Else nil.
func (m *Machine) Coming() *ledger.MemberSet {
	if m.want == nil && !m.leaving() && m.finality.log == m.log {
		return nil
	}
	coming, err := m.Head().Members()
	if now, no := m.final.Members(); err != nil || no != nil || now == coming {
		return nil
	}
	return coming
}

// binds reports whether anything is promised.
func (p *Promises) binds() bool {
	return p.Sealed > 0 || p.Log > 0 || len(p.Votes) > 0 || p.Certificate != nil
}

// promised is what this member has promised so far, as of the log that is open.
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

// ballot adds the votes that are due: for an opening, or else for blocks.
func (m *Machine) ballot(out *Sign, next *Promises, now ledger.Millis) {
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
	if votes, promised := m.newVotes(now); len(votes) > 0 {
		out.Votes, next.Votes = votes, promised
	}
}

// wanted notes which log a member wants sealed.
func (m *Machine) wanted(in Wanted) {
	known := slices.ContainsFunc(m.voters(), func(x member) bool { return x.name == in.Member })
	switch {
	case !known || in.Member == m.cfg.Self:
	case in.None:
		delete(m.wants, in.Member)
	default:
		m.laggard = m.laggard || in.Log < m.log
		m.wants[in.Member] = in.Log
	}
}

// passed reports whether everybody is known to have cosigned what the newest certificate that was made here covers. A
// dishonest member may have given its vote to this member alone, and to whom this is final votes there no more: then
// the others need what this member has.
func (m *Machine) passed() bool {
	if m.proof[0].Decoded.Height > m.final.Channel().Height {
		return false
	}
	for _, x := range m.electors(m.final).all() {
		if x.name != m.cfg.Self && m.votes.newest[x.voter].Size < m.final.Size() {
			return false
		}
	}
	return true
}

// again sends what matters once more: messages get lost.
func (m *Machine) again(now ledger.Millis) (out []Output) {
	if m.diverged != nil {
		return nil
	}
	if !m.leaving() {
		for _, h := range slices.Sorted(maps.Keys(m.mine)) {
			out = append(out, SendVote{Message: m.mine[h]})
		}
		if mem := m.remembers(); mem != nil && m.votable(m.final) && (mem.Size > m.final.Size() || m.finality.log < m.log) {
			out = append(out, Release{Signed: *mem})
		}
	}
	if m.mySeal != nil {
		out = append(out, SendSeal{Message: m.mySeal})
	}
	if len(m.proof) > 0 && (now < m.provedAt || now >= m.provedAt+m.cfg.Resign) {
		m.provedAt = now
		if m.passed() {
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
	if fresh := m.opened != nil && m.final.Channel().Log < m.log; fresh && (now < m.toldAt || now >= m.toldAt+m.cfg.Resign) {
		// Until its first block is final, a log's opening is nowhere but with those who opened it.
		m.toldAt, m.laggard = now, true
	}
	if m.laggard && m.opened != nil {
		out = append(out, SendOpening{Message: m.opened})
	}
	m.laggard = false
	return out
}
