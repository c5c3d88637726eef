// Package gov holds the command "gov", which members use to make decisions together.
package gov

import (
	"fmt"
	"io"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client/describe"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/signing"
	"github.com/quorate-pki/quorate/programs/governance"
)

// New returns the command "gov".
func New() *cobra.Command {
	cmd := cli.Noun("gov", "Propose and vote on changes, members and admission rules",
		newGovPropose(), newGovVote("approve", ledger.Approve, "Vote for a proposal"),
		newGovVote("reject", ledger.Reject, "Vote against a proposal"),
		newGovVote("abstain", ledger.Abstain, "Retract your vote on a proposal"),
		newGovWithdraw(), newGovList(), newGovShow(), newGovRefuse(), newGovQuarantined(),
		newMember(), newRule())
	cmd.Long = `Members vote on which organisations are registered, which names they own and which rules apply. A
proposal contains operations that take effect together. Each member votes with its governance key.

Proposals that grant privileges may have an activation delay. Proposals that remove privileges take effect immediately.
docs/guides/member/governance.md describes proposal files.`
	return cmd
}

// parseIndex parses the argument that gives a proposal's log index.
func parseIndex(s string) (uint64, error) {
	n, err := strconv.ParseUint(s, 10, 63)
	if err != nil {
		return 0, input.Usage(fmt.Errorf("%q is not a log index; quorate gov list shows the index of each proposal", s))
	}
	return n, nil
}

func newGovWithdraw() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "withdraw --node URL --policy FILE --signer KEY... [--json] INDEX",
		Short: "Withdraw your own proposal",
		Long: `Withdraw your own proposal while it is open or waiting for its activation delay, or end the
admission of its candidate. INDEX is the proposal's log index. The signer is the member's governance key. For a contract
that an organisation proposed, its admins sign. To stop another's proposal, propose a "withdrawal" operation.`,
		Example: "  quorate gov withdraw --node http://127.0.0.1:8440 --policy q/policy --signer q/orgs/ca-a/governance.key 10",
		Args:    cobra.ExactArgs(1),
	}
	return signing.Command(cmd,
		new(signing.Flags), func(admins *signing.Session, a []string) (*cli.Summary, error) {
			index, err := parseIndex(a[0])
			if err != nil {
				return nil, err
			}
			admins.Ask("Proposal %d will be withdrawn, and its votes will be lost.", index)
			at, err := admins.Operate(ledger.OpWithdraw, ledger.Withdraw{Proposal: index})
			if err != nil {
				return nil, err
			}
			return cli.Summarise(object{"proposal": index, "log_index": at}, "withdrawn  proposal %d at log index %d",
				index, at), nil
		})
}

// A ShownProposal is the result of "quorate gov show".
type ShownProposal struct {
	*wire.ProposalPage
	Operations []*describe.Description `json:"operations"`
	Keys       []describe.Key          `json:"keys"`
	Contracts  []contractReview        `json:"contracts,omitempty"`
	Candidate  *governance.Candidate   `json:"candidate,omitempty"` // if the proposal made the newest admission
	Notes      []Note                  `json:"notes,omitempty"`
	// Fragile reports that the proposal leads to a member set in which any one member can stop all writes.
	Fragile bool `json:"any_member_can_halt,omitempty"`
}

