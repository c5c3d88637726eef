package ledger

import (
	"bytes"
	"fmt"
	"maps"
	"slices"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/reason"
)

// This file defines how one member set succeeds another. Document n+1 contains the hash of document n. It is signed by
// the governance keys of a quorum of set n, a quorum of set n+1, and any member that is new or has new keys. A verifier
// that has document n can therefore check document n+1 without seeing the vote.

// OpMemberSet changes the member set. It is valid only in a proposal.
const OpMemberSet Op = 74

// MemberSetContext is the domain separation prefix of [MemberSetMessage].
const MemberSetContext = "quorate/member-set/1\n"

// MemberSetMessage returns the message that governance keys sign to approve a member-set document.
func MemberSetMessage(document []byte) []byte { return append([]byte(MemberSetContext), document...) }

// A MemberSignature is a governance key's signature over [MemberSetMessage]. The key's type determines the algorithm.
type MemberSignature struct {
	_         struct{} `cbor:",toarray"`
	Key       Hash     // id of the governance key
	Signature []byte   // 64 to 1,024 bytes, in the same form as a transaction's
}

// MemberSetChange activates a new member set. Each approving vote carries the voter's signature on the document. A set
// that adds a member only admits it as a candidate, and becomes active with [Ready].
type MemberSetChange struct {
	Document []byte `cbor:"1,keyasint"`
	// Signatures are by governance keys in the document or in its predecessor, sorted by key id and distinct. They must
	// include the signature of a member that is new or has new keys. See also [MemberSet.ApprovedInAdvance].
	Signatures []MemberSignature `cbor:"2,keyasint"`
	// Delay is the channel's minimum activation delay from its second member on. Only the change that adds that member
	// may have it. If it is nil, the channel keeps its delay, or gets DefaultDelay if it has none.
	Delay *Millis `cbor:"3,keyasint,omitempty"`
	// Terms is the newcomer's signature on the whole proposal; see [MemberSetChange.SignTerms]. Without it, the
	// newcomer has agreed only to the document, and must accept the proposal's approval in [Ready] like any other.
	Terms []byte `cbor:"4,keyasint,omitempty"`
}

func (a *MemberSetChange) weight() uint64 {
	if len(a.Terms) > 0 {
		return membersWeight(a.Signatures) + profile.SPKIWeight(a.Terms)
	}
	return membersWeight(a.Signatures)
}

// A MemberSetLink is a member-set document with the signatures that authorise it as the successor of the previous one.
// The first link of a chain needs no signatures, because the verifier already trusts it.
type MemberSetLink struct {
	_          struct{} `cbor:",toarray"`
	Document   []byte
	Signatures []MemberSignature // sorted by key id and distinct; at most 2*MaxMembers
}

// A MemberChain is a list of member-set links, oldest first.
type MemberChain struct {
	_       struct{} `cbor:",toarray"`
	Version uint64   // 1
	Links   []MemberSetLink
	// Epoch is the receipt of an epoch that names the last document. A verifier needs it to follow more than one link,
	// because signatures do not prove that a document ever took effect. It is empty in messages between members.
	Epoch []byte
}

// MaxMemberChain is the maximum size of an encoded chain, in bytes. MaxMemberLinks is the maximum number of its links.
const (
	MaxMemberChain = 8 << 20
	MaxMemberLinks = 1024
)

// Encode returns the chain's bytes.
func (c *MemberChain) Encode() []byte { return Encode(c) }

// ParseMemberChain decodes a chain without verifying it. Use [Walk] to verify the links.
func ParseMemberChain(raw []byte) (*MemberChain, error) {
	if len(raw) > MaxMemberChain {
		return nil, fmt.Errorf("a chain of %d bytes, at most %d", len(raw), MaxMemberChain)
	}
	var c MemberChain
	if err := Decode(raw, &c); err != nil {
		return nil, err
	}
	if c.Version != 1 || len(c.Links) == 0 || len(c.Links) > MaxMemberLinks {
		return nil, fmt.Errorf("invalid chain: version %d with %d member sets", c.Version, len(c.Links))
	}
	return &c, nil
}

// A Verifier reports whether signature is a valid signature of message by the key spki. The key's type determines the
// algorithm. profile.VerifySPKI is a Verifier.
type Verifier func(spki, message, signature []byte) bool

