package ledger

import (
	"bytes"
	"crypto/ed25519"
	"crypto/sha256"
	"fmt"
	"strconv"
	"strings"

	"github.com/quorate-pki/quorate/internal/reason"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// Operations that hold members to account.
const (
	OpFinding  Op = 79 // by whoever signs transactions, and by members' block keys
	OpStanding Op = 80 // only within a proposal, or of a finding
)

// ContradictionKind is what sort of statements contradict each other.
type ContradictionKind uint64

const (
	TwoHeaders     ContradictionKind = 1 // by one block key, of one log, height and view
	TwoCheckpoints ContradictionKind = 2 // cosigned by one key, of one log, which no one tree has both
	TwoVotes       ContradictionKind = 3 // by one block key, in one place where a member votes once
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

// Contradiction is evidence: two statements by one key of a member that no honest member makes both of. It proves
// itself, whoever shows it: a member that keeps to the protocol cannot be accused by it.
//
//   - TwoHeaders: the statements are the encodings of two SignedHeaders, in the order of their bytes.
//   - TwoCheckpoints: two notes with one signature line each, the member's cosignature; the smaller tree first, or in the order of their bytes. Of two
//     sizes, Root and Consistency show which root the larger tree has at the smaller size: another than was cosigned.
//   - TwoVotes: the encodings of two SignedLogVotes, in the order of their bytes.
//
// What it cannot show: that a member cosigned one tree that is not the log, and nothing larger that is. That is a
// member which went wrong, or was misled, and said one thing only.
type Contradiction struct {
	Version     uint64            `cbor:"1,keyasint"` // 1
	Kind        ContradictionKind `cbor:"2,keyasint"`
	First       []byte            `cbor:"3,keyasint"`
	Second      []byte            `cbor:"4,keyasint"`
	Root        *Hash             `cbor:"5,keyasint,omitempty"` // of the second checkpoint's tree at the first one's size
	Consistency []Hash            `cbor:"6,keyasint,omitempty"` // RFC 6962 section 2.1.2, from that root to the second checkpoint's
}

// MaxContradiction is the most bytes of a Contradiction's encoding.
const MaxContradiction = 8_192

// MaxFindings is how many findings about one member the log takes. A member, or who has its key, could make
// contradictions for ever.
const MaxFindings = 64

// FindingExpiry is how long members may vote on the suspension that a finding proposes, in ms.
const FindingExpiry Millis = 7 * 24 * 60 * 60 * 1000

// Finding records a contradiction.
type Finding struct {
	Evidence []byte `cbor:"1,keyasint"` // encoding of the Contradiction
}

// StandingAction is what a member's standing becomes.
type StandingAction uint64

const (
	SuspendMember StandingAction = 1
	RestoreMember StandingAction = 2
)

func (a StandingAction) String() string {
	switch a {
	case SuspendMember:
		return "suspend"
	case RestoreMember:
		return "restore"
	}
	return fmt.Sprintf("action %d", uint64(a))
}

// StandingChange suspends a member or restores it, by vote. Who is suspended leads no block and decides nothing; it
// stays in the set, and its cosignatures count.
type StandingChange struct {
	Member uint64         `cbor:"1,keyasint"` // by number
	Action StandingAction `cbor:"2,keyasint"`
}

// Fact is what a contradiction proves. Another contradiction that proves the same says nothing new.
type Fact struct {
	Kind    ContradictionKind `cbor:"1,keyasint"`
	Member  uint64            `cbor:"2,keyasint"` // whose key it is or was
	Key     Hash              `cbor:"3,keyasint"` // key id of the key that signed both
	Log     uint64            `cbor:"4,keyasint"`
	Height  uint64            `cbor:"5,keyasint,omitempty"` // of headers and votes for blocks
	View    uint64            `cbor:"6,keyasint,omitempty"` // of headers
	Size    uint64            `cbor:"7,keyasint,omitempty"` // of the smaller tree
	Opening bool              `cbor:"8,keyasint,omitempty"` // of votes: for openings of the log
}

// ID is SHA-256("quorate/finding/1\n" || the fact's encoding).
func (f *Fact) ID() Hash {
	return sha256.Sum256(append([]byte("quorate/finding/1\n"), Encode(f)...))
}

// String says it in words.
func (f *Fact) String() string {
	switch {
	case f.Kind == TwoHeaders:
		return fmt.Sprintf("it signed two headers for height %d of log %d in view %d", f.Height, f.Log, f.View)
	case f.Kind == TwoCheckpoints:
		return fmt.Sprintf("it cosigned two trees of log %d that differ within %d leaves", f.Log, f.Size)
	case f.Opening:
		return fmt.Sprintf("it voted for two openings of log %d", f.Log)
	}
	return fmt.Sprintf("it voted for two headers at height %d of log %d", f.Height, f.Log)
}

// Suspension is the proposal that a finding opens, in its own leaf: of the fact, the digest of the finding's operation
// body and the block's time, so that the leaf alone says what it proposes.
func (f *Fact) Suspension(digest Hash, time Millis) *Propose {
	return &Propose{Title: fmt.Sprintf("Suspend member %d: %v", f.Member, f), Expires: time + FindingExpiry, Nonce: [16]byte(digest[:16]),
		Bodies: [][]byte{EncodeBody(OpStanding, StandingChange{Member: f.Member, Action: SuspendMember})}}
}

// FindingRecord is a finding; its key is the id of its fact.
type FindingRecord struct {
	Fact
	Leaf     uint64 `cbor:"20,keyasint"`
	Time     Millis `cbor:"21,keyasint"`           // block time
	Proposal bool   `cbor:"22,keyasint,omitempty"` // its leaf is a proposal to suspend the member, too
}

// MemberStanding is how a member stands; its key is the u64 number of the member. Of a member of which nothing was ever
// found or decided there is none.
type MemberStanding struct {
	Findings  uint64 `cbor:"1,keyasint"`
	Suspended bool   `cbor:"2,keyasint,omitempty"`
	Proposal  uint64 `cbor:"3,keyasint,omitempty"` // leaf of the proposal that decided it last
	Height    uint64 `cbor:"4,keyasint,omitempty"` // at which it took effect
}

// Contradict makes the contradiction of two headers or votes by their encodings. It checks nothing.
func Contradict(kind ContradictionKind, a, b []byte) *Contradiction {
	if bytes.Compare(a, b) > 0 {
		a, b = b, a
	}
	return &Contradiction{Version: 1, Kind: kind, First: a, Second: b}
}

// Encode returns the contradiction's bytes.
func (c *Contradiction) Encode() []byte { return Encode(c) }

// ParseContradiction decodes a contradiction. It checks neither what is stated nor any signature: Check does.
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
		return nil, reason.New(reason.BadEvidence, "version %d, %v", c.Version, c.Kind)
	case c.Kind != TwoCheckpoints && (c.Root != nil || len(c.Consistency) > 0):
		return nil, reason.New(reason.BadEvidence, "a proof of consistency goes with checkpoints")
	}
	if _, err := c.claim(); err != nil {
		return nil, err
	}
	return &c, nil
}

