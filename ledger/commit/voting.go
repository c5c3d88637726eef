package commit

import (
	"crypto/ed25519"
	"slices"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/state"
)

// A slot is something that a member votes on once: a height of a log, or the opening of a log.
type slot struct {
	log    uint64
	height uint64 // 0 for an opening
}

func slotOf(v *ledger.LogVote) slot {
	if v.Opening != nil {
		return slot{v.Log, 0}
	}
	return slot{v.Log, v.Height}
}

// ballots holds the verified votes that are still needed, by slot and block key. It keeps at most two different votes
// per key and slot, which is enough to prove a double vote.
type ballots map[slot]map[ledger.Hash][]*ledger.VoteMessage

// add keeps a vote. It reports whether the vote is new, and returns the same member's earlier vote if the two
// contradict each other.
func (b ballots) add(m *ledger.VoteMessage) (isNew bool, other *ledger.VoteMessage) {
	s := slotOf(m.Decoded)
	if b[s] == nil {
		b[s] = map[ledger.Hash][]*ledger.VoteMessage{}
	}
	had := b[s][m.Decoded.Key]
	if b.redundant(m) {
		return false, nil
	}
	b[s][m.Decoded.Key] = append(had, m)
	if len(had) > 0 && had[0].Decoded.Contradicts(m.Decoded) {
		return true, had[0]
	}
	return true, nil
}

// redundant reports whether a vote adds nothing, because it is a duplicate or its key already has two votes in the
// slot.
func (b ballots) redundant(m *ledger.VoteMessage) bool {
	had := b[slotOf(m.Decoded)][m.Decoded.Key]
	return len(had) >= 2 || slices.ContainsFunc(had, func(x *ledger.VoteMessage) bool { return string(x.Vote.Statement) == string(m.Vote.Statement) })
}

// of returns the votes for a header in a slot.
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

// choices groups the votes in a slot by choice. Each group is sorted by key id.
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

// A choice is the content of a vote without the voter.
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

// parent returns the state that pending block i builds on.
func (m *Machine) parent(i int) *state.State {
	if i == 0 {
		return m.final
	}
	return m.pending[i-1].State
}

// maxAhead is the number of heights above the final block for which votes and blocks are kept.
const maxAhead = 4 * ledger.MaxPending

// signer returns the public block key with the given id, if it belongs to an elector of the final or a pending state.
func (m *Machine) signer(key ledger.Hash) (ed25519.PublicKey, bool) {
	for _, s := range m.states() {
		e := m.electors(s)
		for _, b := range []*committee{e.now, e.next} {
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

// ownBlockKey returns the id of this member's block key in b. The result is false if the member is not in b or the
// driver cannot sign with that key.
func (m *Machine) ownBlockKey(b *committee) (ledger.Hash, bool) {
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

// voteArrived verifies and counts a peer's vote.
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
		m.peerBehind = true
		return nil
	}
	if v.Opening == nil && (v.Log != m.log || v.Height <= m.final.Channel().Height || v.Height > m.final.Channel().Height+maxAhead) ||
		v.Opening != nil && (v.Log <= m.log || v.Log > m.log+maxLogs) {
		return nil
	}
	if m.ballots.redundant(in) || !in.Vote.VerifiedBy(pub) {
		return nil // drop its header too, or a member could fill the memory with headers
	}
	var out []Output
	if in.Header != nil {
		rejected, known := m.headerSeen(in.Header)
		if !known {
			return nil
		}
		out = append(out, rejected...)
	}
	return append(out, m.countVote(in)...)
}

// countVote counts a verified vote, which may be this member's own.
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

// headerSeen keeps a signed header, and emits an Equivocation if its proposer signed another one for the same log,
// height and view. It reports false if the header is malformed or not signed by a known member.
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

// proposed identifies the circumstances in which a proposer may sign only one header.
type proposed struct {
	by     ledger.Hash
	log    uint64
	height uint64
	view   uint64
}

// certify assembles a certificate for the highest header above the final block that has a quorum's votes. That
// certificate also covers all lower blocks.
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
				m.noteHint(c)
				continue
			}
			m.keepCertificate(c)
			m.proof = m.ballots.of(slot{m.log, h}, c.Header)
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
	if c = c.Among(b.set); len(c.Votes) < b.quorum {
		return nil
	}
	return c
}

