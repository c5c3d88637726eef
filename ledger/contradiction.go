package ledger

import (
	"bytes"
	"crypto/ed25519"
	"crypto/sha256"
	"fmt"
	"strconv"
	"strings"

	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
)

// ContradictionKind is the type of the two statements in a [Contradiction].
type ContradictionKind uint64

const (
	TwoHeaders     ContradictionKind = 1 // two headers by one block key for the same log, height and view
	TwoCheckpoints ContradictionKind = 2 // two inconsistent checkpoints of one log, cosigned by one key
	TwoVotes       ContradictionKind = 3 // two conflicting votes by one block key; see LogVote.Contradicts
)

func (k ContradictionKind) String() string {
	switch k {
	case TwoHeaders:
		return "two-headers"
	case TwoCheckpoints:
		return "two-checkpoints"
	case TwoVotes:
		return "two-votes"
	}
	return fmt.Sprintf("kind %d", uint64(k))
}

// A Contradiction is evidence that a member equivocated. It holds two statements, signed by the same key, that an
// honest member would never both sign. Anyone can verify it, and it cannot be forged against a member that follows the
// protocol.
//
// First and Second depend on the kind:
//
//   - TwoHeaders: two encoded SignedHeaders, in bytewise order.
//   - TwoCheckpoints: two signed notes, each with the member's cosignature as its only signature. The smaller tree
//     comes first, and trees of equal size are in bytewise order. If the sizes differ, Root and Consistency prove that
//     the larger tree had a different root at the smaller size.
//   - TwoVotes: two encoded SignedLogVotes, in bytewise order.
//
// A Contradiction cannot accuse a member that cosigned one wrong tree and nothing that conflicts with it. Such a member
// is faulty or was misled, but it did not equivocate.
type Contradiction struct {
	Version uint64            `cbor:"1,keyasint"` // 1
	Kind    ContradictionKind `cbor:"2,keyasint"`
	First   []byte            `cbor:"3,keyasint"`
	Second  []byte            `cbor:"4,keyasint"`
	Root    *Hash             `cbor:"5,keyasint,omitempty"` // root of the second tree at the size of the first
	// Proof from Root to the second checkpoint (RFC 6962 section 2.1.2).
	Consistency []Hash `cbor:"6,keyasint,omitempty"`
}

// MaxContradiction is the maximum size of an encoded Contradiction, in bytes.
const MaxContradiction = 8_192

// A Fact is the misbehaviour that a contradiction proves. Contradictions that prove the same Fact are duplicates.
type Fact struct {
	Kind    ContradictionKind `cbor:"1,keyasint"`
	Member  uint64            `cbor:"2,keyasint"` // number of the member that has or had the key
	Key     Hash              `cbor:"3,keyasint"` // id of the key that signed both statements
	Log     uint64            `cbor:"4,keyasint"`
	Height  uint64            `cbor:"5,keyasint,omitempty"` // for headers, and for votes on blocks
	View    uint64            `cbor:"6,keyasint,omitempty"` // for headers
	Size    uint64            `cbor:"7,keyasint,omitempty"` // for checkpoints: the size of the smaller tree
	Opening bool              `cbor:"8,keyasint,omitempty"` // for votes: they were cast on openings
}

// ID returns SHA-256("quorate/finding/1\n" || encoding of f).
func (f *Fact) ID() Hash {
	return sha256.Sum256(append([]byte("quorate/finding/1\n"), Encode(f)...))
}

// String describes the fact.
func (f *Fact) String() string {
	switch {
	case f.Kind == TwoHeaders:
		return fmt.Sprintf("it signed two headers for height %d of log %d in view %d", f.Height, f.Log, f.View)
	case f.Kind == TwoCheckpoints:
		return fmt.Sprintf("it cosigned two trees of log %d that differ within %d entries", f.Log, f.Size)
	case f.Opening:
		return fmt.Sprintf("it voted for two openings of log %d", f.Log)
	}
	return fmt.Sprintf("it voted for two headers at height %d of log %d", f.Height, f.Log)
}

// Contradict builds a contradiction from two encoded headers or votes. It does not check them.
func Contradict(kind ContradictionKind, a, b []byte) *Contradiction {
	if bytes.Compare(a, b) > 0 {
		a, b = b, a
	}
	return &Contradiction{Version: 1, Kind: kind, First: a, Second: b}
}

// Encode returns the contradiction's bytes.
func (c *Contradiction) Encode() []byte { return Encode(c) }

