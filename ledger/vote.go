package ledger

import (
	"cmp"
	"crypto"
	"crypto/ed25519"
	"crypto/rand"
	"slices"

	"github.com/quorate-pki/quorate/reason"
)

// Votes, seals and openings let a channel recover from a dishonest leader, as ledger/commit/DESIGN.md explains. Members
// sign them with their Ed25519 block keys, with a different domain separation prefix for each type.

// A LogVote is a member's vote for a block or an opening. A vote for a block is a promise to accept no other header at
// this height in this log. A vote for an opening is a promise to start this log from no other header.
type LogVote struct {
	Version uint64 `cbor:"1,keyasint"` // 1
	Channel Hash   `cbor:"2,keyasint"`
	Log     uint64 `cbor:"3,keyasint"`
	Height  uint64 `cbor:"4,keyasint"`           // height of the block, or of the opening's start
	Header  Hash   `cbor:"5,keyasint"`           // header hash of the block, or of the opening's start
	Key     Hash   `cbor:"6,keyasint"`           // key id of the voter's block key
	Opening *Hash  `cbor:"7,keyasint,omitempty"` // hash of the opening; nil in a vote for a block
	Final   bool   `cbor:"8,keyasint,omitempty"` // the opening proves that its start is final
}

// Position returns the position that the vote is for.
func (v *LogVote) Position() Position {
	return Position{Log: v.Log, Height: v.Height, Header: v.Header}
}

// SameSlot reports whether v and o are votes by the same key on the same question: the block at one height of a log, or
// the opening of a log.
func (v *LogVote) SameSlot(o *LogVote) bool {
	if v.Channel != o.Channel || v.Log != o.Log || v.Key != o.Key || (v.Opening == nil) != (o.Opening == nil) {
		return false
	}
	return v.Opening != nil || v.Height == o.Height
}

// Contradicts reports whether an honest member could not have cast both votes. Two votes for the same opening may
// differ in Final, because its start can become final between them.
func (v *LogVote) Contradicts(o *LogVote) bool {
	return v.SameSlot(o) && (v.Header != o.Header || v.Opening != nil && *v.Opening != *o.Opening)
}

// A SignedLogVote is an encoded [LogVote] and an Ed25519 signature over VoteContext followed by that encoding.
type SignedLogVote struct {
	_         struct{} `cbor:",toarray"`
	Statement []byte
	Signature []byte
}

// VoteContext is the domain separation prefix for signatures on votes.
const VoteContext = "quorate/vote/1\n"

// Size limits of messages between members, in bytes.
const (
	MaxStatement   = 256   // a vote's or a seal's statement
	MaxVoteMessage = 2_048 // a VoteMessage
)

// Sign signs the vote with a block key, which must be an Ed25519 key. It fails only if the key does.
func (v *LogVote) Sign(key crypto.Signer) (SignedLogVote, error) {
	s, sig, err := signStatement(VoteContext, v, key)
	return SignedLogVote{Statement: s, Signature: sig}, err
}

// SignVote is like [LogVote.Sign], for a key in memory, which cannot fail.
func SignVote(v *LogVote, key ed25519.PrivateKey) SignedLogVote {
	signed, _ := v.Sign(key)
	return signed
}

// Decode decodes the vote. It does not verify the signature.
func (s *SignedLogVote) Decode() (*LogVote, error) {
	var v LogVote
	if err := decodeStatement(s.Statement, s.Signature, MaxStatement, &v); err != nil {
		return nil, err
	}
	if v.Version != 1 {
		return nil, reason.New(reason.BadVote, "unsupported version %d", v.Version)
	}
	return &v, nil
}

// VerifiedBy reports whether key signed the vote.
func (s *SignedLogVote) VerifiedBy(key ed25519.PublicKey) bool {
	return verifyStatement(VoteContext, s.Statement, s.Signature, key)
}

// A VoteMessage is a vote as members send it to each other. A vote for a block comes with the block's signed header. A
// member that receives votes for two blocks at one height therefore also has both proposer signatures as evidence.
type VoteMessage struct {
	Vote   SignedLogVote `cbor:"1,keyasint"`
	Header *SignedHeader `cbor:"2,keyasint,omitempty"` // nil in a vote for an opening

	Decoded *LogVote `cbor:"-"`
}

