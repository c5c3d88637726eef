package commit

import (
	"crypto/ed25519"
	"slices"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/state"
)

// slot is where a member votes: a height of a log, or the opening of one.
type slot struct {
	log    uint64
	height uint64 // 0 of an opening
}

func slotOf(v *ledger.LogVote) slot {
	if v.Opening != nil {
		return slot{v.Log, 0}
	}
	return slot{v.Log, v.Height}
}

// ballots are the verified votes that still matter: of each member, two that differ at most, because two are the proof
// that it voted twice.
type ballots map[slot]map[ledger.Hash][]*ledger.VoteMessage

// add keeps a vote; whether it says something new, and the other vote of the same member that it contradicts.
func (b ballots) add(m *ledger.VoteMessage) (isNew bool, other *ledger.VoteMessage) {
	s := slotOf(m.Decoded)
	if b[s] == nil {
		b[s] = map[ledger.Hash][]*ledger.VoteMessage{}
	}
	had := b[s][m.Decoded.Key]
	if b.settled(m) {
		return false, nil
	}
	b[s][m.Decoded.Key] = append(had, m)
	if len(had) > 0 && had[0].Decoded.Contradicts(m.Decoded) {
		return true, had[0]
	}
	return true, nil
}

// settled reports whether a vote says nothing new: it is kept already, as most come several times, or two others of the
// same member there are, which prove what it is.
func (b ballots) settled(m *ledger.VoteMessage) bool {
	had := b[slotOf(m.Decoded)][m.Decoded.Key]
	return len(had) >= 2 || slices.ContainsFunc(had, func(x *ledger.VoteMessage) bool { return string(x.Vote.Statement) == string(m.Vote.Statement) })
}

// of are the votes for a header.
func (b ballots) of(s slot, header ledger.Hash) (out []*ledger.VoteMessage) {
	for _, key := range sortedKeys(b[s]) {
		for _, m := range b[s][key] {
			if m.Decoded.Header == header {
				out = append(out, m)
			}
		}
	}
	return out
}

// choices are what was voted for in a slot, each with its votes in the order of the members' keys.
func (b ballots) choices(s slot) map[choice][]ledger.SignedLogVote {
	out := map[choice][]ledger.SignedLogVote{}
	for _, key := range sortedKeys(b[s]) {
		for _, m := range b[s][key] {
			c := choiceOf(m.Decoded)
			out[c] = append(out[c], m.Vote)
		}
	}
	return out
}

// choice is what a vote is for, without its voter.
type choice struct {
	ledger.Position
	opening ledger.Hash
	final   bool
}

func choiceOf(v *ledger.LogVote) choice {
	c := choice{Position: v.Position(), final: v.Final}
	if v.Opening != nil {
		c.opening = *v.Opening
	}
	return c
}

func sortedKeys[V any](m map[ledger.Hash]V) []ledger.Hash {
	out := make([]ledger.Hash, 0, len(m))
	for k := range m {
		out = append(out, k)
	}
	slices.SortFunc(out, func(a, b ledger.Hash) int { return slices.Compare(a[:], b[:]) })
	return out
}

// votable reports whether members vote for the blocks on a state. They do unless there is only one member.
func (m *Machine) votable(on *state.State) bool {
	return on.Size() > 0 && len(m.electors(on).next.members) > 1
}

// parent is the state that a pending one is built on.
func (m *Machine) parent(i int) *state.State {
	if i == 0 {
		return m.final
	}
	return m.pending[i-1].State
}

// maxAhead is how many heights above final votes are kept.
const maxAhead = 4 * ledger.MaxPending

// signer is the member, of those who may matter now, whose block key this is.
func (m *Machine) signer(key ledger.Hash) (ed25519.PublicKey, bool) {
	for _, s := range m.states() {
		e := m.electors(s)
		for _, b := range []*body{e.now, e.next} {
			if b.set == nil {
				continue
			}
			if x, pub := b.set.ByBlockKey(key); x != nil {
				return pub, true
			}
		}
	}
	return nil, false
}

// ownBlockKey is this member's block key in a set; false when it is not in it, or the driver has not the key.
func (m *Machine) ownBlockKey(b *body) (ledger.Hash, bool) {
	if b.set == nil {
		return ledger.Hash{}, false
	}
	for i, x := range b.members {
		if x.name == m.cfg.Self {
			id := ledger.Sum(b.set.Members[i].Keys[ledger.KeyBlock])
			return id, slices.Contains(m.cfg.BlockKeys, id)
		}
	}
	return ledger.Hash{}, false
}

