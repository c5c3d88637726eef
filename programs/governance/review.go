package governance

import (
	"bytes"
	"context"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/describe"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/wire"
)

// Pending reports whether a proposal can still take effect.
func Pending(s wire.ProposalStatus) bool {
	return s.State == ledger.ProposalOpen.String() || s.State == ledger.ProposalWaiting.String()
}

// Superseded is the state that listings give to a pending proposal whose member set can no longer follow the current
// one. The ledger keeps such a proposal until it expires or is withdrawn.
const Superseded = "superseded"

// MarkSuperseded gives a proposal the state [Superseded] if that applies. The member set must have been read first,
// or it could be the proposal's own.
func MarkSuperseded(p *wire.ProposalPage, now *ledger.MemberSet) {
	_, next := NextMembers(p.Proposal.Proposal.Operations)
	if Pending(p.Status) && next != nil && next.Number <= now.Number {
		p.Status.State = Superseded
	}
}

// Proposals verifies and yields the proposals that a node lists below the log index before, newest first. If before is
// 0, it starts with the newest. Unless all is set, it skips those that the ledger has ended. It applies
// [MarkSuperseded]. An error ends it.
func Proposals(ctx context.Context, c *client.Client, before uint64, all bool) iter.Seq2[*wire.ProposalPage, error] {
	return func(yield func(*wire.ProposalPage, error) bool) {
		// The member set is verified.
		members, _, err := c.Members().Latest(client.WithAnnounced(ctx))
		if err != nil {
			yield(nil, err)
			return
		}
		next := before
		for {
			page, err := c.Governance().Proposals(ctx, next)
			if err != nil {
				yield(nil, err)
				return
			}
			for _, listed := range page.Proposals {
				next = listed.LogIndex
				if !all && !Pending(listed.Status) {
					continue
				}
				verified, err := c.Governance().Proposal(ctx, next)
				if err != nil {
					yield(nil, err)
					return
				}
				MarkSuperseded(verified, members)
				if !yield(verified, nil) {
					return
				}
			}
			if !page.More || len(page.Proposals) == 0 {
				return
			}
		}
	}
}

// EachProposal calls visit for each of the [Proposals].
func EachProposal(ctx context.Context, c *client.Client, all bool, visit func(*wire.ProposalPage)) error {
	for p, err := range Proposals(ctx, c, 0, all) {
		if err != nil {
			return err
		}
		visit(p)
	}
	return nil
}

// A MemberSet is a member set in the output of a command.
type MemberSet struct {
	Number      uint64    `json:"member_set"`
	Fingerprint string    `json:"fingerprint"` // of the set's trust policy, in hex
	Quorum      uint64    `json:"quorum"`
	Members     []Member  `json:"members"`
	AsOf        time.Time `json:"as_of,omitzero"` // zero for a set that is not yet in effect

	Candidate *Candidate `json:"candidate,omitempty"` // only for the current set

	// Unverified says that no trust policy proves the set. ReportedBy is then the URL of the node that it is from.
	Unverified bool   `json:"unverified,omitempty"`
	ReportedBy string `json:"reported_by,omitempty"`
}

// A Member is a member of a [MemberSet].
type Member struct {
	Number uint64         `json:"number"`
	Name   string         `json:"name"`
	Keys   []describe.Key `json:"keys"`
}

// DescribeMemberSet describes a member set with all its keys.
func DescribeMemberSet(set *ledger.MemberSet) *MemberSet {
	shown := &MemberSet{Number: set.Number, Fingerprint: fmt.Sprintf("%x", set.Fingerprint()), Quorum: set.Quorum}
	for _, m := range set.Members {
		shown.Members = append(shown.Members, Member{Number: m.Number, Name: m.Name, Keys: describe.MemberKeys(m)})
	}
	return shown
}

// Summary returns a line with the set's number, quorum and fingerprint.
func (s *MemberSet) Summary() string {
	return fmt.Sprintf("member set %d  quorum %d of %d  fingerprint %s",
		s.Number, s.Quorum, len(s.Members), s.Fingerprint)
}

// FindPending returns a recent proposal of a member that can still take effect and has the given operations, or nil.
// bodies encodes the operations for a proposal's seed. A delay of 0 matches any delay.
func FindPending(ctx context.Context, c *client.Client, member uint64, delay ledger.Millis,
	bodies func(seed ledger.Hash) ([][]byte, error)) (*wire.ProposalPage, error) {
	recent, err := c.Governance().Proposals(ctx, 0)
	if err != nil {
		return nil, err
	}
	for _, listed := range recent.Proposals {
		if listed.Member != member || !Pending(listed.Status) {
			continue
		}
		page, err := c.Governance().Proposal(ctx, listed.LogIndex)
		if err != nil {
			return nil, err
		}
		p, err := proposalOf(page)
		if err != nil {
			return nil, err
		}
		wanted, err := bodies(ledger.ProposalSeed(p.Nonce, member))
		if err != nil {
			return nil, err
		}
		if page.Proposal.Proposal.Member == member && Pending(page.Status) && (delay == 0 || delay == p.Delay) &&
			slices.EqualFunc(wanted, p.Bodies, bytes.Equal) {
			return page, nil
		}
	}
	return nil, nil
}

// proposalOf decodes the operation in the verified log entry of a proposal.
func proposalOf(page *wire.ProposalPage) (*ledger.Propose, error) {
	entry, err := ledger.ParseEntry(page.Proposal.Entry)
	if err != nil {
		return nil, err
	}
	_, args, err := ledger.ParseBody(entry.Op.Body)
	if err != nil {
		return nil, err
	}
	return args.(*ledger.Propose), nil // The client has checked that the entry is a proposal.
}
