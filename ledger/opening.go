package ledger

import (
	"crypto"
	"crypto/ed25519"
	"slices"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
)

// An Opening starts a channel's next log after a quorum has sealed the previous one. It names the position from which
// the new log continues. The Merkle tree and its indexes carry over unchanged.
type Opening struct {
	Version uint64       `cbor:"1,keyasint"` // 1
	Channel Hash         `cbor:"2,keyasint"`
	Log     uint64       `cbor:"3,keyasint"` // the log that it opens
	Start   Position     `cbor:"4,keyasint"` // the highest position among the seals
	Seals   []SignedSeal `cbor:"5,keyasint"` // seals of the previous log, at most one per member
	// Certificate proves that a quorum voted for Start. Either it or Final is set, but neither is needed if Start is
	// genesis.
	Certificate *QuorumCertificate `cbor:"6,keyasint,omitempty"`
	Final       *Finality          `cbor:"7,keyasint,omitempty"` // proves that Start is final
	Key         Hash               `cbor:"8,keyasint"`           // key id of the proposer's block key
	Reset       *ClockReset        `cbor:"9,keyasint,omitempty"` // lets the first block be dated before Start
}

// A ClockReset takes a channel's time back after a quorum has run with clocks that were ahead. Governance keys sign it
// for one block, so nodes cannot date blocks back by themselves.
type ClockReset struct {
	_         struct{} `cbor:",toarray"`
	From      Millis   // the time of the opening's start block
	To        Millis   // the first block of the new log must be later than this, instead of From
	Signature []byte   // a sole member's, over Message; with several members, the encoded submission of their Plan
}

// Message returns what the governance key signs to reset the clock after the block with a header hash.
func (r *ClockReset) Message(channel, header Hash) []byte {
	return append([]byte("quorate/clock-reset/1\n"), Encode([]any{channel, header, r.From, r.To})...)
}

// approvedBy reports whether a quorum of the set's governance keys has approved the reset after the block with a header
// hash. It ignores a plan's expiry and log, because the log that the plan names may fail to open.
func (r *ClockReset) approvedBy(set *MemberSet, channel, header Hash) bool {
	if len(set.Members) == 1 {
		return profile.VerifySPKI(set.Members[0].Keys[KeyGovernance], r.Message(channel, header), r.Signature)
	}
	tx, err := ParseSubmission(r.Signature, ForLedger)
	if err != nil || tx.Tx.Channel != channel || len(tx.Bodies) != 1 {
		return false
	}
	plan := ParsePlan(tx.Bodies[0])
	if plan == nil || plan.ResetTo == 0 || plan.ResetTo != r.To || plan.Time != r.From || plan.Start.Header != header {
		return false
	}
	var approvals uint64
	for _, m := range set.Members {
		spki := m.Keys[KeyGovernance]
		i := slices.Index(tx.Tx.Signers, Sum(spki))
		if i < 0 {
			continue
		}
		key, err := profile.ParseCertifiedKey(spki)
		if err != nil {
			return false
		}
		if sig := tx.Signatures[i]; key.VerifyCOSE(sig.Alg, sig.ToBeSigned, sig.Bytes) {
			approvals++
		}
	}
	return approvals >= set.Quorum
}

// Finality holds a quorum's cosignatures on a checkpoint. The verifier supplies the checkpoint's size and root.
type Finality struct {
	Log       uint64        `cbor:"1,keyasint"` // the log number in the checkpoint's origin
	Cosigners []Cosignature `cbor:"2,keyasint"`
}

// A Cosignature is a tlog.Signature without the key name, which the member set provides.
type Cosignature struct {
	_     struct{} `cbor:",toarray"`
	ID    uint64   // key id, C2SP signed-note
	Bytes []byte   // time and signature
}

// A SignedOpening is an encoded [Opening] and an Ed25519 signature over OpeningContext followed by that encoding.
type SignedOpening struct {
	_         struct{} `cbor:",toarray"`
	Statement []byte
	Signature []byte
}

// OpeningContext is the domain separation prefix for signatures on openings.
const OpeningContext = "quorate/opening/1\n"

// Limits of openings, in bytes.
const (
	MaxOpening        = 32_768 // a SignedOpening, encoded
	MaxOpeningMessage = 49_152 // an OpeningMessage
)

// Sign signs the opening with a block key, which must be an Ed25519 key. It fails only if the key does.
func (v *Opening) Sign(key crypto.Signer) (SignedOpening, error) {
	s, sig, err := signStatement(OpeningContext, v, key)
	return SignedOpening{Statement: s, Signature: sig}, err
}