// voted takes a peer's vote.
func (m *Machine) voteArrived(in *ledger.VoteMessage) []Output {
	v := in.Decoded
	if v == nil || v.Channel != m.final.Channel().Channel {
		return nil
	}
	pub, ok := m.signer(v.Key)
	if !ok {
		return nil
	}
	if v.Log < m.log {
		m.laggard = true
		return nil
	}
	if v.Opening == nil && (v.Log != m.log || v.Height <= m.final.Channel().Height || v.Height > m.final.Channel().Height+maxAhead) ||
		v.Opening != nil && (v.Log <= m.log || v.Log > m.log+maxLogs) {
		return nil
	}
	if m.ballots.settled(in) || !in.Vote.VerifiedBy(pub) {
		return nil // with its header, or who votes for one after the other would fill the memory
	}
	var out []Output
	if in.Header != nil {
		no, known := m.headerSeen(in.Header)
		if !known {
			return nil
		}
		out = append(out, no...)
	}
	return append(out, m.countVote(in)...)
}

// countVote counts a verified vote, this member's own among them.
func (m *Machine) countVote(in *ledger.VoteMessage) (out []Output) {
	isNew, other := m.ballots.add(in)
	if other != nil {
		out = append(out, DoubleVote{A: other.Vote, B: in.Vote})
	}
	if isNew {
		m.certify()
	}
	return out
}

// headerSeen keeps what a proposer signed, as evidence of who signs two headers of one view. False: it is nobody's
// whose header can matter.
func (m *Machine) headerSeen(s *ledger.SignedHeader) ([]Output, bool) {
	h, err := s.Decode()
	if err != nil {
		return nil, false
	}
	pub, ok := m.signer(h.Proposer)
	if !ok {
		return nil, false
	}
	at := proposed{h.Proposer, h.Log, h.Height, h.View}
	old, have := m.headers[at]
	switch {
	case have && old.Hash() == s.Hash():
		return nil, true
	case !s.VerifiedBy(pub):
		return nil, false
	case !have:
		m.headers[at] = *s
		return nil, true
	case m.accused[h.Proposer]:
		return nil, true
	}
	m.accused[h.Proposer] = true
	return []Output{Equivocation{A: old, B: *s}}, true
}

// proposed is what a proposer may sign once.
type proposed struct {
	by     ledger.Hash
	log    uint64
	height uint64
	view   uint64
}

// certify looks for a quorum's votes for a header above final: the highest certificate covers all below it.
func (m *Machine) certify() {
	from := m.final.Channel().Height
	for h := from + maxAhead; h > from; h-- {
		if m.cert != nil && m.cert.Log == m.log && m.cert.Height >= h {
			return
		}
		for to, votes := range m.ballots.choices(slot{m.log, h}) {
			set, here := m.electorate(h, to.Header)
			c := certifiedBy(set, votes)
			if c == nil {
				continue
			}
			if !here {
				m.seen(c)
				continue
			}
			m.certified(c)
			m.proof = m.ballots.of(slot{m.log, h}, c.Header)
			return // there is one at most: a quorum voted for it
		}
	}
}

// certifiedBy is the certificate that equal votes are with a set; nil when they are not enough.
func certifiedBy(b *body, votes []ledger.SignedLogVote) *ledger.QuorumCertificate {
	if b.set == nil || len(votes) < b.quorum {
		return nil
	}
	c, err := ledger.Certify(votes)
	if err != nil {
		return nil
	}
	if c = c.Among(b.set); len(c.Votes) < b.quorum {
		return nil
	}
	return c
}

// seen notes what is a certificate if the members do not change between what is final and its header, which is not
// here. Whose votes count there the block alone tells: this member gets it, and relies on nothing before.
func (m *Machine) seen(c *ledger.QuorumCertificate) {
	if c.Log == m.log && (m.hint == nil || c.Position().Compare(m.hint.Position()) > 0) {
		m.hint = c
	}
}

// certified takes over a checked certificate if it is higher than the one there is.
func (m *Machine) certified(c *ledger.QuorumCertificate) {
	if m.cert == nil || c.Position().Compare(m.cert.Position()) > 0 {
		m.cert = c
	}
}

// covered is how many of the pending blocks a certificate of the open log covers: it is on one of them, or at its
// start.
func (m *Machine) covered() int {
	if m.cert == nil || m.cert.Log != m.log {
		return 0
	}
	for i, p := range m.pending {
		if p.Block.Header.Height == m.cert.Height && p.Block.Hash == m.cert.Header {
			return i + 1
		}
	}
	return 0
}

