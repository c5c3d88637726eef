package gov

import (
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/signing"
	"github.com/quorate-pki/quorate/programs/governance"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
	"github.com/quorate-pki/quorate/reason"
)

// A Decision lets a command outside this package make a change that needs a vote. It proposes the change and approves
// it, which is all that a ledger of one member requires.
type Decision struct {
	// Member is the member that proposes.
	Member *ledger.Member

	s *session
}

// NewDecision checks that the first key is a member's governance key. That key proposes, and all keys approve. files
// are the names from which the keys were read. There must be at least one key.
func NewDecision(cmd *cobra.Command, c *client.Client, keys []ledger.Signer, files []string) (*Decision, error) {
	s := newSession(cmd, c)
	s.key = keys[0]
	s.keyFile = files[0]
	s.coApprovers = keys[1:]
	member, err := s.loadProposer()
	if err != nil {
		return nil, err
	}
	return &Decision{Member: member, s: s}, nil
}

// Submit prints the change that the encoded operations make, proposes it and approves it. It first stores sources,
// which are the parts of a contract's source that the operations name. It continues an earlier run that was
// interrupted.
func (d *Decision) Submit(title string, bodies, sources [][]byte) (*cli.Summary, error) {
	p := proposalFlags{title: title, valid: defaultValidity}
	x, err := p.draft(d.Member, func(ledger.Hash) ([][]byte, error) { return bodies, nil })
	if err != nil {
		return nil, err
	}
	return d.s.decide(x, sources)
}

// alone reports whether the ledger has one member. It needs loadMembers.
func (s *session) alone() bool { return len(s.set.Members) == 1 }

// loadProposer calls loadMembers, and returns the member whose governance key the session has.
func (s *session) loadProposer() (*ledger.Member, error) {
	if err := s.loadMembers(); err != nil {
		return nil, err
	}
	if s.alone() { // A node must not obtain a vote by hiding the other members.
		set, err := s.currentMembers()
		if err != nil {
			return nil, err
		}
		s.set = set
	}
	member, err := bootstrap.MemberOf(s.set, s.key)
	if err != nil {
		if hint := s.wrongKey(); hint != "" {
			return nil, reason.New(reason.NotAMember, "%s", hint)
		}
		return nil, err
	}
	return member, nil
}

// wrongKey names the key to use if the session's key is an admin key. It returns "" otherwise.
func (s *session) wrongKey() string {
	key, err := s.client.Registry().Key(s.cmd.Context(), s.key.KeyID())
	if err != nil || key.Role != record.KeyRoleAdmin {
		return ""
	}
	return signing.NeedsGovernanceKey(s.keyFile)
}

// decide prints a change, asks for confirmation, and then proposes and approves it. These are two transactions, so it
// looks for the proposal of an interrupted run before it makes a new one.
func (s *session) decide(x *draft, sources [][]byte) (*cli.Summary, error) {
	// One answer covers the sources, the proposal and the vote for it.
	if err := s.review(x, "This signs the change above."); err != nil {
		return nil, err
	}
	ctx := s.cmd.Context()
	page, err := governance.FindPending(ctx, s.client, x.member, x.op.Delay, x.bodies)
	if err != nil {
		return nil, err
	}
	if page == nil {
		page, err = s.submitDraft(x, sources)
		if err != nil {
			return nil, err
		}
	}
	index := page.Proposal.LogIndex
	if err := s.approve(page); err != nil {
		fmt.Fprintln(s.cmd.ErrOrStderr(), "The change may be incomplete. Run the command again to finish it.")
		return nil, err
	}
	if page, err = s.client.Governance().Proposal(ctx, index); err != nil {
		return nil, err
	}
	if page.Status.State == ledger.ProposalFailed.String() {
		return nil, cli.Refused(s.cmd, page.Status.Code)
	}
	return s.addNextSteps(summarise(page, s.alone()), page), nil
}

// review prints what a proposal changes, the keys that it registers and the warnings about it. It then asks a question.
func (s *session) review(x *draft, question string, args ...any) error {
	end, err := s.showChanges(s.out, x.operations)
	if err != nil {
		return err
	}
	// The review is printed even if a check fails, because it shows what the check has refused.
	if err := s.checkVersionSupported(x.operations); err != nil {
		end.Print(s.out)
		return err
	}
	err = s.checkConsequences(&end.Notes, x.operations)
	end.Print(s.out)
	if err != nil {
		return err
	}
	return cli.Confirm(s.cmd, question, args...)
}

