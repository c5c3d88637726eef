package governance

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
	"github.com/quorate-pki/quorate/reason"
)

// A MemberChange gives a member new keys, or changes the quorum.
type MemberChange struct {
	Rotate string // name of the member, or empty
	Keys   string // directory of its new public keys
	Quorum uint64 // 0 means the smallest number above two thirds
}

// Write applies the change to the member set now, checks that the result may follow it, and writes the result to a file
// for quorate sign.
func (e MemberChange) Write(now *ledger.MemberSet, path string) (*ledger.MemberSet, error) {
	next := now.Successor()
	switch {
	case (e.Rotate != "") != (e.Keys != ""):
		return nil, input.Usage(errors.New("give both --rotate and --keys, or neither"))
	case e.Rotate != "" && next.ByName(e.Rotate) == nil:
		return nil, notAMember(now, e.Rotate)
	case e.Rotate != "":
		if err := e.rotate(next.ByName(e.Rotate)); err != nil {
			return nil, err
		}
	}
	change, err := changeTo(now, next, e.Quorum)
	if err != nil {
		return nil, err
	}
	return next, WriteMemberFile(path, ledger.MemberSetLink{Document: change.Document, Signatures: change.Signatures})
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
	change, err := changeTo(now, next, quorum)
	if err != nil {
		return nil, err
	}
	return ledger.EncodeBody(ledger.OpMemberSet, change), nil
}

func removeMember(set *ledger.MemberSet, name string) error {
	if set.ByName(name) == nil {
		return notAMember(set, name)
	}
	set.Members = slices.DeleteFunc(set.Members, func(m ledger.Member) bool { return m.Name == name })
	return nil
}

func notAMember(set *ledger.MemberSet, name string) error {
	return input.Usage(fmt.Errorf("%q is not a member; the members are %s", name, strings.Join(set.Names(), ", ")))
}

// SmallestQuorum returns the smallest number that is more than two thirds of the members.
func SmallestQuorum(members uint64) uint64 { return 2*members/3 + 1 }

// Resilience returns the lines that tell a person how many failures a member set survives. A warning starts with "! ".
func Resilience(members, quorum uint64) []string {
	lines := []string{fmt.Sprintf("afterwards  members: %d; quorum: %d; may be down or dishonest without a halt: %d; "+
		"must collude to forge a receipt: %d", members, quorum, members-quorum, quorum)}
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

// changeTo sets the quorum of next, checks that next may follow now, and returns the unsigned change.
func changeTo(now, next *ledger.MemberSet, quorum uint64) (*ledger.MemberSetChange, error) {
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

// rotate replaces those of a member's keys that are in the directory.
func (e MemberChange) rotate(m *ledger.Member) error {
	found := 0
	for file, purpose := range bootstrap.PurposeNames() {
		path := filepath.Join(e.Keys, file+".pub")
		if _, err := os.Stat(path); errors.Is(err, os.ErrNotExist) {
			continue
		}
		spki, err := input.ReadPublic(path)
		if err != nil {
			return err
		}
		m.Keys[purpose] = spki
		found++
	}
	if found == 0 {
		return input.Usage(fmt.Errorf("%s contains no public keys; expected at least one of log.pub, cosigning.pub, "+
			"block.pub, tls.pub, responder.pub, governance.pub, mldsa.pub", e.Keys))
	}
	return nil
}

// WriteMemberFile writes a member set that is not yet proposed, as a chain with one link.
func WriteMemberFile(path string, l ledger.MemberSetLink) error {
	return input.WriteNamed(path, (&ledger.MemberChain{Version: 1, Links: []ledger.MemberSetLink{l}}).Encode())
}

// IsMemberFile reports whether a file begins like one that [MemberChange.Write] wrote.
func IsMemberFile(data []byte) bool {
	const cborArray = 4 // a major type (RFC 8949 section 3.1)
	return len(data) > 0 && data[0]>>5 == cborArray
}

// ParseMemberFile parses a file that [MemberChange.Write] wrote.
func ParseMemberFile(data []byte) (*ledger.MemberSetLink, *ledger.MemberSet, error) {
	chain, err := ledger.ParseMemberChain(data)
	if err != nil || len(chain.Links) != 1 {
		return nil, nil, input.Usage(errors.New("this is not a file from quorate gov member change"))
	}
	m, refusal := ledger.ParseMemberSetStrict(chain.Links[0].Document)
	if refusal != nil {
		return nil, nil, refusal
	}
	return &chain.Links[0], m, nil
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
				return nil, reason.New(reason.MemberSetNotNext, "member set %d follows set %x, "+
					"but the current set is number %d; propose the change again",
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