// Claim is what a contradiction says that it proves. The member is not in it, nor is the key of checkpoints, and no
// signature was checked.
func (c *Contradiction) Claim() (*Fact, error) {
	k, err := c.claim()
	if err != nil {
		return nil, err
	}
	return &k.fact, nil
}

// Check demands that a contradiction proves something about one of the members of these sets of a channel, which may
// all be past, and says what.
func (c *Contradiction) Check(channel Hash, sets []*MemberSet) (*Fact, *reason.Error) {
	k, err := c.claim()
	if err != nil {
		code, _ := reason.CodeOf(err)
		return nil, reason.New(code, "%v", err)
	}
	if k.channel != (Hash{}) && k.channel != channel {
		return nil, reason.New(reason.EvidenceOfNobody, "of another channel")
	}
	for _, set := range sets {
		for i := range set.Members {
			m := &set.Members[i]
			if k.signed(set, m) {
				fact := k.fact
				fact.Member, fact.Key = m.Number, Sum(m.Keys[k.purpose])
				return &fact, nil
			}
		}
	}
	return nil, reason.New(reason.EvidenceOfNobody, "")
}

// claim is what two statements would prove, if a member signed both.
type claim struct {
	fact    Fact
	channel Hash   // zero: the origin says it
	purpose uint64 // of the key
	signed  func(*MemberSet, *Member) bool
}

func (c *Contradiction) claim() (*claim, error) {
	switch c.Kind {
	case TwoHeaders:
		return c.headers()
	case TwoCheckpoints:
		return c.checkpoints()
	}
	return c.votes()
}

// inOrder holds two statements to the one order that they have.
func (c *Contradiction) inOrder() error {
	if bytes.Compare(c.First, c.Second) >= 0 {
		return reason.New(reason.BadEvidence, "the statements are not in order")
	}
	return nil
}

func nothing(format string, args ...any) error {
	return reason.New(reason.EvidenceProvesNothing, format, args...)
}

func (c *Contradiction) headers() (*claim, error) {
	if err := c.inOrder(); err != nil {
		return nil, err
	}
	var signed [2]SignedHeader
	var h [2]*Header
	for i, raw := range [][]byte{c.First, c.Second} {
		err := Decode(raw, &signed[i])
		if err == nil {
			h[i], err = signed[i].Decode()
		}
		if err != nil {
			return nil, reason.New(reason.BadEvidence, "header %d: %v", i+1, err)
		}
	}
	switch {
	case h[0].Proposer != h[1].Proposer || h[0].Channel != h[1].Channel:
		return nil, nothing("headers by two keys, or of two channels")
	case h[0].Log != h[1].Log || h[0].Height != h[1].Height || h[0].View != h[1].View:
		return nil, nothing("headers of two logs, heights or views")
	case signed[0].Hash() == signed[1].Hash():
		return nil, nothing("one header twice")
	case h[0].Height == 0:
		return nil, nothing("a channel is founded by all its members")
	}
	return &claim{fact: Fact{Kind: TwoHeaders, Key: h[0].Proposer, Log: h[0].Log, Height: h[0].Height, View: h[0].View}, channel: h[0].Channel, purpose: KeyBlock,
		signed: byBlockKey(h[0].Proposer, func(key ed25519.PublicKey) bool { return signed[0].VerifiedBy(key) && signed[1].VerifiedBy(key) })}, nil
}