// newVotes are the votes that this member gives next, and what it has promised then; nil when there are none. It votes
// in ascending heights, and only while all its votes above final are on the chain that it votes for.
func (m *Machine) newVotes(now ledger.Millis) (votes []*ledger.LogVote, promised []Voted) {
	blocks := m.votedOn()
	if m.leaving() || len(blocks) == 0 {
		return nil, nil
	}
	own := m.ownVotes()
	highest := m.final.Channel().Height
	if n := len(own); n > 0 {
		highest = max(highest, own[n-1].Height)
	}
	key, ok := m.ownBlockKey(m.electors(m.final).next)
	if !ok || m.electors(m.final).handover() && m.owing() {
		return nil, nil
	}
	onChain := 0
	for i, b := range blocks {
		h := b.Header
		if i > 0 && m.electors(m.parent(i)).handover() {
			break // nobody votes above it before it is final
		}
		if !m.votable(m.parent(i)) {
			continue
		}
		if h.Log != m.log || h.Time > now+ledger.MaxTimeAhead || len(own) >= MaxVotes {
			break
		}
		at := slices.IndexFunc(own, func(v Voted) bool { return v.Height == h.Height })
		switch {
		case at >= 0 && own[at].Header != b.Hash:
			return votes, own // it voted for another chain, and votes no more until that is below final
		case at >= 0:
			onChain++
			if m.mine[h.Height] != nil {
				break
			}
			votes = append(votes, m.voteFor(b, key)) // the same again: a crash took the signature
		case h.Height > highest && onChain == len(own):
			votes = append(votes, m.voteFor(b, key))
			own, onChain = append(slices.Clip(own), Voted{Height: h.Height, Header: b.Hash}), onChain+1
		}
	}
	return votes, own
}

// owing reports whether this member has still to sign a final handover as an elector.
func (m *Machine) owing() bool {
	_, owed := m.owed()
	return owed
}

func (m *Machine) voteFor(b *ledger.Block, key ledger.Hash) *ledger.LogVote {
	return &ledger.LogVote{Version: 1, Channel: m.final.Channel().Channel, Log: m.log, Height: b.Header.Height, Header: b.Hash, Key: key}
}

// ownVotes are this member's votes above final in the log that is open.
func (m *Machine) ownVotes() []Voted {
	if m.promises.Log != m.log {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(m.promises.Votes), func(v Voted) bool { return v.Height <= m.final.Channel().Height })
}

// rememberedVotes counts this member's own votes, and has them sent.
func (m *Machine) rememberedVotes(votes []ledger.SignedLogVote) (out []Output) {
	for _, s := range votes {
		d, err := s.Decode()
		if err != nil {
			continue
		}
		msg := &ledger.VoteMessage{Vote: s, Decoded: d}
		if d.Opening != nil {
			m.myOpening = msg
		} else {
			for _, b := range m.votedOn() {
				if b.Hash == d.Header {
					msg.Header = &b.Signed
				}
			}
			if msg.Header == nil {
				continue // what it was for is gone; it stays promised
			}
			m.mine[d.Height] = msg
		}
		out = append(out, m.countVote(msg)...)
		out = append(out, SendVote{Message: msg})
	}
	return out
}

// contested reports whether two headers of one height above final have votes, or one that is not this member's own.
func (m *Machine) contested() bool {
	own := m.votedOn()
	for s, by := range m.ballots {
		if s.log != m.log || s.height <= m.final.Channel().Height {
			continue
		}
		var one ledger.Hash
		for _, b := range own {
			if b.Header.Height == s.height {
				one = b.Hash
			}
		}
		for _, votes := range by {
			for _, v := range votes {
				if one == (ledger.Hash{}) {
					one = v.Decoded.Header
				}
				if v.Decoded.Header != one {
					return true
				}
			}
		}
	}
	return false
}

// forgetVotes drops what is at or below final, and of logs before the one that is open.
func (m *Machine) forgetVotes() {
	height := m.final.Channel().Height
	for s := range m.ballots {
		if s.log < m.log || s.log == m.log && s.height <= height {
			delete(m.ballots, s)
		}
	}
	for h := range m.mine {
		if h <= height {
			delete(m.mine, h)
		}
	}
	for at := range m.headers {
		if at.log < m.log || at.height <= height {
			delete(m.headers, at)
		}
	}
}
