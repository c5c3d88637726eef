package governance

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/programs/bootstrap"
	"github.com/quorate-pki/quorate/reason"
)

// A MemberChange is one step from a member set to the next. Add and Remove together replace a member.
type MemberChange struct {
	Add, Remove, Rotate string // names of members
	Keys                string // directory of public keys, for Add or Rotate
	Quorum              uint64 // 0 means the smallest number above two thirds
}

// Write applies the change to the member set now, checks that the result may follow it, and writes the result to a file
// for quorate sign.
func (e MemberChange) Write(
	ctx context.Context, c *client.Client, now *ledger.MemberSet, path string,
) (*ledger.MemberSet, error) {
	next := now.Successor()
	if err := e.edit(ctx, c, next); err != nil {
		return nil, err
	}
	document := ledger.Encode(next)
	next, refusal := ledger.ParseMemberSetStrict(document)
	if refusal == nil {
		refusal = now.Step(ledger.Sum(ledger.Encode(now)), next, ledger.NewMemberHistory(now))
	}
	if refusal != nil {
		return nil, refusal
	}
	return next, WriteMemberFile(path, ledger.MemberSetLink{Document: document, Signatures: []ledger.MemberSignature{}})
}

func (e MemberChange) edit(ctx context.Context, c *client.Client, next *ledger.MemberSet) (err error) {
	switch old := cmp.Or(e.Remove, e.Rotate); {
	case (e.Add != "" || e.Rotate != "") != (e.Keys != ""):
		err = input.Usage(errors.New("--keys is required with --add or --rotate, and not allowed otherwise"))
	case e.Rotate != "" && (e.Add != "" || e.Remove != ""):
		err = input.Usage(errors.New("--rotate cannot be combined with --add or --remove; make one change at a time"))
	case old != "" && next.ByName(old) == nil:
		err = input.Usage(fmt.Errorf("%q is not a member; the members are %s", old, strings.Join(next.Names(), ", ")))
	case e.Add != "":
		err = e.add(ctx, c, next)
	case e.Rotate != "":
		err = e.rotate(next.ByName(e.Rotate))
	}
	next.Members = slices.DeleteFunc(next.Members, func(m ledger.Member) bool { return m.Name == e.Remove })
	next.Quorum = cmp.Or(e.Quorum, uint64(2*len(next.Members)/3+1))
	return err
}

// add appends a registered organisation to the members, with a number that has never been used.
func (e MemberChange) add(ctx context.Context, c *client.Client, next *ledger.MemberSet) error {
	id, err := organisationID(ctx, c, e.Add)
	if errors.Is(err, ledger.ErrNotFound) {
		return reason.New(reason.MemberUnregistered, "organisation %q", e.Add)
	}
	if err != nil {
		return fmt.Errorf("organisation %q: %w", e.Add, err)
	}
	last, err := c.Members().LastNumber(ctx)
	if err != nil {
		return err
	}
	m := ledger.Member{Number: last + 1, Name: e.Add, Org: id, Keys: map[uint64][]byte{}}
	for file, purpose := range bootstrap.PurposeNames() {
		if m.Keys[purpose], err = input.ReadPublic(filepath.Join(e.Keys, file+".pub")); err != nil {
			return err
		}
	}
	next.Members = append(next.Members, m)
	return nil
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
