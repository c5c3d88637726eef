package ledger

import (
	"cmp"
	"crypto/ed25519"
	"slices"

	"github.com/quorate-pki/quorate/internal/reason"
)

// Votes, seals and openings are how a channel recovers from a dishonest leader: see
// ledger/commit/DESIGN.md. They are signed by members' block keys (Ed25519), each kind under its own context.

// LogVote says: in this log I hold no other header for this height, and never will. Or, with an opening: in this log I
// start from this header, and from no other.
type LogVote struct {
	Version uint64 `cbor:"1,keyasint"` // 1
	Channel Hash   `cbor:"2,keyasint"`
	Log     uint64 `cbor:"3,keyasint"`
	Height  uint64 `cbor:"4,keyasint"`           // of the header; with an opening, of its start
	Header  Hash   `cbor:"5,keyasint"`           // hash of the header; with an opening, of its start
	Key     Hash   `cbor:"6,keyasint"`           // key id of the voter's block key
	Opening *Hash  `cbor:"7,keyasint,omitempty"` // hash of the opening that is voted for; nil: a vote for a block
	Final   bool   `cbor:"8,keyasint,omitempty"` // with an opening: it shows that its start is final
}

// Position is where the vote is.
func (v *LogVote) Position() Position {
	return Position{Log: v.Log, Height: v.Height, Header: v.Header}
}

// SameSlot reports whether two votes of one member may not both exist, unless they are equal: of one log and height, or
// both for openings of one log.
func (v *LogVote) SameSlot(o *LogVote) bool {
	if v.Channel != o.Channel || v.Log != o.Log || v.Key != o.Key || (v.Opening == nil) != (o.Opening == nil) {
		return false
	}
	return v.Opening != nil || v.Height == o.Height
}

// Contradicts reports whether a member may not give both votes. Of one opening it may say later that its start has
// become final.
func (v *LogVote) Contradicts(o *LogVote) bool {
	return v.SameSlot(o) && (v.Header != o.Header || v.Opening != nil && *v.Opening != *o.Opening)
}

// SignedLogVote is a vote's bytes and the Ed25519 signature over VoteContext and these bytes.
type SignedLogVote struct {
	_         struct{} `cbor:",toarray"`
	Statement []byte
	Signature []byte
}

// VoteContext precedes the vote's bytes in what is signed.
const VoteContext = "quorate/vote/1\n"

// Limits of what travels between members, in bytes.
const (
	MaxStatement   = 256   // a vote's or a seal's statement
	MaxVoteMessage = 2_048 // a VoteMessage
)

// SignVote signs a vote by a block key.
func SignVote(v *LogVote, key ed25519.PrivateKey) SignedLogVote {
	s, sig := signStatement(VoteContext, v, key)
	return SignedLogVote{Statement: s, Signature: sig}
}

// Decode returns the vote inside.
func (s *SignedLogVote) Decode() (*LogVote, error) {
	var v LogVote
	if err := decodeStatement(s.Statement, s.Signature, MaxStatement, &v); err != nil {
		return nil, err
	}
	if v.Version != 1 {
		return nil, reason.New(reason.BadVote, "version %d", v.Version)
	}
	return &v, nil
}

// VerifiedBy reports whether a block key signed the vote.
func (s *SignedLogVote) VerifiedBy(key ed25519.PublicKey) bool {
	return verifyStatement(VoteContext, s.Statement, s.Signature, key)
}

// VoteMessage is a vote as members send it to each other. The header, which the vote's signature does not cover, is
// what a vote for a block is for: who has two votes for one height so has the proposer's two signatures as well.
type VoteMessage struct {
	Vote   SignedLogVote `cbor:"1,keyasint"`
	Header *SignedHeader `cbor:"2,keyasint,omitempty"` // nil with an opening

	Decoded *LogVote `cbor:"-"`
}

