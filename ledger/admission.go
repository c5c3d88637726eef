package ledger

import (
	"cmp"
	"crypto"
	"crypto/ed25519"
	"errors"
	"fmt"
	"slices"
)

// This file defines how a member is added. The members' vote only admits the newcomer as a candidate. The member set
// changes when the candidate's node submits [Ready], so a node that does not run can never count towards a quorum.

// OpReady completes an admission. It is the only operation of a transaction that the candidate's block key signs.
const OpReady Op = 79

const (
	// AdmissionLifetime is how long a candidate has to become ready, from the end of its proposal's activation delay.
	AdmissionLifetime Millis = 14 * 24 * 60 * 60 * 1000
	// ConfirmationLifetime is how long a [Confirmation] counts.
	ConfirmationLifetime Millis = 60 * 1000
	// DefaultDelay is the minimum activation delay that a channel gets with its second member, unless it has one or
	// [MemberSetChange] states one.
	DefaultDelay Millis = 48 * 60 * 60 * 1000
)

// Domain separation prefixes of the signatures in an admission.
const (
	TermsContext        = "quorate/admission-terms/1\n"
	ConfirmationContext = "quorate/confirmation/1\n"
)

// Newcomer returns the member that next adds to m, or nil.
func (m *MemberSet) Newcomer(next *MemberSet) *Member {
	if added, _, _ := m.difference(next); len(added) > 0 {
		return added[0]
	}
	return nil
}

// TermsMessage returns the message that a newcomer signs for [MemberSetChange.Terms]. bodies are the operations of the
// proposal, in order. The change of the member set is skipped, so the caller may leave it out.
func (a *MemberSetChange) TermsMessage(bodies [][]byte) []byte {
	others := [][]byte{}
	for _, body := range bodies {
		if !Announces(body, OpMemberSet) {
			others = append(others, body)
		}
	}
	return append([]byte(TermsContext), Encode([]any{Encode(MemberSetChange{
		Document: a.Document, Signatures: []MemberSignature{}, Delay: a.Delay,
	}), others})...)
}

// SignTerms sets a.Terms with the newcomer's governance key. The caller must have set a.Document and a.Delay. bodies
// are as for [MemberSetChange.TermsMessage].
func (a *MemberSetChange) SignTerms(bodies [][]byte, by Signer) (err error) {
	if a.Terms, err = by.SignCOSE(a.TermsMessage(bodies)); err != nil {
		return fmt.Errorf("signing the terms of an admission: %w", err)
	}
	return nil
}

// An AdmissionID identifies one admission.
type AdmissionID struct {
	_        struct{} `cbor:",toarray"`
	Channel  Hash     // id of the channel
	Proposal uint64   // log index of the admitting proposal
	Set      Hash     // SHA-256 of the member set that includes the candidate
}

// A Confirmation is a member's statement that it has dialled a candidate, which proved its key and had caught up.
type Confirmation struct {
	_         struct{} `cbor:",toarray"`
	Member    uint64   // number of the confirming member
	Time      Millis   // by that member's clock
	Signature []byte   // by its block key, over ConfirmationContext and the encoding of [AdmissionID, Member, Time]
}

// Confirm signs a confirmation with a member's block key. It fails only if the key does.
func (id AdmissionID) Confirm(member uint64, now Millis, key crypto.Signer) (Confirmation, error) {
	_, sig, err := signStatement(ConfirmationContext, []any{id, member, now}, key)
	return Confirmation{Member: member, Time: now, Signature: sig}, err
}

// Check returns why c does not confirm an admission in a block with the time now, or nil. m is the current member set.
func (c *Confirmation) Check(id AdmissionID, m *MemberSet, now Millis) error {
	by := m.ByNumber(c.Member)
	switch {
	case by == nil:
		return fmt.Errorf("there is no member with the number %d", c.Member)
	case c.Time > now+MaxTimeAhead:
		return fmt.Errorf("the confirmation of %s is dated in the future", by.Name)
	case c.Time+ConfirmationLifetime <= now:
		return fmt.Errorf("the confirmation of %s has expired", by.Name)
	}
	key, _ := Ed25519FromSPKI(by.Keys[KeyBlock])
	if !verifyStatement(ConfirmationContext, Encode([]any{id, c.Member, c.Time}), c.Signature, key) {
		return fmt.Errorf("the confirmation of %s does not verify", by.Name)
	}
	return nil
}

// ConfirmedBy reports whether the confirming members and the candidate together are a quorum of m, the set that
// includes the candidate. The successor of a sole member is a quorum alone, but still needs that member's confirmation.
// The confirmations must be valid and from distinct members.
func (m *MemberSet) ConfirmedBy(confirmations []Confirmation) bool {
	count := uint64(1)
	for _, c := range confirmations {
		if m.ByNumber(c.Member) != nil {
			count++
		}
	}
	return len(confirmations) > 0 && count >= m.Quorum
}

// Ready makes a candidate a member from the next height on.
type Ready struct {
	Admission AdmissionID `cbor:"1,keyasint"`
	// Accepted is a log index. The newcomer has seen every proposal that was approved up to there, and accepts it.
	Accepted      uint64         `cbor:"2,keyasint"`
	Confirmations []Confirmation `cbor:"3,keyasint"` // by ascending member number
}

func (a *Ready) check() error {
	if len(a.Confirmations) > MaxMembers {
		return fmt.Errorf("%d confirmations exceed the limit of %d", len(a.Confirmations), MaxMembers)
	}
	for i, c := range a.Confirmations {
		if i > 0 && a.Confirmations[i-1].Member >= c.Member {
			return errors.New("the confirmations are not sorted by member, or not distinct")
		}
		if len(c.Signature) != ed25519.SignatureSize {
			return fmt.Errorf("a confirmation has a signature of %d bytes", len(c.Signature))
		}
	}
	return nil
}

// The confirmations are verified to authenticate the transaction, and again to validate the operation.
func (a *Ready) weight() uint64 { return twice * uint64(len(a.Confirmations)) }

// Body sorts the confirmations and returns the encoded operation.
func (a *Ready) Body() []byte {
	slices.SortFunc(a.Confirmations, func(x, y Confirmation) int { return cmp.Compare(x.Member, y.Member) })
	return EncodeBody(OpReady, a)
}