// Walk verifies a chain of member sets, starting at the trusted document whose hash is known. It ignores earlier links.
// It returns the trusted set and all its successors, oldest first, or an error for the first invalid link.
func Walk(known Hash, links []MemberSetLink, verify Verifier) ([]*MemberSet, *reason.Error) {
	i := slices.IndexFunc(links, func(l MemberSetLink) bool { return Sum(l.Document) == known })
	if i < 0 {
		return nil, reason.New(reason.MemberSetUnknown, "none of the %d member sets has the hash %x", len(links), known)
	}
	set, refusal := ParseMemberSetStrict(links[i].Document)
	if refusal != nil {
		return nil, refusal
	}
	out := []*MemberSet{set}
	past := NewMemberHistory(set)
	for _, l := range links[i+1:] {
		next, refusal := ParseMemberSetStrict(l.Document)
		if refusal != nil {
			return nil, refusal
		}
		if refusal := set.Step(known, next, past); refusal != nil {
			return nil, refusal
		}
		if refusal := set.SignedNext(next, l, verify); refusal != nil {
			return nil, refusal
		}
		past.Add(next)
		out = append(out, next)
		set = next
		known = Sum(l.Document)
	}
	return out, nil
}

// ParseMemberSetStrict is like [ParseMemberSet], but its error always has a reason code.
func ParseMemberSetStrict(document []byte) (*MemberSet, *reason.Error) {
	m, err := ParseMemberSet(document)
	switch code, ok := reason.CodeOf(err); {
	case err == nil:
		return m, nil
	case ok:
		return nil, reason.New(code, "%v", err)
	}
	return nil, reason.New(reason.BadMemberSet, "%v", err)
}

// Step checks that next is a valid successor of m, whose document has the given hash. At most one member may be added,
// removed, replaced or given new keys. No number, name or key from an earlier set may be reused. past must contain m
// and all earlier sets that are known. Step does not check signatures.
func (m *MemberSet) Step(hash Hash, next *MemberSet, past *MemberHistory) *reason.Error {
	if next.Consortium != m.Consortium || next.Channel != m.Channel {
		return reason.New(reason.MemberSetNotNext, "the member set is for %s/%s, not %s/%s",
			next.Consortium, next.Channel, m.Consortium, m.Channel)
	}
	if next.Number != m.Number+1 || next.Previous != hash {
		return reason.New(reason.MemberSetNotNext, "member set %d follows hash %x, but the current set is number %d with hash %x", next.Number, next.Previous, m.Number, hash)
	}
	added, gone, changed := m.difference(next)
	switch {
	case len(added) > 1 || len(gone) > 1 || len(changed) > 1 || len(changed) == 1 && len(added)+len(gone) > 0:
		return reason.New(reason.MemberSetStep, "%d members are added, %d are removed and %d have new keys",
			len(added), len(gone), len(changed))
	case len(added)+len(gone)+len(changed) == 0 && next.Quorum == m.Quorum:
		return reason.New(reason.MemberSetStep, "nothing changes")
	}
	return past.CheckNoReuse(m, next)
}

// Successor returns a deep copy of m with Number and Previous set for its successor. The caller then edits the copy.
func (m *MemberSet) Successor() *MemberSet {
	next := *m
	next.Number = m.Number + 1
	next.Previous = Sum(Encode(m))
	next.Members = slices.Clone(m.Members)
	for i := range next.Members {
		next.Members[i].Keys = maps.Clone(next.Members[i].Keys)
	}
	return &next
}

// difference returns the members that next adds, removes or changes.
func (m *MemberSet) difference(next *MemberSet) (added, gone, changed []*Member) {
	for i := range next.Members {
		x := &next.Members[i]
		old := m.ByNumber(x.Number)
		switch {
		case old == nil:
			added = append(added, x)
		case !old.same(x):
			changed = append(changed, x)
		}
	}
	for i := range m.Members {
		if next.ByNumber(m.Members[i].Number) == nil {
			gone = append(gone, &m.Members[i])
		}
	}
	return added, gone, changed
}