// ParseContradiction decodes a contradiction and checks that its statements conflict. It does not verify their
// signatures, which [Contradiction.Check] does.
func ParseContradiction(raw []byte) (*Contradiction, error) {
	if len(raw) > MaxContradiction {
		return nil, reason.New(reason.TooLarge, "evidence of %d bytes, at most %d", len(raw), MaxContradiction)
	}
	var c Contradiction
	if err := Decode(raw, &c); err != nil {
		return nil, reason.New(reason.BadEvidence, "%v", err)
	}
	switch {
	case c.Version != 1 || c.Kind < TwoHeaders || c.Kind > TwoVotes:
		return nil, reason.New(reason.BadEvidence, "unsupported version or kind of evidence: version %d, %v",
			c.Version, c.Kind)
	case c.Kind != TwoCheckpoints && (c.Root != nil || len(c.Consistency) > 0):
		return nil, reason.New(reason.BadEvidence, "only evidence about checkpoints may have a consistency proof")
	}
	if _, err := c.alleged(); err != nil {
		return nil, err
	}
	return &c, nil
}

// Check verifies that a member of one of the given sets signed both statements for this channel, and returns the proven
// fact. The sets may include past member sets.
func (c *Contradiction) Check(channel Hash, sets []*MemberSet) (*Fact, *reason.Error) {
	k, err := c.alleged()
	if err != nil {
		code, _ := reason.CodeOf(err)
		return nil, reason.New(code, "%v", err)
	}
	if k.channel != (Hash{}) && k.channel != channel {
		return nil, reason.New(reason.EvidenceOfNobody, "it belongs to another channel")
	}
	tried := map[Hash]bool{} // A key is in many sets.
	for _, set := range sets {
		for i := range set.Members {
			m := &set.Members[i]
			key := Sum(m.Keys[k.purpose])
			if !tried[key] && k.signed(set, m) {
				fact := k.fact
				fact.Member = m.Number
				fact.Key = key
				return &fact, nil
			}
			tried[key] = true
		}
	}
	return nil, reason.New(reason.EvidenceOfNobody, "")
}

// An allegedFact is the fact that two statements would prove if a member signed both.
type allegedFact struct {
	fact    Fact
	channel Hash   // zero for checkpoints, whose origin names the channel
	purpose uint64 // purpose of the signing key, such as KeyBlock
	signed  func(*MemberSet, *Member) bool
}

func (c *Contradiction) alleged() (*allegedFact, error) {
	switch c.Kind {
	case TwoHeaders:
		return c.headers()
	case TwoCheckpoints:
		return c.checkpoints()
	}
	return c.votes()
}

// inOrder checks that the two statements are in strictly ascending bytewise order.
func (c *Contradiction) inOrder() error {
	if bytes.Compare(c.First, c.Second) >= 0 {
		return reason.New(reason.BadEvidence, "the statements are not in order")
	}
	return nil
}

func notContradictory(format string, args ...any) error {
	return reason.New(reason.EvidenceProvesNothing, format, args...)
}

func (c *Contradiction) headers() (*allegedFact, error) {
	if err := c.inOrder(); err != nil {
		return nil, err
	}
	var signed [2]SignedHeader
	var h [2]*Header
	for i, raw := range [][]byte{c.First, c.Second} {
		err := Decode(raw, &signed[i])
		if err != nil {
			return nil, reason.New(reason.BadEvidence, "header %d: %v", i+1, err)
		}
		h[i], err = signed[i].Decode()
		if err != nil {
			return nil, reason.New(reason.BadEvidence, "header %d: %v", i+1, err)
		}
	}
	switch {
	case h[0].Proposer != h[1].Proposer || h[0].Channel != h[1].Channel:
		return nil, notContradictory("the headers have different proposers or channels")
	case h[0].Log != h[1].Log || h[0].Height != h[1].Height || h[0].View != h[1].View:
		return nil, notContradictory("the headers have different logs, heights or views")
	case signed[0].Hash() == signed[1].Hash():
		return nil, notContradictory("the two headers are identical")
	case h[0].Height == 0:
		return nil, notContradictory("genesis headers cannot be used as evidence")
	}
	return &allegedFact{
		fact:    Fact{Kind: TwoHeaders, Key: h[0].Proposer, Log: h[0].Log, Height: h[0].Height, View: h[0].View},
		channel: h[0].Channel,
		purpose: KeyBlock,
		signed: byBlockKey(h[0].Proposer, func(key ed25519.PublicKey) bool {
			return signed[0].VerifiedBy(key) && signed[1].VerifiedBy(key)
		}),
	}, nil
}