// noteHint keeps a certificate for a missing block as a hint. The certificate is valid only if the member set does not
// change before that block, so the machine uses it only to fetch the block.
func (m *Machine) noteHint(c *ledger.QuorumCertificate) {
	if c.Log == m.log && (m.hint == nil || c.Position().Compare(m.hint.Position()) > 0) {
		m.hint = c
	}
}

// keepCertificate keeps a verified certificate if it is higher than the current one.
func (m *Machine) keepCertificate(c *ledger.QuorumCertificate) {
	if m.cert == nil || c.Position().Compare(m.cert.Position()) > 0 {
		m.cert = c
	}
}

// covered returns the number of pending blocks that the open log's newest certificate covers.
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

// nextVotes returns the votes that this member must sign next, and the resulting value of Promises.Votes. The member
// votes in ascending order of height, and only while all its votes above the final block are on one chain.
func (m *Machine) nextVotes(now ledger.Millis) (votes []*ledger.LogVote, promised []Voted) {
	blocks := m.votableBlocks()
	if m.leaving() || len(blocks) == 0 {
		return nil, nil
	}
	own := m.ownVotes()
	highest := m.final.Channel().Height
	if n := len(own); n > 0 {
		highest = max(highest, own[n-1].Height)
	}
	key, ok := m.ownBlockKey(m.electors(m.final).next)
	if !ok || m.electors(m.final).handover() && m.mustSignHandover() {
		return nil, nil
	}
	onChain := 0
	for i, b := range blocks {
		h := b.Header
		if i > 0 && m.electors(m.parent(i)).handover() {
			break // no member votes above a handover until it is final
		}
		if h.Log != m.log || h.Time > now+ledger.MaxTimeAhead || len(own) >= MaxVotes {
			break
		}
		at := slices.IndexFunc(own, func(v Voted) bool { return v.Height == h.Height })
		switch {
		case at >= 0 && own[at].Header != b.Hash:
			return votes, own // it voted for another branch, and must wait until that height is final
		case at >= 0:
			onChain++
			if m.myVotes[h.Height] != nil {
				break
			}
			votes = append(votes, m.voteFor(b, key)) // sign the same vote again after a crash
		case h.Height > highest && onChain == len(own):
			votes = append(votes, m.voteFor(b, key))
			own, onChain = append(slices.Clip(own), Voted{Height: h.Height, Header: b.Hash}), onChain+1
		}
	}
	return votes, own
}

// mustSignHandover reports whether this member must still cosign a final handover as a member of the old set.
func (m *Machine) mustSignHandover() bool {
	_, owed := m.unsignedHandover()
	return owed
}

func (m *Machine) voteFor(b *ledger.Block, key ledger.Hash) *ledger.LogVote {
	return &ledger.LogVote{Version: 1, Channel: m.final.Channel().Channel, Log: m.log, Height: b.Header.Height, Header: b.Hash, Key: key}
}

// ownVotes returns this member's votes above the final block in the open log.
func (m *Machine) ownVotes() []Voted {
	if m.promises.Log != m.log {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(m.promises.Votes), func(v Voted) bool { return v.Height <= m.final.Channel().Height })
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
			m.myOpening = msg
		} else {
			for _, b := range m.votableBlocks() {
				if b.Hash == d.Header {
					msg.Header = &b.Signed
				}
			}
			if msg.Header == nil {
				continue // the block was dropped, but the promise remains
			}
			m.myVotes[d.Height] = msg
		}
		out = append(out, m.countVote(msg)...)
		out = append(out, SendVote{Message: msg})
	}
	return out
}

// contested reports whether a height above the final block has votes for two headers, or a vote for a header other than
// this member's.
func (m *Machine) contested() bool {
	own := m.votableBlocks()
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

// forgetVotes drops the votes and headers of final heights and of earlier logs.
func (m *Machine) forgetVotes() {
	height := m.final.Channel().Height
	for s := range m.ballots {
		if s.log < m.log || s.log == m.log && s.height <= height {
			delete(m.ballots, s)
		}
	}
	for h := range m.myVotes {
		if h <= height {
			delete(m.myVotes, h)
		}
	}
	for at := range m.headers {
		if at.log < m.log || at.height <= height {
			delete(m.headers, at)
		}
	}
}