func newGovShow() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "show --node URL --policy FILE [--json] INDEX",
		Short: "Show a proposal with its keys, votes and state",
		Long: `Show the proposal at a log index, every key that it would register, each member's latest vote and the
proposal's state. Before you approve an application, compare the line "applicant" with the fingerprint that the
applicant gave you. It covers all that the applicant gets, and a warning names anything else in the proposal. For any
other key, compare the key id with the one from its owner.

The proposal, the votes and the decision are verified against the log. The node reports, unverified, that there are no
later votes, and whether an approved proposal is waiting, in effect or has failed. The JSON output includes the
proofs.`,
		Example: "  quorate gov show --node http://127.0.0.1:8440 --policy q/policy 10",
		Args:    cobra.ExactArgs(1),
	}
	return withSession(cmd, func(s *session, a []string) (*ShownProposal, error) {
		index, err := parseIndex(a[0])
		if err != nil {
			return nil, err
		}
		p, err := s.loadProposal(index)
		if err != nil {
			return nil, err
		}
		governance.MarkSuperseded(p, s.set)
		return s.showWithConsequences(p)
	}, func(w io.Writer, p *ShownProposal) error {
		_, err := fmt.Fprintf(w, "state     %s%s\n", cli.Status(w, stateName(p.Status)), stateDetail(p.ProposalPage))
		if err != nil {
			return err
		}
		if p.Candidate != nil {
			cli.PrintLines(w, p.Candidate.Lines())
		}
		return nil
	})
}

// showWithConsequences prints a proposal and, while it is pending, what it would lead to.
func (s *session) showWithConsequences(p *wire.ProposalPage) (*ShownProposal, error) {
	end, err := s.show(p)
	if err != nil {
		return nil, err
	}
	shown := &ShownProposal{
		ProposalPage: p, Operations: end.Operations, Keys: keysOf(end.Operations), Contracts: s.contracts,
	}
	if governance.Pending(p.Status) {
		operations := p.Proposal.Proposal.Operations
		s.printConsequences(&end.Notes, operations)
		s.printReadiness(&end.Notes, operations)
		_, next := governance.NextMembers(operations)
		shown.Fragile = next != nil && governance.Fragile(uint64(len(next.Members)), next.Quorum)
	}
	end.Print(s.out)
	shown.Notes = notesOf(end.Notes.String())
	shown.Candidate, err = s.candidateOf(p)
	return shown, err
}

// candidateOf returns the candidate that a proposal has admitted, or nil if it has not made the newest admission.
func (s *session) candidateOf(p *wire.ProposalPage) (*governance.Candidate, error) {
	if change, _ := governance.NextMembers(p.Proposal.Proposal.Operations); change == nil {
		return nil, nil
	}
	candidate, err := governance.NewestCandidate(s.cmd.Context(), s.client, time.Now())
	if err != nil {
		return nil, err
	}
	if candidate == nil || candidate.Proposal != p.Proposal.LogIndex {
		return nil, nil
	}
	return candidate, nil
}

// A listedProposal is a row of "quorate gov list".
type listedProposal struct {
	wire.ProposalTitle
	proposer string
}

func newGovList() *cobra.Command {
	var all bool
	cmd := &cobra.Command{
		Use:   "list --node URL --policy FILE [--all] [--json]",
		Short: "List proposals, newest first",
		Long: `List the proposals that are open or waiting for their activation delay. Each one is verified as by
quorate gov show. The node reports, unverified, that the list is complete. A proposal is superseded if
it would change a member set that has been replaced since. Its proposer can then only withdraw it.`,
		Example: "  quorate gov list --node http://127.0.0.1:8440 --policy q/policy",
	}
	cmd.Flags().BoolVar(&all, "all", false,
		"include proposals that are in effect, rejected, failed, expired or withdrawn")
	return withSession(cmd, func(s *session, _ []string) ([]listedProposal, error) {
		set, err := s.currentMembers()
		if err != nil {
			return nil, err
		}
		s.set = set
		rows := []listedProposal{}
		err = governance.EachProposal(cmd.Context(), s.client, all, func(page *wire.ProposalPage) {
			p := page.Row()
			rows = append(rows, listedProposal{p, s.proposer(p.Member, p.By)})
		})
		return rows, err
	}, cli.Rows([]string{"INDEX", "STATUS", "APPROVALS", "REJECTIONS", "PROPOSER", "TITLE", "DIGEST"},
		func(p listedProposal) []any {
			return []any{
				p.LogIndex, stateName(p.Status), fmt.Sprintf("%d of %d", len(p.Approve), p.Status.Needed),
				len(p.Reject),
				p.proposer, p.Title, p.Digest,
			}
		}))
}