func (x *Member) same(y *Member) bool {
	if x.Name != y.Name || x.Org != y.Org {
		return false
	}
	for p := KeyLog; p <= LastKey; p++ {
		if !bytes.Equal(x.Keys[p], y.Keys[p]) {
			return false
		}
	}
	return true
}

// A MemberHistory records the numbers, names and keys in past member sets, so that they cannot be reused.
type MemberHistory struct {
	last  uint64 // highest member number so far
	names map[string]uint64
	keys  map[Hash]keyOwner
}

// keyOwner records the member that a key belongs to and the key's purpose.
type keyOwner struct{ member, purpose uint64 }

// NewMemberHistory returns a history that contains the given sets.
func NewMemberHistory(sets ...*MemberSet) *MemberHistory {
	h := &MemberHistory{names: map[string]uint64{}, keys: map[Hash]keyOwner{}}
	for _, m := range sets {
		h.Add(m)
	}
	return h
}

// Add adds a member set to the history.
func (h *MemberHistory) Add(m *MemberSet) {
	for _, x := range m.Members {
		h.last = max(h.last, x.Number)
		h.names[x.Name] = x.Number
		for p, spki := range x.Keys {
			h.keys[Sum(spki)] = keyOwner{x.Number, p}
		}
	}
}

// Has reports whether the key with this id ever belonged to a member.
func (h *MemberHistory) Has(key Hash) bool {
	_, ok := h.keys[key]
	return ok
}

// CheckNoReuse checks that next, the successor of m, reuses no number, name or key of another member. A member also
// must not reuse a key that it has replaced.
func (h *MemberHistory) CheckNoReuse(m, next *MemberSet) *reason.Error {
	for _, x := range next.Members {
		old := m.ByNumber(x.Number)
		if old == nil && x.Number <= h.last {
			return reason.New(reason.MemberReused, "a new member has number %d, but numbers up to %d are already used",
				x.Number, h.last)
		}
		if old != nil && (old.Name != x.Name || old.Org != x.Org) {
			return reason.New(reason.MemberReused, "number %d is %q, not %q", x.Number, old.Name, x.Name)
		}
		if n, taken := h.names[x.Name]; taken && n != x.Number {
			return reason.New(reason.MemberReused, "the name %q belonged to member %d", x.Name, n)
		}
		for p := KeyLog; p <= LastKey; p++ {
			spki := x.Keys[p]
			if at, taken := h.keys[Sum(spki)]; taken && (old == nil || !bytes.Equal(old.Keys[p], spki)) {
				return reason.New(reason.MemberKeyReused, "key %d of %q was key %d of member %d",
					p, x.Name, at.purpose, at.member)
			}
		}
	}
	return nil
}

// SignedNext checks the signatures in l, the link for next. Each must be a valid signature by a governance key of m or
// next. The signers must include a quorum of m, a quorum of next, and any member that is new or has new keys. verify
// may be nil if the caller has already verified each signature.
func (m *MemberSet) SignedNext(next *MemberSet, l MemberSetLink, verify Verifier) *reason.Error {
	signed, refusal := m.Signers(next, l, verify)
	if refusal != nil {
		return refusal
	}
	if n := m.countSigners(signed); n < m.Quorum {
		return reason.New(reason.MemberSetSignatures, "%d members of set %d signed, but %d are required",
			n, m.Number, m.Quorum)
	}
	if n := next.countSigners(signed); n < next.Quorum {
		return reason.New(reason.MemberSetSignatures, "%d members of set %d signed, but %d are required",
			n, next.Number, next.Quorum)
	}
	return m.Consented(next, signed)
}

// Consented checks that each member that is new or has new keys in next has signed with its governance key from next.
// signed is a result of [MemberSet.Signers].
func (m *MemberSet) Consented(next *MemberSet, signed map[Hash]bool) *reason.Error {
	added, _, changed := m.difference(next)
	for _, x := range append(added, changed...) {
		if !signed[Sum(x.Keys[KeyGovernance])] {
			return reason.New(reason.MemberConsent, "%q has not signed document %d", x.Name, next.Number)
		}
	}
	return nil
}