func (c *Contradiction) votes() (*allegedFact, error) {
	if err := c.inOrder(); err != nil {
		return nil, err
	}
	var signed [2]SignedLogVote
	var v [2]*LogVote
	for i, raw := range [][]byte{c.First, c.Second} {
		err := Decode(raw, &signed[i])
		if err != nil {
			return nil, reason.New(reason.BadEvidence, "vote %d: %v", i+1, err)
		}
		v[i], err = signed[i].Decode()
		if err != nil {
			return nil, reason.New(reason.BadEvidence, "vote %d: %v", i+1, err)
		}
	}
	switch {
	case !v[0].SameSlot(v[1]):
		return nil, notContradictory("the votes have different signers or are on different questions")
	case !v[0].Contradicts(v[1]):
		return nil, notContradictory("the votes do not conflict")
	}
	fact := Fact{Kind: TwoVotes, Key: v[0].Key, Log: v[0].Log, Height: v[0].Height}
	if v[0].Opening != nil {
		fact.Opening = true
		fact.Height = 0
	}
	return &allegedFact{
		fact:    fact,
		channel: v[0].Channel,
		purpose: KeyBlock,
		signed: byBlockKey(v[0].Key, func(key ed25519.PublicKey) bool {
			return signed[0].VerifiedBy(key) && signed[1].VerifiedBy(key)
		}),
	}, nil
}

func byBlockKey(id Hash, verified func(ed25519.PublicKey) bool) func(*MemberSet, *Member) bool {
	return func(_ *MemberSet, m *Member) bool {
		spki := m.Keys[KeyBlock]
		key, ok := Ed25519FromSPKI(spki)
		return ok && Sum(spki) == id && verified(key)
	}
}

func (c *Contradiction) checkpoints() (*allegedFact, error) {
	var cp [2]tlog.Checkpoint
	var sig [2]tlog.Signature
	for i, note := range [][]byte{c.First, c.Second} {
		checkpoint, sigs, err := tlog.ParseNote(note)
		if err != nil || len(sigs) != 1 {
			return nil, reason.New(reason.BadEvidence, "checkpoint %d: %d signatures (%v)", i+1, len(sigs), err)
		}
		cp[i] = checkpoint
		sig[i] = sigs[0]
	}
	if cp[0].Origin != cp[1].Origin || sig[0].Name != sig[1].Name || sig[0].ID != sig[1].ID {
		return nil, notContradictory("the checkpoints have different origins or signers")
	}
	if err := c.differ(cp[0], cp[1]); err != nil {
		return nil, err
	}
	log, err := strconv.ParseUint(cp[0].Origin[strings.LastIndex(cp[0].Origin, "/")+1:], 10, 64)
	if err != nil {
		return nil, reason.New(reason.BadEvidence, "the origin %q does not end in a log number", cp[0].Origin)
	}
	return &allegedFact{
		fact:    Fact{Kind: TwoCheckpoints, Log: log, Size: cp[0].Size},
		purpose: KeyCosigning,
		signed: func(set *MemberSet, m *Member) bool {
			public, ok := Ed25519FromSPKI(m.Keys[KeyCosigning])
			if !ok || cp[0].Origin != set.Origin(log) {
				return false
			}
			key := tlog.VKey{Name: set.CosignerName(m.Name), Type: tlog.TypeCosignature, Public: public}
			for i := range cp {
				if _, ok := tlog.VerifyCosignature(cp[i], key, sig[i]); !ok {
					return false
				}
			}
			return true
		},
	}, nil
}

// differ checks that checkpoints a and b cannot belong to the same tree.
func (c *Contradiction) differ(a, b tlog.Checkpoint) error {
	if a.Size == b.Size {
		switch {
		case c.Root != nil || len(c.Consistency) > 0:
			return reason.New(reason.BadEvidence, "checkpoints of equal size must not have a consistency proof")
		case a.Root == b.Root:
			return notContradictory("the checkpoints have the same root")
		}
		return c.inOrder()
	}
	switch {
	case a.Size > b.Size || a.Size == 0:
		return reason.New(reason.BadEvidence, "the smaller tree must come first and must not be empty")
	case c.Root == nil || len(c.Consistency) > 64:
		return reason.New(reason.BadEvidence,
			"checkpoints of different sizes need a root and a consistency proof of at most 64 hashes")
	case *c.Root == a.Root:
		return notContradictory("the larger tree extends the smaller one")
	}
	if err := tlog.VerifyConsistency(c.Consistency, a.Size, b.Size, *c.Root, b.Root); err != nil {
		return notContradictory("invalid consistency proof: %v", err)
	}
	return nil
}