func (c *Contradiction) votes() (*claim, error) {
	if err := c.inOrder(); err != nil {
		return nil, err
	}
	var signed [2]SignedLogVote
	var v [2]*LogVote
	for i, raw := range [][]byte{c.First, c.Second} {
		err := Decode(raw, &signed[i])
		if err == nil {
			v[i], err = signed[i].Decode()
		}
		if err != nil {
			return nil, reason.New(reason.BadEvidence, "vote %d: %v", i+1, err)
		}
	}
	switch {
	case !v[0].SameSlot(v[1]):
		return nil, nothing("votes by two keys, or in two places")
	case !v[0].Contradicts(v[1]):
		return nil, nothing("votes for the same")
	}
	fact := Fact{Kind: TwoVotes, Key: v[0].Key, Log: v[0].Log, Height: v[0].Height}
	if v[0].Opening != nil {
		fact.Opening, fact.Height = true, 0
	}
	return &claim{fact: fact, channel: v[0].Channel, purpose: KeyBlock,
		signed: byBlockKey(v[0].Key, func(key ed25519.PublicKey) bool { return signed[0].VerifiedBy(key) && signed[1].VerifiedBy(key) })}, nil
}

func byBlockKey(id Hash, verified func(ed25519.PublicKey) bool) func(*MemberSet, *Member) bool {
	return func(_ *MemberSet, m *Member) bool {
		spki := m.Keys[KeyBlock]
		key, ok := Ed25519FromSPKI(spki)
		return ok && Sum(spki) == id && verified(key)
	}
}

func (c *Contradiction) checkpoints() (*claim, error) {
	var cp [2]tlog.Checkpoint
	var sig [2]tlog.Signature
	for i, note := range [][]byte{c.First, c.Second} {
		checkpoint, sigs, err := tlog.ParseNote(note)
		if err != nil || len(sigs) != 1 {
			return nil, reason.New(reason.BadEvidence, "checkpoint %d: %d signatures (%v)", i+1, len(sigs), err)
		}
		cp[i], sig[i] = checkpoint, sigs[0]
	}
	if cp[0].Origin != cp[1].Origin || sig[0].Name != sig[1].Name || sig[0].ID != sig[1].ID {
		return nil, nothing("checkpoints of two logs, or by two keys")
	}
	if err := c.differ(cp[0], cp[1]); err != nil {
		return nil, err
	}
	log, err := strconv.ParseUint(cp[0].Origin[strings.LastIndex(cp[0].Origin, "/")+1:], 10, 64)
	if err != nil {
		return nil, reason.New(reason.BadEvidence, "checkpoints of %q, which is no log of a channel", cp[0].Origin)
	}
	return &claim{fact: Fact{Kind: TwoCheckpoints, Log: log, Size: cp[0].Size}, purpose: KeyCosigning, signed: func(set *MemberSet, m *Member) bool {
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
	}}, nil
}

// differ demands that no one tree has both checkpoints.
func (c *Contradiction) differ(a, b tlog.Checkpoint) error {
	if a.Size == b.Size {
		switch {
		case c.Root != nil || len(c.Consistency) > 0:
			return reason.New(reason.BadEvidence, "a proof of consistency goes with two sizes")
		case a.Root == b.Root:
			return nothing("one tree")
		}
		return c.inOrder()
	}
	switch {
	case a.Size > b.Size || a.Size == 0:
		return reason.New(reason.BadEvidence, "the smaller tree comes first, and an empty one contradicts none")
	case c.Root == nil || len(c.Consistency) > 64:
		return reason.New(reason.BadEvidence, "of two sizes, a proof of at most 64 hashes shows the larger tree's root at the smaller")
	case *c.Root == a.Root:
		return nothing("the larger tree goes on from the smaller")
	}
	if err := tlog.VerifyConsistency(c.Consistency, a.Size, b.Size, *c.Root, b.Root); err != nil {
		return nothing("the proof of consistency: %v", err)
	}
	return nil
}

func (a *Finding) check() error {
	if len(a.Evidence) == 0 || len(a.Evidence) > MaxContradiction {
		return fmt.Errorf("evidence of %d bytes", len(a.Evidence))
	}
	return nil
}

func (a *StandingChange) check() error {
	if a.Member == 0 || a.Action < SuspendMember || a.Action > RestoreMember {
		return fmt.Errorf("member %d, %v", a.Member, a.Action)
	}
	return nil
}