// ApprovedInAdvance returns the member that has approved a proposal before it was made, or nil. bodies are the
// proposal's operations, and m is the current set. Such a member has no vote, and all the others decide.
//
// A member approves in advance by signing the next set with the governance key that this set replaces. That counts only
// if the proposal has no other operation, and if the quorum is all of several members. The thief of that key could
// otherwise keep it for ever, by rejecting the proposal or by using up the key's allowance. ApprovedInAdvance does not
// verify the signature, because the ledger accepts no proposal with an invalid one.
func (m *MemberSet) ApprovedInAdvance(bodies [][]byte) *Member {
	if len(bodies) != 1 || len(m.Members) == 1 || m.Quorum < uint64(len(m.Members)) {
		return nil
	}
	_, args, err := ParseBody(bodies[0])
	if err != nil {
		return nil
	}
	change, ok := args.(*MemberSetChange)
	if !ok {
		return nil
	}
	next, err := ParseMemberSet(change.Document)
	if err != nil || next.Number != m.Number+1 {
		return nil
	}
	for i := range m.Members {
		member := &m.Members[i]
		key := Sum(member.Keys[KeyGovernance])
		replaced := next.ByNumber(member.Number) != nil && next.GovernanceKey(key) == nil
		signed := slices.ContainsFunc(change.Signatures, func(s MemberSignature) bool { return s.Key == key })
		if replaced && signed {
			return member
		}
	}
	return nil
}

// Signers checks the signatures in l and returns the ids of the governance keys that made them. If verify is nil, it
// checks only the order of the signatures and that their keys belong to m or next.
func (m *MemberSet) Signers(next *MemberSet, l MemberSetLink, verify Verifier) (map[Hash]bool, *reason.Error) {
	if len(l.Signatures) > 2*MaxMembers {
		return nil, reason.New(reason.MemberSetSignatures, "too many signatures: %d", len(l.Signatures))
	}
	message := MemberSetMessage(l.Document)
	signed := map[Hash]bool{}
	for i, s := range l.Signatures {
		if i > 0 && bytes.Compare(l.Signatures[i-1].Key[:], s.Key[:]) >= 0 {
			return nil, reason.New(reason.MemberSetSignatures, "the signatures are not sorted and distinct")
		}
		spki := m.GovernanceKey(s.Key)
		if spki == nil {
			spki = next.GovernanceKey(s.Key)
		}
		switch {
		case spki == nil:
			return nil, reason.New(reason.MemberSetSignatures, "key %x is not a governance key of set %d or %d",
				s.Key[:8], m.Number, next.Number)
		case verify != nil && !verify(spki, message, s.Signature):
			return nil, reason.New(reason.MemberSetSignatures, "the signature of key %x on document %d does not verify",
				s.Key[:8], next.Number)
		}
		signed[s.Key] = true
	}
	return signed, nil
}

// GovernanceKey returns the SPKI of the governance key with the given id, or nil.
func (m *MemberSet) GovernanceKey(id Hash) []byte {
	for _, x := range m.Members {
		if spki := x.Keys[KeyGovernance]; Sum(spki) == id {
			return spki
		}
	}
	return nil
}

// countSigners returns the number of members whose governance key id is in keys.
func (m *MemberSet) countSigners(keys map[Hash]bool) (n uint64) {
	for _, x := range m.Members {
		if keys[Sum(x.Keys[KeyGovernance])] {
			n++
		}
	}
	return n
}

// JoinSignatures merges lists of signatures and sorts them by key id, as a link requires. It keeps only the first
// signature of each key.
func JoinSignatures(lists ...[]MemberSignature) []MemberSignature {
	out := []MemberSignature{}
	for _, list := range lists {
		for _, s := range list {
			i, have := slices.BinarySearchFunc(out, s, func(a, b MemberSignature) int {
				return bytes.Compare(a.Key[:], b.Key[:])
			})
			if !have {
				out = slices.Insert(out, i, s)
			}
		}
	}
	return out
}

// SignMemberSet signs a member-set document with a governance key.
func SignMemberSet(document []byte, by Signer) (MemberSignature, error) {
	sig, err := by.SignCOSE(MemberSetMessage(document))
	if err != nil {
		return MemberSignature{}, fmt.Errorf("signing a member set: %w", err)
	}
	return MemberSignature{Key: by.KeyID(), Signature: sig}, nil
}