// submitDraft stores the sources and submits the proposal. If the proposal has no activation delay and needs one, it
// gets the minimum.
func (s *session) submitDraft(x *draft, sources [][]byte) (*wire.ProposalPage, error) {
	ctx := s.cmd.Context()
	if len(sources) > 0 {
		if _, err := s.submitAll(sources, s.key); err != nil {
			return nil, err
		}
	}
	if err := s.addRequiredDelay(x); err != nil {
		return nil, err
	}
	index, err := s.submit(x.body())
	if err != nil {
		return nil, err
	}
	return s.client.Governance().Proposal(ctx, index)
}

// addRequiredDelay gives a proposal without an activation delay the minimum, if the ledger would refuse it otherwise.
func (s *session) addRequiredDelay(x *draft) error {
	if x.op.Delay > 0 || s.channel.Delay == 0 {
		return nil
	}
	results, err := s.client.TryOperations(s.cmd.Context(), [][]byte{x.body()}, ledger.EachAlone, time.Now(), s.key)
	if err != nil {
		return err
	}
	if results[0].Code == reason.DelayTooShort {
		x.op.Delay = s.channel.Delay
	}
	return nil
}

// approve votes for a proposal with those of the session's keys that have not done so, unless it is decided.
func (s *session) approve(p *wire.ProposalPage) (err error) {
	approvers := slices.DeleteFunc(append([]ledger.Signer{s.key}, s.coApprovers...), func(key ledger.Signer) bool {
		member, err := bootstrap.MemberOf(s.set, key)
		return err == nil && slices.Contains(p.Row().Approve, member.Number)
	})
	vote := ledger.Vote{Proposal: p.Proposal.LogIndex, Choice: ledger.Approve}
	if vote.Digest, err = ledger.ParseHash(p.Proposal.Proposal.Digest); err != nil {
		return err
	}
	if due := p.Status.Due; due != nil && !time.Now().Before(*due) {
		// An idle ledger makes no block in which the proposal could take effect. Even a refused vote causes one.
		_, err = s.client.Operate(s.cmd.Context(), [][]byte{ledger.EncodeBody(ledger.OpVote, vote)},
			ledger.EachAlone, time.Now(), s.key)
		return err
	}
	if len(approvers) == 0 || p.Status.State != ledger.ProposalOpen.String() {
		return nil
	}
	if vote.Signatures, err = governance.SignMembers(p, s.key, s.currentMembers); err != nil {
		return err
	}
	_, err = s.submitAll([][]byte{ledger.EncodeBody(ledger.OpVote, vote)}, approvers...)
	return err
}

// A decided change is the result of a command that proposes and approves.
type decided struct {
	Proposal uint64 `json:"proposal"` // log index
	wire.ProposalTitle
}

// DescribeProposal says how far the proposal at a log index has come, and what the members do next.
func DescribeProposal(cmd *cobra.Command, c *client.Client, index uint64) (*cli.Summary, error) {
	page, err := c.Governance().Proposal(cmd.Context(), index)
	if err != nil {
		return nil, err
	}
	return summarise(page, false), nil
}

// summarise describes the state of a proposal. For the only member, it speaks of the change and not of the vote.
func summarise(page *wire.ProposalPage, alone bool) *cli.Summary {
	p := page.Row()
	result := decided{p.LogIndex, p}
	switch {
	case alone && p.Status.State == ledger.ProposalInForce.String():
		return cli.Summarise(result, "Done. The change is in effect, at log index %d.", p.Status.Ended)
	case alone && p.Status.Due != nil:
		return cli.Summarise(result, "The change waits until %s. Run the command again then to finish it.",
			p.Status.Due.Format(time.RFC3339))
	}
	shown := cli.Summarise(result, "Proposal %d (%s) is %s, with %d of %d approvals.",
		p.LogIndex, p.Title, p.Status.State, len(p.Approve), p.Status.Needed)
	if p.Status.State == ledger.ProposalOpen.String() {
		shown.Add("Members read it with: quorate gov show %d", p.LogIndex)
		shown.Add("They approve it with: quorate gov approve --signer KEY --digest %s %d", p.Digest, p.LogIndex)
	}
	return shown
}