// ParseVoteMessage decodes a message and checks that its header matches the vote. It does not verify signatures.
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
		return nil, reason.New(reason.BadVote, "a vote for a block needs its header and cannot be marked final, and a vote for an opening must have no header")
	}
	if m.Header != nil {
		h, err := m.Header.Decode()
		if err != nil {
			return nil, reason.New(reason.BadVote, "%v", err)
		}
		if m.Header.Hash() != v.Header || h.Channel != v.Channel || h.Log != v.Log || h.Height != v.Height {
			return nil, reason.New(reason.BadVote, "the header does not match the vote")
		}
	}
	m.Decoded = v
	return &m, nil
}

// Encode returns the message's bytes.
func (m *VoteMessage) Encode() []byte { return Encode(m) }

// A Position is a point in a channel's history: a block header, and the log in which a quorum voted for it or made it
// final. A position in a later log takes precedence over one in an earlier log, regardless of height.
type Position struct {
	_      struct{} `cbor:",toarray"`
	Log    uint64
	Height uint64
	Header Hash
}

// Compare orders positions by log and then by height. It returns -1, 0 or +1.
func (p Position) Compare(o Position) int {
	return cmp.Or(cmp.Compare(p.Log, o.Log), cmp.Compare(p.Height, o.Height))
}

// genesis reports whether p is the position of the genesis block, which needs no certificate.
func (p Position) genesis() bool { return p.Log == 0 && p.Height == 0 }

// A QuorumCertificate holds a quorum's votes for one block or one opening. It is not an X.509 certificate.
type QuorumCertificate struct {
	Version uint64        `cbor:"1,keyasint"` // 1
	Channel Hash          `cbor:"2,keyasint"`
	Log     uint64        `cbor:"3,keyasint"`
	Height  uint64        `cbor:"4,keyasint"`
	Header  Hash          `cbor:"5,keyasint"`
	Votes   []CertifiedBy `cbor:"6,keyasint"`           // by ascending key id
	Opening *Hash         `cbor:"7,keyasint,omitempty"` // hash of the opening; nil in a certificate for a block
	Final   bool          `cbor:"8,keyasint,omitempty"` // as in the votes
}

// CertifiedBy is one vote in a QuorumCertificate: the id of the voter's block key, and its signature. The signed
// LogVote is rebuilt from the certificate's fields.
type CertifiedBy struct {
	_         struct{} `cbor:",toarray"`
	Key       Hash
	Signature []byte
}

// Among returns a copy of c that has only the votes by members of the given sets.
func (c *QuorumCertificate) Among(sets ...*MemberSet) *QuorumCertificate {
	out := *c
	out.Votes = slices.DeleteFunc(slices.Clone(c.Votes), func(v CertifiedBy) bool {
		return !slices.ContainsFunc(sets, func(s *MemberSet) bool {
			m, _ := s.ByBlockKey(v.Key)
			return m != nil
		})
	})
	return &out
}

// Position returns the position that c certifies.
func (c *QuorumCertificate) Position() Position {
	return Position{Log: c.Log, Height: c.Height, Header: c.Header}
}

// Certify builds a certificate from votes that differ only in their voter. It decodes the votes, but does not check
// that they match, verify their signatures or count them.
func Certify(votes []SignedLogVote) (*QuorumCertificate, error) {
	var c QuorumCertificate
	for i := range votes {
		v, err := votes[i].Decode()
		if err != nil {
			return nil, err
		}
		if i == 0 {
			c = QuorumCertificate{
				Version: 1,
				Channel: v.Channel,
				Log:     v.Log,
				Height:  v.Height,
				Header:  v.Header,
				Opening: v.Opening,
				Final:   v.Final,
			}
		}
		c.Votes = append(c.Votes, CertifiedBy{Key: v.Key, Signature: votes[i].Signature})
	}
	slices.SortFunc(c.Votes, func(a, b CertifiedBy) int { return slices.Compare(a.Key[:], b.Key[:]) })
	return &c, nil
}

