package ledger

import (
	"bytes"
	"crypto"
	"errors"
	"fmt"
	"slices"
)

// OpChannel describes an additional channel of the consortium. In a proposal, it creates the channel. On its own,
// signed by one member, it restates an existing channel and is rejected unless it matches that channel exactly. The
// receipt of such a restatement therefore proves that the channel exists.
const OpChannel Op = 77

// Channel is the main channel's description of an additional channel. Members outside that channel learn nothing else
// about it.
type Channel struct {
	Name    string   `cbor:"1,keyasint"` // [a-z0-9-]{1,32}
	ID      Hash     `cbor:"2,keyasint"` // id of the channel's genesis transaction
	Genesis Hash     `cbor:"3,keyasint"` // SHA-256 of the encoded genesis block
	Members []string `cbor:"4,keyasint"` // names of organisations of the main channel, in the order of the member set
	// Consents are signatures over [Channel.ConsentMessage] with keys of the main channel, sorted by key id. A member
	// consents with enough admin keys.
	Consents []MemberSignature `cbor:"5,keyasint"`
}

func (c *Channel) weight() uint64 { return membersWeight(c.Consents) }

// MaxChannels is the maximum number of channels in a consortium, not counting the main channel.
const MaxChannels = 256

// FurtherChannel is the main channel's record of an additional channel.
type FurtherChannel struct {
	Channel
	LogIndex uint64 `cbor:"20,keyasint"`           // log index of the proposal
	Decision uint64 `cbor:"21,keyasint"`           // log index of the deciding vote
	Restated uint64 `cbor:"22,keyasint,omitempty"` // log index of the latest restatement, or 0
}

// ConsentContext is the domain separation prefix of [Channel.ConsentMessage].
const ConsentContext = "quorate/channel/1\n"

type consented struct {
	_       struct{} `cbor:",toarray"`
	Main    Hash
	Name    string
	ID      Hash
	Members []string
}

// ConsentMessage returns the message that each member signs to agree to join the channel. It covers the main channel's
// id and the new channel's name, id and members. The id in turn commits to the whole genesis transaction. The message
// cannot cover the genesis block, which is built only after all members have signed.
func (c *Channel) ConsentMessage(main Hash) []byte {
	return append([]byte(ConsentContext), Encode(consented{Main: main, Name: c.Name, ID: c.ID, Members: c.Members})...)
}

func (c *Channel) check() error {
	switch {
	case !ValidName(c.Name):
		return fmt.Errorf("invalid channel name %q", c.Name)
	case c.ID == Hash{} || c.Genesis == Hash{}:
		return errors.New("the channel id or the hash of its genesis block is missing")
	case len(c.Members) == 0 || len(c.Members) > MaxMembers:
		return fmt.Errorf("the channel has %d members, but needs 1 to %d", len(c.Members), MaxMembers)
	}
	for i, name := range c.Members {
		if !ValidName(name) || slices.Contains(c.Members[:i], name) {
			return fmt.Errorf("member name %q is invalid or repeated", name)
		}
	}
	for i := 1; i < len(c.Consents); i++ {
		if bytes.Compare(c.Consents[i-1].Key[:], c.Consents[i].Key[:]) >= 0 {
			return errors.New("the consents are not sorted and distinct")
		}
	}
	return nil
}

// Consent signs [Channel.ConsentMessage] with each key, and adds the signatures to c.
func (c *Channel) Consent(main Hash, keys ...Signer) error {
	for _, key := range keys {
		signature, err := key.SignCOSE(c.ConsentMessage(main))
		if err != nil {
			return fmt.Errorf("consenting to a channel: %w", err)
		}
		c.Consents = JoinSignatures(c.Consents, []MemberSignature{{Key: key.KeyID(), Signature: signature}})
	}
	return nil
}

// A ChannelDraft is a channel's unsigned genesis transaction. The members exchange it as a file and each signs it.
type ChannelDraft struct {
	Version uint64   `cbor:"1,keyasint"` // 1
	Main    Hash     `cbor:"2,keyasint"` // id of the main channel; zero in a draft of the main channel
	Payload []byte   `cbor:"3,keyasint"` // payload of the genesis transaction
	Bodies  [][]byte `cbor:"4,keyasint"`

	tx         Tx
	consortium *Consortium
	set        *MemberSet
}

// MaxDraft is the maximum size of an encoded ChannelDraft, in bytes.
const MaxDraft = MaxSubmission