// SignOpening is like [Opening.Sign], for a key in memory, which cannot fail.
func SignOpening(v *Opening, key ed25519.PrivateKey) SignedOpening {
	signed, _ := v.Sign(key)
	return signed
}

// Hash returns the SHA-256 of the encoded opening, without the signature. Votes refer to the opening by this hash.
func (s *SignedOpening) Hash() Hash { return Sum(s.Statement) }

// Encode returns the signed opening as it appears in a block and in its log entry.
func (s *SignedOpening) Encode() []byte { return Encode(s) }

// ParseOpening decodes a signed opening and checks its form. It does not verify signatures.
func ParseOpening(raw []byte) (*SignedOpening, *Opening, error) {
	var s SignedOpening
	if err := decodeMessage(raw, MaxOpening, &s); err != nil {
		return nil, nil, err
	}
	o, err := s.Decode()
	return &s, o, err
}

// Decode decodes the opening and checks its form. It does not verify signatures.
func (s *SignedOpening) Decode() (*Opening, error) {
	var o Opening
	if err := decodeStatement(s.Statement, s.Signature, MaxOpening, &o); err != nil {
		return nil, err
	}
	switch {
	case o.Version != 1 || o.Log == 0 || o.Start.Log >= o.Log:
		return nil, reason.New(reason.BadOpening, "invalid opening: version %d, for log %d with a start in log %d",
			o.Version, o.Log, o.Start.Log)
	case len(o.Seals) == 0 || len(o.Seals) > 2*MaxMembers:
		return nil, reason.New(reason.BadOpening, "invalid number of seals: %d", len(o.Seals))
	case o.Certificate != nil && o.Final != nil, o.Certificate == nil && o.Final == nil && !o.Start.genesis():
		return nil, reason.New(reason.BadOpening,
			"the start needs exactly one of a quorum certificate and a proof of finality")
	case o.Final != nil &&
		(o.Final.Log != o.Start.Log || len(o.Final.Cosigners) == 0 || len(o.Final.Cosigners) > 2*MaxMembers):
		return nil, reason.New(reason.BadOpening, "invalid proof of finality: %d cosignatures in log %d",
			len(o.Final.Cosigners), o.Final.Log)
	}
	if c := o.Certificate; c != nil {
		if err := c.checkForm(); err != nil {
			return nil, err
		}
		if c.Position() != o.Start {
			return nil, reason.New(reason.BadOpening, "the quorum certificate is not for the start position")
		}
	}
	return &o, nil
}

// VerifiedBy reports whether key signed the opening.
func (s *SignedOpening) VerifiedBy(key ed25519.PublicKey) bool {
	return verifyStatement(OpeningContext, s.Statement, s.Signature, key)
}

// Proposer returns the id of the block key of the member that must propose the opening of a log. The members take
// turns.
func (m *MemberSet) Proposer(log uint64) Hash {
	return Sum(m.Members[log%uint64(len(m.Members))].Keys[KeyBlock])
}

// Check verifies the opening o, which is the decoded form of s. It checks the proposer's signature, the seals, and the
// proof that the start was certified or final.
//
// header, height and tree describe the caller's own copy of the start block. electors is the member set that makes that
// block final, and after is the set that is active after it.
func (s *SignedOpening) Check(
	o *Opening, channel, header Hash, height uint64, tree tlog.Checkpoint, electors, after *MemberSet,
) error {
	key := after.Proposer(o.Log)
	_, pub := after.ByBlockKey(key)
	switch {
	case o.Channel != channel:
		return reason.New(reason.BadOpening, "it belongs to another channel")
	case o.Start.Header != header || o.Start.Height != height:
		return reason.New(reason.BadOpening, "the opening starts at height %d from a different block than expected",
			o.Start.Height)
	case o.Key != key:
		return reason.New(reason.BadOpening, "it is another member's turn to open log %d", o.Log)
	case !s.VerifiedBy(pub):
		return reason.New(reason.BadOpening, "its signature does not verify")
	case o.Reset != nil && !o.Reset.approvedBy(after, channel, header):
		return reason.New(reason.BadOpening, "it resets the clock without the governance keys of a quorum")
	}
	sets := []*MemberSet{electors, after}
	if electors.Number == after.Number {
		sets = sets[:1]
	}
	if o.Final != nil {
		if err := o.Final.check(tree, electors, after); err != nil {
			return err
		}
		return o.seals(after, sets)
	}
	if o.Certificate != nil {
		if err := o.Certificate.Check(channel, electors, after); err != nil {
			return err
		}
	}
	if o.ShowsFinal() {
		return o.seals(after, sets)
	}
	return o.seals(nil, sets)
}

