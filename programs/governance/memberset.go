package governance

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/reason"
)

// Rotation returns the change that gives a member of the set now the node keys in keys, by purpose. governance, whose
// SubjectPublicKeyInfo is spki, signs it and is the member's governance key afterwards.
func Rotation(
	now *ledger.MemberSet, name string, keys map[uint64][]byte, governance ledger.Signer, spki []byte,
) (*ledger.MemberSetChange, error) {
	next := now.Successor()
	maps.Copy(next.ByName(name).Keys, keys)
	next.ByName(name).Keys[ledger.KeyGovernance] = spki
	change, err := ChangeTo(now, next, now.Quorum)
	if err != nil {
		return nil, err
	}
	consent, err := ledger.SignMemberSet(change.Document, governance)
	if err != nil {
		return nil, err
	}
	change.Signatures = append(change.Signatures, consent)
	return change, nil
}

// ApproveInAdvance adds the signature of the governance key that a rotation replaces. See
// [ledger.MemberSet.ApprovedInAdvance].
func ApproveInAdvance(change *ledger.MemberSetChange, replaced ledger.Signer) error {
	approval, err := ledger.SignMemberSet(change.Document, replaced)
	if err != nil {
		return err
	}
	change.Signatures = ledger.JoinSignatures(change.Signatures, []ledger.MemberSignature{approval})
	return nil
}

// ApprovedInAdvance returns the member of the set now that has approved a proposal's operations in advance, or nil.
func ApprovedInAdvance(now *ledger.MemberSet, operations []wire.Operation) *ledger.Member {
	var bodies [][]byte
	for _, o := range operations {
		bodies = append(bodies, o.Body)
	}
	return now.ApprovedInAdvance(bodies)
}

// Removal returns the operation that removes a member from the set now. A quorum of 0 means the smallest number above
// two thirds.
func Removal(now *ledger.MemberSet, name string, quorum uint64) ([]byte, error) {
	next := now.Successor()
	if err := removeMember(next, name); err != nil {
		return nil, err
	}
	if len(next.Members) == 0 {
		return nil, input.Usage(fmt.Errorf("%s is the only member; another must join before it can leave", name))
	}
	change, err := ChangeTo(now, next, quorum)
	if err != nil {
		return nil, err
	}
	return ledger.EncodeBody(ledger.OpMemberSet, change), nil
}

func removeMember(set *ledger.MemberSet, name string) error {
	if set.ByName(name) == nil {
		return input.Usage(fmt.Errorf("%q is not a member; the members are %s", name, strings.Join(set.Names(), ", ")))
	}
	set.Members = slices.DeleteFunc(set.Members, func(m ledger.Member) bool { return m.Name == name })
	return nil
}

// SmallestQuorum returns the smallest number that is more than two thirds of the members.
func SmallestQuorum(members uint64) uint64 { return 2*members/3 + 1 }

// Resilience returns the lines that tell a person how many failures a member set survives. A warning starts with "! ".
func Resilience(members, quorum uint64) []string {
	lines := []string{fmt.Sprintf("afterwards  members: %d; quorum: %d; may be down or dishonest without a halt: %d; must collude to forge a receipt: %d", members, quorum, members-quorum, quorum)}
	if Fragile(members, quorum) {
		lines = append(lines,
			fmt.Sprintf("! any one of the %d members can then stop all writes, including its own removal", members),
			"! if one is gone for good with its keys, no vote or recovery plan helps, and revocations stop")
	}
	return lines
}

// Fragile reports whether any one of several members can stop all writes.
func Fragile(members, quorum uint64) bool { return members > 1 && quorum == members }

// HandOutPolicy is the advice after every change of the member set. A verifier with an older trust policy can still be
// deceived by a quorum of the older set.
const HandOutPolicy = "Run quorate policy update --out FILE, and hand out the new trust policy to all verifiers."

// ChangeTo sets the quorum of next, checks that next may follow now, and returns the unsigned change. A quorum of 0
// means the smallest number above two thirds.
func ChangeTo(now, next *ledger.MemberSet, quorum uint64) (*ledger.MemberSetChange, error) {
	next.Quorum = cmp.Or(quorum, SmallestQuorum(uint64(len(next.Members))))
	document := ledger.Encode(next)
	_, refusal := ledger.ParseMemberSetStrict(document)
	if refusal == nil {
		refusal = now.Step(ledger.Sum(ledger.Encode(now)), next, ledger.NewMemberHistory(now))
	}
	if refusal != nil {
		return nil, refusal
	}
	return &ledger.MemberSetChange{Document: document, Signatures: []ledger.MemberSignature{}}, nil
}

// WriteMemberFile writes a signed change of the member set to a file, from which another member can propose it.
func WriteMemberFile(path string, c *ledger.MemberSetChange) error {
	link := ledger.MemberSetLink{Document: c.Document, Signatures: c.Signatures}
	return input.WriteNamed(path, (&ledger.MemberChain{Version: 1, Links: []ledger.MemberSetLink{link}}).Encode())
}

// isMemberFile reports whether a file begins like one that [WriteMemberFile] wrote.
func isMemberFile(data []byte) bool {
	const cborArray = 4 // a major type (RFC 8949 section 3.1)
	return len(data) > 0 && data[0]>>5 == cborArray
}

// parseMemberFile returns the operation in a file that [WriteMemberFile] wrote.
func parseMemberFile(data []byte) ([]byte, error) {
	chain, err := ledger.ParseMemberChain(data)
	if err != nil || len(chain.Links) != 1 {
		return nil, input.Usage(errors.New("this is not a file from quorate gov member rotate"))
	}
	change := ledger.MemberSetChange{Document: chain.Links[0].Document, Signatures: chain.Links[0].Signatures}
	return ledger.EncodeBody(ledger.OpMemberSet, change), nil
}

// NextMembers returns the change of the member set among operations, and that set. Both are nil if there is none.
func NextMembers(operations []wire.Operation) (*ledger.MemberSetChange, *ledger.MemberSet) {
	for _, o := range operations {
		if change := wire.ArgsOf[ledger.MemberSetChange](o); change != nil {
			if next, err := ledger.ParseMemberSet(change.Document); err == nil {
				return change, next
			}
		}
	}
	return nil, nil
}

// SignMembers signs the member set in a proposal, if there is one. Clients use these signatures to follow member
// changes without the log. A set that does not directly follow the current one is therefore never signed: with a quorum
// of signatures, it would lead those clients to a member set that never took effect.
func SignMembers(
	p *wire.ProposalPage, key ledger.Signer, current func() (*ledger.MemberSet, error),
) (out []ledger.MemberSignature, err error) {
	for _, o := range p.Proposal.Proposal.Operations {
		_, args, err := ledger.ParseBody(o.Body)
		if err != nil {
			return nil, err
		}
		if c, ok := args.(*ledger.MemberSetChange); ok {
			now, err := current()
			if err != nil {
				return nil, err
			}
			next, refusal := ledger.ParseMemberSetStrict(c.Document)
			if refusal != nil {
				return nil, refusal
			}
			if next.Number != now.Number+1 || next.Previous != ledger.Sum(ledger.Encode(now)) {
				return nil, reason.New(reason.MemberSetNotNext, "member set %d follows set %x, but the current set is number %d; propose the change again, for an applicant after it has run quorate join again",
					next.Number, next.Previous[:8], now.Number)
			}
			s, err := ledger.SignMemberSet(c.Document, key)
			if err != nil {
				return nil, err
			}
			out = append(out, s)
		}
	}
	return out, nil
}