// Draft returns the genesis transaction that f describes, without the members' signatures.
func (f GenesisConfig) Draft() (*ChannelDraft, error) {
	bodies, err := f.bodies()
	if err != nil {
		return nil, err
	}
	tx := f.tx()
	tx.Version = 1
	for _, m := range f.Members {
		tx.Signers = append(tx.Signers, Sum(m.Keys[KeyGovernance]))
	}
	slices.SortFunc(tx.Signers, func(a, b Hash) int { return bytes.Compare(a[:], b[:]) })
	for _, b := range bodies {
		tx.Bodies = append(tx.Bodies, Sum(b))
	}
	d := &ChannelDraft{Version: 1, Main: f.Main, Payload: Encode(&tx), Bodies: bodies}
	return ParseChannelDraft(Encode(d))
}

// ParseChannelDraft decodes a draft and checks that its parts are consistent. It does not check that the genesis
// transaction is valid, which package ledger/state does.
func ParseChannelDraft(raw []byte) (*ChannelDraft, error) {
	if len(raw) > MaxDraft {
		return nil, fmt.Errorf("the draft is too large: %d bytes", len(raw))
	}
	var d ChannelDraft
	if err := Decode(raw, &d); err != nil {
		return nil, err
	}
	if d.Version != 1 {
		return nil, fmt.Errorf("unsupported draft version %d", d.Version)
	}
	if err := Decode(d.Payload, &d.tx); err != nil {
		return nil, err
	}
	if len(d.Bodies) == 0 || len(d.Bodies) != len(d.tx.Bodies) {
		return nil, fmt.Errorf("the transaction has %d bodies but %d digests", len(d.Bodies), len(d.tx.Bodies))
	}
	for i, b := range d.Bodies {
		if Sum(b) != d.tx.Bodies[i] {
			return nil, fmt.Errorf("body %d does not match its digest in the transaction", i)
		}
	}
	_, args, err := ParseBody(d.Bodies[0])
	if err != nil {
		return nil, err
	}
	c, ok := args.(*Consortium)
	if !ok || c.Main == nil && d.Main != (Hash{}) || c.Main != nil && (*c.Main != d.Main || d.Main == Hash{}) {
		return nil, errors.New("the draft's first operation does not create a channel under the main channel that " +
			"the draft names")
	}
	d.consortium = c
	d.set, err = ParseMemberSet(c.MemberSet)
	return &d, err
}

// Encode returns the draft's bytes.
func (d *ChannelDraft) Encode() []byte { return Encode(d) }

// ID returns the id that the channel will have.
func (d *ChannelDraft) ID() Hash { return Sum(d.Payload) }

// Seed returns the seed from which the ids of the genesis records are derived. See [RecordID].
func (d *ChannelDraft) Seed() Hash { return GenesisSeed(d.tx.Nonce) }

// Members returns the channel's initial member set.
func (d *ChannelDraft) Members() *MemberSet { return d.set }

// Time returns the time of the genesis block, which is derived from the transaction's expiry.
func (d *ChannelDraft) Time() Millis { return d.tx.Expires - min(d.tx.Expires, MaxExpiryAhead) }

// Channel returns the channel's description for the main channel, with Genesis and Consents unset.
func (d *ChannelDraft) Channel() *Channel {
	return &Channel{Name: d.consortium.Channel, ID: d.ID(), Members: d.set.Names()}
}

// Consortium returns the first operation of the genesis transaction. The caller must not modify it.
func (d *ChannelDraft) Consortium() *Consortium { return d.consortium }

// A DraftSignature is a member's reply to a draft: its signature on the genesis transaction, and its consent.
type DraftSignature struct {
	Version   uint64            `cbor:"1,keyasint"` // 1
	ID        Hash              `cbor:"2,keyasint"` // see ChannelDraft.ID
	Protected []byte            `cbor:"3,keyasint"` // COSE protected header of the signature
	Signature []byte            `cbor:"4,keyasint"`
	Consents  []MemberSignature `cbor:"5,keyasint,omitempty"` // none in a draft of the main channel
}

// ParseDraftSignature decodes an encoded DraftSignature. It does not verify the signatures.
func ParseDraftSignature(raw []byte) (*DraftSignature, error) {
	if len(raw) > 2*MaxBody {
		return nil, fmt.Errorf("invalid signature size: %d bytes", len(raw))
	}
	var s DraftSignature
	if err := Decode(raw, &s); err != nil {
		return nil, err
	}
	if s.Version != 1 {
		return nil, fmt.Errorf("unsupported signature version %d", s.Version)
	}
	return &s, nil
}

