package gov

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/governance"
	"github.com/quorate-pki/quorate/reason"
)

func newGovVote(verb string, choice ledger.Choice, short string) *cobra.Command {
	var digest string
	cmd := &cobra.Command{
		Use:   verb + " --node URL --policy FILE --signer KEY [--digest HEX] [--json] INDEX",
		Short: short,
		Long: short + `. INDEX is the proposal's log index.

The command verifies the proposal, prints it with every key that it would register, and then votes. To review the
proposal first, run "quorate gov show" and pass its digest with --digest. A vote contains the digest, so it cannot count
for any other proposal. You can change your vote until the proposal is decided.

The exit code is 1 if the ledger refuses the vote, or if the vote approves a proposal that then cannot take effect.`,
		Example: "  quorate gov " + verb +
			" --node http://127.0.0.1:8440 --policy q/policy --signer q/orgs/ca-b/governance.key 10",
		Args: cobra.ExactArgs(1),
	}
	signerFlag(cmd)
	cmd.Flags().StringVar(&digest, "digest", "",
		"vote only if the proposal has this SHA-256 digest, as quorate gov show prints it")
	if choice == ledger.Approve {
		refuseAllFlag(cmd)
	}
	return withSession(cmd, func(s *session, a []string) (*cli.Summary, error) {
		index, err := parseIndex(a[0])
		if err != nil {
			return nil, err
		}
		return s.vote(index, choice, digest)
	}, cli.ShowSummary)
}

// vote fetches and prints a proposal, and then votes on it. If digest is not empty, the proposal must have it.
func (s *session) vote(index uint64, choice ledger.Choice, digest string) (*cli.Summary, error) {
	p, err := s.loadProposal(index)
	if err != nil {
		return nil, err
	}
	proposal := p.Proposal.Proposal
	approves := choice == ledger.Approve
	if digest != "" && digest != proposal.Digest {
		return nil, reason.New(reason.ProposalDiffers, "proposal %d has the digest %s, not %s",
			index, proposal.Digest, digest)
	}
	if approves {
		if err := s.checkVersionSupported(proposal.Operations); err != nil {
			return nil, err
		}
	}
	end, err := s.show(p)
	if err != nil {
		return nil, err
	}
	vote := ledger.Vote{Proposal: index, Choice: choice}
	if vote.Digest, err = ledger.ParseHash(proposal.Digest); err != nil {
		return nil, err
	}
	// A vote on a proposal that is no longer open is submitted too, so that the ledger's verified refusal is the
	// answer.
	counts := approves && p.Status.State == ledger.ProposalOpen.String()
	if counts {
		err = s.checkConsequences(&end.Notes, proposal.Operations)
	} else if approves && p.Status.State == ledger.ProposalExpired.String() {
		s.printConsequences(&end.Notes, proposal.Operations) // The expiry has no proof, so the vote may count.
	}
	end.Print(s.out)
	if err != nil {
		return nil, err
	}
	if counts {
		if err := cli.Confirm(s.cmd,
			"This approves proposal %d. Once a quorum has approved it, no vote can be changed.", index); err != nil {
			return nil, err
		}
		if vote.Signatures, err = governance.SignMembers(p, s.key, s.currentMembers); err != nil {
			return nil, err
		}
	} else if err := cli.Confirm(s.cmd, "This gives proposal %d the vote %s.", index, choice); err != nil {
		return nil, err
	}
	at, err := s.submit(ledger.EncodeBody(ledger.OpVote, vote))
	if err != nil {
		return nil, err
	}
	if p, err = s.client.Governance().Proposal(s.cmd.Context(), index); err != nil {
		return nil, err
	}
	result := object{"proposal": index, "digest": proposal.Digest, "keys": keysOf(end.Operations),
		"choice": choice.String(), "log_index": at, "status": p.Status}
	voted := cli.Summarise(result, "voted     %s at log index %d", choice, at)
	voted.Add("state     %s%s", stateName(p.Status), stateDetail(p))
	return s.addNextSteps(voted, p), cli.NoIf(p.Status.State == ledger.ProposalFailed.String())
}

// currentMembers returns the member set that the latest verified block names.
func (s *session) currentMembers() (*ledger.MemberSet, error) {
	set, _, err := s.client.Members().Current(s.cmd.Context())
	return set, err
}

// explainLateVote says what became of the proposal, if body is a vote that was refused because the proposal was already
// decided. It returns "" otherwise, or if the node cannot say.
func (s *session) explainLateVote(body []byte, code reason.Code) string {
	_, args, _ := ledger.ParseBody(body)
	vote, ok := args.(*ledger.Vote)
	if !ok || code != reason.ProposalDecided {
		return ""
	}
	p, err := s.client.Governance().Proposal(s.cmd.Context(), vote.Proposal)
	if err != nil {
		return ""
	}
	return lateVoteMessage(vote.Proposal, p.Status.State, vote.Choice)
}

// lateVoteMessage returns the message for a vote on a proposal in the given state, or "" if that state is not final.
func lateVoteMessage(index uint64, state string, choice ledger.Choice) string {
	var outcome, next string
	switch state {
	case ledger.ProposalInForce.String():
		outcome = "is already approved and in effect"
		next = "To undo it, make a new proposal."
	case ledger.ProposalWaiting.String():
		outcome = "is already approved and takes effect after its activation delay"
		next = "To stop it, propose its withdrawal."
	case ledger.ProposalRejected.String():
		return fmt.Sprintf("Proposal %d was rejected. To vote again, make a new proposal.", index)
	case ledger.ProposalWithdrawn.String():
		return fmt.Sprintf("Proposal %d was withdrawn. To vote again, make a new proposal.", index)
	case ledger.ProposalFailed.String():
		return fmt.Sprintf("Proposal %d was approved but could not take effect. See quorate gov show %d.", index, index)
	default:
		return ""
	}
	if choice == ledger.Approve {
		next = "No vote is needed."
	}
	return fmt.Sprintf("Proposal %d %s. %s", index, outcome, next)
}