// ParseVoteMessage decodes a vote and checks that its header is the one that it is for. It checks no signature.
func ParseVoteMessage(raw []byte) (*VoteMessage, error) {
	var m VoteMessage
	if err := decodeMessage(raw, MaxVoteMessage, &m); err != nil {
		return nil, err
	}
	v, err := m.Vote.Decode()
	if err != nil {
		return nil, err
	}
	if (m.Header == nil) != (v.Opening != nil) || v.Final && v.Opening == nil {
		return nil, reason.New(reason.BadVote, "a block is voted for with its header, an opening without one")
	}
	if m.Header != nil {
		h, err := m.Header.Decode()
		if err != nil {
			return nil, reason.New(reason.BadVote, "%v", err)
		}
		if m.Header.Hash() != v.Header || h.Channel != v.Channel || h.Log != v.Log || h.Height != v.Height {
			return nil, reason.New(reason.BadVote, "its header is another than it is for")
		}
	}
	m.Decoded = v
	return &m, nil
}

// Encode returns the message's bytes.
func (m *VoteMessage) Encode() []byte { return Encode(m) }

// Position is a place in a channel's history: a header, and the log in which a quorum voted for it, or made it final. A
// later log's decides over an earlier one's, whatever the heights.
type Position struct {
	_      struct{} `cbor:",toarray"`
	Log    uint64
	Height uint64
	Header Hash
}

// Compare orders positions by log, then height.
func (p Position) Compare(o Position) int {
	return cmp.Or(cmp.Compare(p.Log, o.Log), cmp.Compare(p.Height, o.Height))
}

// genesis reports whether this is where every channel begins: nobody need show that.
func (p Position) genesis() bool { return p.Log == 0 && p.Height == 0 }

// QuorumCertificate is a quorum's votes for one header, or one opening, in one log.
type QuorumCertificate struct {
	Version uint64        `cbor:"1,keyasint"` // 1
	Channel Hash          `cbor:"2,keyasint"`
	Log     uint64        `cbor:"3,keyasint"`
	Height  uint64        `cbor:"4,keyasint"`
	Header  Hash          `cbor:"5,keyasint"`
	Votes   []CertifiedBy `cbor:"6,keyasint"`           // by ascending key id
	Opening *Hash         `cbor:"7,keyasint,omitempty"` // of an opening's certificate
	Final   bool          `cbor:"8,keyasint,omitempty"` // as in the votes
}

// CertifiedBy is one vote of a certificate: the voter, and the signature over the vote that the certificate implies.
type CertifiedBy struct {
	_         struct{} `cbor:",toarray"`
	Key       Hash
	Signature []byte
}

// Among is the certificate without the votes of all who are in none of the sets.
func (c *QuorumCertificate) Among(sets ...*MemberSet) *QuorumCertificate {
	out := *c
	out.Votes = slices.DeleteFunc(slices.Clone(c.Votes), func(v CertifiedBy) bool {
		return !slices.ContainsFunc(sets, func(s *MemberSet) bool { m, _ := s.ByBlockKey(v.Key); return m != nil })
	})
	return &out
}

// Position is what the certificate makes certain.
func (c *QuorumCertificate) Position() Position {
	return Position{Log: c.Log, Height: c.Height, Header: c.Header}
}

// Certify makes a certificate of votes that are equal but for their voters. It checks nothing.
func Certify(votes []SignedLogVote) (*QuorumCertificate, error) {
	var c QuorumCertificate
	for i := range votes {
		v, err := votes[i].Decode()
		if err != nil {
			return nil, err
		}
		if i == 0 {
			c = QuorumCertificate{Version: 1, Channel: v.Channel, Log: v.Log, Height: v.Height, Header: v.Header, Opening: v.Opening, Final: v.Final}
		}
		c.Votes = append(c.Votes, CertifiedBy{Key: v.Key, Signature: votes[i].Signature})
	}
	slices.SortFunc(c.Votes, func(a, b CertifiedBy) int { return slices.Compare(a.Key[:], b.Key[:]) })
	return &c, nil
}

// vote is what a voter signed.
func (c *QuorumCertificate) vote(by CertifiedBy) SignedLogVote {
	return SignedLogVote{Signature: by.Signature, Statement: Encode(&LogVote{Version: 1, Channel: c.Channel, Log: c.Log, Height: c.Height, Header: c.Header,
		Key: by.Key, Opening: c.Opening, Final: c.Final})}
}