// ShowsFinal reports whether the opening proves that its start is final. The proof is either cosignatures, or the
// quorum certificate of an earlier opening that had the same start and proved it final.
func (o *Opening) ShowsFinal() bool {
	return o.Final != nil || o.Certificate != nil && o.Certificate.Opening != nil && o.Certificate.Final
}

// seals checks that a quorum sealed the previous log, and that the start is the highest position among the seals. If
// alone is not nil, a quorum of that set is enough. Otherwise each of sets must reach its quorum.
func (o *Opening) seals(alone *MemberSet, sets []*MemberSet) error {
	signed := make([]signedStatement, len(o.Seals))
	at := false
	for i := range o.Seals {
		s, err := o.Seals[i].Decode()
		if err != nil {
			return err
		}
		if s.Channel != o.Channel || s.Log != o.Log-1 {
			return reason.New(reason.BadOpening,
				"a seal of log %d does not belong to the opening of log %d on this channel", s.Log, o.Log)
		}
		switch above := s.Position.Compare(o.Start); {
		case above > 0 || above == 0 && s.Position != o.Start:
			return reason.New(reason.BadOpening,
				"a seal at height %d of log %d is above the start or conflicts with it",
				s.Position.Height, s.Position.Log)
		case above == 0:
			at = true
		}
		signed[i] = signedStatement{s.Key, o.Seals[i].VerifiedBy}
	}
	if !at {
		return reason.New(reason.BadOpening, "no seal is at its start")
	}
	quorums := sets
	if alone != nil {
		quorums = []*MemberSet{alone}
	}
	return quorumOf(signed, reason.BadSeal, sets, quorums)
}

// check verifies that a quorum of either electors or after cosigned tree.
func (f *Finality) check(tree tlog.Checkpoint, electors, after *MemberSet) error {
	for _, set := range []*MemberSet{electors, after} {
		p := set.Policy(f.Log)
		tree.Origin = p.Origin
		n := 0
		for _, w := range p.Witnesses {
			for _, c := range f.Cosigners {
				_, ok := tlog.VerifyCosignature(tree, w.Key, tlog.Signature{
					Name:  w.Key.Name,
					ID:    uint32(c.ID),
					Bytes: c.Bytes,
				})
				if ok && c.ID>>32 == 0 {
					n++
					break
				}
			}
		}
		if n >= p.Quorum {
			return nil
		}
	}
	return reason.New(reason.BadOpening, "no quorum cosigned its start in log %d", f.Log)
}

// An OpeningMessage is an opening as members send it to each other. It has no certificate while it is only proposed.
type OpeningMessage struct {
	Opening     SignedOpening      `cbor:"1,keyasint"`
	Certificate *QuorumCertificate `cbor:"2,keyasint,omitempty"` // the quorum's votes for the opening

	Decoded *Opening `cbor:"-"`
}

// ParseOpeningMessage decodes a message and checks its form. If the message has a certificate, that must be for the
// same opening. ParseOpeningMessage does not verify signatures.
func ParseOpeningMessage(raw []byte) (*OpeningMessage, error) {
	var m OpeningMessage
	if err := decodeMessage(raw, MaxOpeningMessage, &m); err != nil {
		return nil, err
	}
	var err error
	if m.Decoded, err = m.Opening.Decode(); err != nil {
		return nil, err
	}
	if c := m.Certificate; c != nil {
		if err := c.checkForm(); err != nil {
			return nil, err
		}
		if c.Opening == nil || *c.Opening != m.Opening.Hash() || c.Position() != m.Decoded.Opened() ||
			c.Final != m.Decoded.ShowsFinal() {
			return nil, reason.New(reason.BadOpening, "the quorum certificate is for another opening")
		}
	}
	return &m, nil
}

// Opened returns the position that the opening's certificate certifies: the start block, in the new log.
func (o *Opening) Opened() Position {
	return Position{Log: o.Log, Height: o.Start.Height, Header: o.Start.Header}
}

// Encode returns the message's bytes.
func (m *OpeningMessage) Encode() []byte { return Encode(m) }
