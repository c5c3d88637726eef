package commit

import (
	"maps"
	"slices"

	"github.com/quorate-pki/quorate/ledger"
)

// A votePool holds the votes that are still needed, and the signed headers that came with them.
type votePool struct {
	chain *chain

	ballots    ballots
	own        map[uint64]*ledger.VoteMessage // this member's durable votes for blocks, by height
	ownOpening *ledger.VoteMessage            // this member's durable vote for an opening
	proof      []*ledger.VoteMessage          // the votes of the newest certificate that this member assembled
	provedAt   ledger.Millis                  // when proof was last sent
	headers    map[proposed]ledger.SignedHeader
	accused    map[ledger.Hash]bool // block keys whose equivocation has been reported
}

func newVotePool(ch *chain) *votePool {
	return &votePool{
		chain:   ch,
		ballots: ballots{},
		own:     map[uint64]*ledger.VoteMessage{},
		headers: map[proposed]ledger.SignedHeader{},
		accused: map[ledger.Hash]bool{},
	}
}

// enterLog discards the votes of earlier logs, after the chain has entered a new one.
func (vp *votePool) enterLog() {
	vp.proof = nil
	vp.provedAt = 0
	vp.own = map[uint64]*ledger.VoteMessage{}
	vp.ownOpening = nil
	vp.forget()
}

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
	return len(had) >= 2 || slices.ContainsFunc(had, func(x *ledger.VoteMessage) bool {
		return string(x.Vote.Statement) == string(m.Vote.Statement)
	})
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

// headerSeen keeps a signed header, and emits an Equivocation if its proposer signed another one for the same log,
// height and view. It reports false if the header is malformed or not signed by a known member.
func (vp *votePool) headerSeen(s *ledger.SignedHeader) ([]Output, bool) {
	h, err := s.Decode()
	if err != nil {
		return nil, false
	}
	pub, ok := vp.chain.signer(h.Proposer)
	if !ok {
		return nil, false
	}
	at := proposed{h.Proposer, h.Log, h.Height, h.View}
	old, have := vp.headers[at]
	switch {
	case have && old.Hash() == s.Hash():
		return nil, true
	case !s.VerifiedBy(pub):
		return nil, false
	case !have:
		vp.headers[at] = *s
		return nil, true
	case vp.accused[h.Proposer]:
		return nil, true
	}
	vp.accused[h.Proposer] = true
	return []Output{Equivocation{A: old, B: *s}}, true
}

// proposed identifies the circumstances in which a proposer may sign only one header.
type proposed struct {
	by     ledger.Hash
	log    uint64
	height uint64
	view   uint64
}

// contested reports whether a height above the final block has votes for two headers, or a vote for a header other than
// this member's.
func (vp *votePool) contested() bool {
	own := vp.chain.votableBlocks()
	for s, by := range vp.ballots {
		if s.log != vp.chain.log || s.height <= vp.chain.finalHeight() {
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

// forget drops the votes and headers of final heights and of earlier logs. It also drops the votes for later blocks by
// keys that have been replaced. Their thief could otherwise contest a height, or make a wiped member abstain.
func (vp *votePool) forget() {
	height := vp.chain.finalHeight()
	for s, by := range vp.ballots {
		if s.log == vp.chain.log {
			maps.DeleteFunc(by, func(key ledger.Hash, _ []*ledger.VoteMessage) bool {
				return vp.chain.retiredBlockKey(key)
			})
		}
		if s.log < vp.chain.log || s.log == vp.chain.log && s.height <= height {
			delete(vp.ballots, s)
		}
	}
	for h := range vp.own {
		if h <= height {
			delete(vp.own, h)
		}
	}
	for at := range vp.headers {
		if at.log < vp.chain.log || at.height <= height {
			delete(vp.headers, at)
		}
	}
}

// hasUnfinalised reports whether a block above the final one exists. Either this member has the block, or more than f
// members have voted at its height.
func (vp *votePool) hasUnfinalised() bool {
	if len(vp.chain.pending) > 0 || len(vp.chain.ordered) > 0 {
		return true
	}
	b := vp.chain.finalElectors().next
	for s, by := range vp.ballots {
		if s.log == vp.chain.log && s.height > vp.chain.finalHeight() && len(by) > len(b.members)-b.quorum {
			return true
		}
	}
	return false
}