// Sign signs the draft with a member's governance key. admins are the member's admin keys on the main channel, which
// sign its consent.
func (d *ChannelDraft) Sign(key Signer, admins ...Signer) (*DraftSignature, error) {
	if !slices.Contains(d.tx.Signers, key.KeyID()) {
		return nil, errors.New("the key is not the governance key of a member of the channel")
	}
	s := &DraftSignature{Version: 1, ID: d.ID(), Protected: Encode(coseHeader{Alg: key.Alg(), KID: key.KeyID()})}
	var err error
	if s.Signature, err = key.SignCOSE(toBeSigned(s.Protected, d.Payload, ForLedger)); err != nil {
		return nil, fmt.Errorf("signing a genesis: %w", err)
	}
	if d.Main == (Hash{}) {
		return s, nil
	}
	c := d.Channel()
	err = c.Consent(d.Main, admins...)
	s.Consents = c.Consents
	return s, err
}

// Complete builds the genesis block from the signatures of all members, and signs it with block, which is one member's
// block key. It also returns the Channel to propose on the main channel, or nil if the draft is for the main channel.
//
// Complete does not verify the signatures. They are verified when the block and the proposal are validated.
func (d *ChannelDraft) Complete(sigs []*DraftSignature, block crypto.Signer) ([]byte, *Channel, error) {
	by, c := map[Hash]*DraftSignature{}, d.Channel()
	for _, s := range sigs {
		var h coseHeader
		if err := Decode(s.Protected, &h); err != nil {
			return nil, nil, err
		}
		if s.ID != d.ID() || !slices.Contains(d.tx.Signers, h.KID) {
			return nil, nil, fmt.Errorf("the signature by key %x does not belong to this draft", h.KID)
		}
		by[h.KID], c.Consents = s, JoinSignatures(c.Consents, s.Consents)
	}
	for _, m := range d.set.Members {
		if by[Sum(m.Keys[KeyGovernance])] == nil {
			return nil, nil, fmt.Errorf("member %q has not signed", m.Name)
		}
	}
	env := envelope{Protected: []byte{}, Payload: d.Payload}
	for _, id := range d.tx.Signers {
		s := by[id]
		env.Signatures = append(env.Signatures, coseSignature{Protected: s.Protected, Signature: s.Signature})
	}
	raw := append(slices.Clone(coseTag), Encode(env)...)
	genesis, err := genesisBlock(&Submission{Envelope: raw, Bodies: d.Bodies}, d.Time(), block)
	if err != nil || d.Main == (Hash{}) {
		return genesis, nil, err
	}
	c.Genesis = Sum(genesis)
	return genesis, c, c.check()
}

// A ChannelProof lets a relying party that trusts the main channel also trust an additional channel. It contains the
// main channel's statement of the channel id, and the parts of the genesis transaction that link this id to the
// channel's members.
type ChannelProof struct {
	Version        uint64 `cbor:"1,keyasint"` // 1
	Statement      []byte `cbor:"2,keyasint"` // receipt of a main channel entry that restates the channel
	Payload        []byte `cbor:"3,keyasint"` // payload of the channel's genesis transaction
	FirstOperation []byte `cbor:"4,keyasint"` // body of the first genesis operation, which has the member set
}

// MaxChannelProof is the maximum size of an encoded ChannelProof, in bytes.
const MaxChannelProof = 256 << 10

// Encode returns the proof's bytes.
func (p *ChannelProof) Encode() []byte {
	p.Version = 1
	return Encode(p)
}

// ParseChannelProof decodes a proof without verifying it. Use verify.Channel to verify it.
func ParseChannelProof(raw []byte) (*ChannelProof, error) {
	if len(raw) > MaxChannelProof {
		return nil, fmt.Errorf("the channel proof is too large: %d bytes", len(raw))
	}
	var p ChannelProof
	if err := Decode(raw, &p); err != nil {
		return nil, err
	}
	if p.Version != 1 {
		return nil, fmt.Errorf("unsupported proof version %d", p.Version)
	}
	return &p, nil
}

// Genesis checks that Payload and FirstOperation belong to the same genesis transaction. It returns the channel id and
// the transaction's first operation.
func (p *ChannelProof) Genesis() (Hash, *Consortium, error) {
	var tx Tx
	if err := Decode(p.Payload, &tx); err != nil {
		return Hash{}, nil, err
	}
	if tx.Version != 1 || tx.Channel != (Hash{}) || tx.Mode != AllOrNothing || len(tx.Bodies) == 0 ||
		tx.Bodies[0] != Sum(p.FirstOperation) {
		return Hash{}, nil, errors.New("the operation is not the first one of this genesis transaction")
	}
	_, args, err := ParseBody(p.FirstOperation)
	if err != nil {
		return Hash{}, nil, err
	}
	c, ok := args.(*Consortium)
	if !ok {
		return Hash{}, nil, errors.New("the first genesis operation does not create a channel")
	}
	return Sum(p.Payload), c, nil
}