// Check demands that the votes are by members, each once, and that they are a quorum: of the header's electors; of an
// opening's start, of the set in force after it, and of its electors too unless the opening shows that it is final.
func (c *QuorumCertificate) Check(channel Hash, electors, after *MemberSet) error {
	alone, both := []*MemberSet{electors}, []*MemberSet{electors, after}
	switch {
	case c.Opening == nil || electors.Number == after.Number:
		return c.check(channel, alone, alone) // those after a header do not vote for it
	case c.Final:
		return c.check(channel, both, both[1:])
	}
	return c.check(channel, both, both)
}

func (c *QuorumCertificate) check(channel Hash, of, quorums []*MemberSet) error {
	if err := c.form(); err != nil {
		return err
	}
	if c.Channel != channel {
		return reason.New(reason.BadVote, "a certificate of another channel")
	}
	votes := make([]keyed, len(c.Votes))
	for i, by := range c.Votes {
		votes[i] = keyed{by.Key, func(key ed25519.PublicKey) bool { s := c.vote(by); return s.VerifiedBy(key) }}
	}
	return quorumOf(votes, reason.BadVote, of, quorums)
}

func (c *QuorumCertificate) form() error {
	if c.Version != 1 || len(c.Votes) == 0 || len(c.Votes) > 2*MaxMembers {
		return reason.New(reason.BadVote, "a certificate of version %d with %d votes", c.Version, len(c.Votes))
	}
	for i, by := range c.Votes {
		if i > 0 && slices.Compare(c.Votes[i-1].Key[:], by.Key[:]) >= 0 {
			return reason.New(reason.BadVote, "a certificate's voters are not in order, or not distinct")
		}
	}
	return nil
}

// keyed is something signed by a block key.
type keyed struct {
	key      Hash
	verified func(ed25519.PublicKey) bool
}

// quorumOf demands that members of the sets signed, each key once, and a quorum of each of quorums. A member that has
// another block key in one set than in another signs by either and counts in both: it signs once, and where the sets
// change a quorum of both is needed.
func quorumOf(signed []keyed, code reason.Code, of, quorums []*MemberSet) error {
	seen, members := map[Hash]bool{}, map[uint64]bool{} // members by number
	for _, s := range signed {
		if seen[s.key] {
			return reason.New(code, "key %x twice", s.key[:8])
		}
		seen[s.key] = true
		var key ed25519.PublicKey
		for _, set := range of {
			if m, pub := set.ByBlockKey(s.key); m != nil {
				members[m.Number], key = true, pub
			}
		}
		if key == nil {
			return reason.New(code, "key %x is no member's block key", s.key[:8])
		}
		if !s.verified(key) {
			return reason.New(code, "the signature by key %x does not verify", s.key[:8])
		}
	}
	for _, set := range quorums {
		count := uint64(0)
		for _, m := range set.Members {
			if members[m.Number] {
				count++
			}
		}
		if count < set.Quorum {
			return reason.New(code, "%d of member set %d, whose quorum is %d", count, set.Number, set.Quorum)
		}
	}
	return nil
}

func signStatement(context string, v any, key ed25519.PrivateKey) (statement, signature []byte) {
	raw := Encode(v)
	return raw, ed25519.Sign(key, append([]byte(context), raw...))
}

func verifyStatement(context string, statement, signature []byte, key ed25519.PublicKey) bool {
	return len(key) == ed25519.PublicKeySize && ed25519.Verify(key, append([]byte(context), statement...), signature)
}

func decodeStatement(statement, signature []byte, limit int, v any) error {
	if len(signature) != ed25519.SignatureSize {
		return reason.New(reason.BadVote, "a signature of %d bytes", len(signature))
	}
	return decodeMessage(statement, limit, v)
}

func decodeMessage(raw []byte, limit int, v any) error {
	if len(raw) > limit {
		return reason.New(reason.TooLarge, "%d bytes, at most %d", len(raw), limit)
	}
	if err := Decode(raw, v); err != nil {
		return reason.New(reason.Malformed, "%v", err)
	}
	return nil
}