// vote rebuilds the signed vote of one voter.
func (c *QuorumCertificate) vote(by CertifiedBy) SignedLogVote {
	return SignedLogVote{
		Signature: by.Signature,
		Statement: Encode(&LogVote{Version: 1, Channel: c.Channel, Log: c.Log, Height: c.Height, Header: c.Header,
			Key: by.Key, Opening: c.Opening, Final: c.Final}),
	}
}

// Check verifies that the votes are signed by distinct members and form a quorum. electors is the member set that makes
// the certified block final, and after is the set that is active after it.
//
// A certificate for a block needs a quorum of electors. A certificate for an opening needs a quorum of after, and also
// of electors unless the opening proves that its start is final.
func (c *QuorumCertificate) Check(channel Hash, electors, after *MemberSet) error {
	alone := []*MemberSet{electors}
	both := []*MemberSet{electors, after}
	switch {
	case c.Opening == nil || electors.Number == after.Number:
		return c.check(channel, alone, alone) // the set after a block does not vote on that block
	case c.Final:
		return c.check(channel, both, both[1:])
	}
	return c.check(channel, both, both)
}

func (c *QuorumCertificate) check(channel Hash, of, quorums []*MemberSet) error {
	if err := c.checkForm(); err != nil {
		return err
	}
	if c.Channel != channel {
		return reason.New(reason.BadVote, "the quorum certificate is for another channel")
	}
	votes := make([]signedStatement, len(c.Votes))
	for i, by := range c.Votes {
		votes[i] = signedStatement{by.Key, func(key ed25519.PublicKey) bool {
			s := c.vote(by)
			return s.VerifiedBy(key)
		}}
	}
	return quorumOf(votes, reason.BadVote, of, quorums)
}

func (c *QuorumCertificate) checkForm() error {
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

// signedStatement is a statement's signing key id, with a function that verifies the statement's signature.
type signedStatement struct {
	key      Hash
	verified func(ed25519.PublicKey) bool
}

// quorumOf checks that each statement is signed by a distinct block key from the sets in of, and that the signers form
// a quorum of each set in quorums. A member whose block key differs between the sets may sign with either key and
// counts in both, because it signs only once.
func quorumOf(signed []signedStatement, code reason.Code, of, quorums []*MemberSet) error {
	seen := map[Hash]bool{}
	members := map[uint64]bool{} // by member number
	for _, s := range signed {
		if seen[s.key] {
			return reason.New(code, "key %x signed twice", s.key[:8])
		}
		seen[s.key] = true
		var key ed25519.PublicKey
		for _, set := range of {
			if m, pub := set.ByBlockKey(s.key); m != nil {
				members[m.Number] = true
				key = pub
			}
		}
		if key == nil {
			return reason.New(code, "key %x is not a member's block key", s.key[:8])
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
			return reason.New(code, "%d members of set %d signed, but its quorum is %d", count, set.Number, set.Quorum)
		}
	}
	return nil
}

func signStatement(context string, v any, key crypto.Signer) (statement, signature []byte, err error) {
	statement = Encode(v)
	signature, err = key.Sign(rand.Reader, append([]byte(context), statement...), crypto.Hash(0))
	return statement, signature, err
}

func verifyStatement(context string, statement, signature []byte, key ed25519.PublicKey) bool {
	return len(key) == ed25519.PublicKeySize && ed25519.Verify(key, append([]byte(context), statement...), signature)
}

func decodeStatement(statement, signature []byte, limit int, v any) error {
	if len(signature) != ed25519.SignatureSize {
		return reason.New(reason.BadVote, "invalid signature size: %d bytes", len(signature))
	}
	return decodeMessage(statement, limit, v)
}

func decodeMessage(raw []byte, limit int, v any) error {
	if len(raw) > limit {
		return reason.New(reason.TooLarge, "the input has %d bytes, but the limit is %d", len(raw), limit)
	}
	if err := Decode(raw, v); err != nil {
		return reason.New(reason.Malformed, "%v", err)
	}
	return nil
}
