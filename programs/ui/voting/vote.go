package voting

import (
	"cmp"
	"slices"

	"github.com/quorate-pki/quorate/console/view"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/programs/ui"
	"github.com/quorate-pki/quorate/reason"
)

// A choice is a way to vote.
type choice struct{ verb, label, style, lead string }

var choices = []choice{
	{"approve", "Approve", ui.Primary, "You can change your vote until a quorum has approved the proposal."},
	{"reject", "Reject", "", "You can change your vote until the proposal is decided."},
	{"abstain", "Abstain", "", "This retracts your vote. You can vote again later."},
}

// vote offers a vote on the proposal whose digest the previous page has shown. The command refuses any other.
func vote(r *ui.Request) error {
	i := slices.IndexFunc(choices, func(c choice) bool { return c.verb == r.PathValue("choice") })
	if i < 0 {
		return reason.New(reason.NotFound, "")
	}
	p, err := readProposal(r)
	if err != nil {
		return err
	}
	c := choices[i]
	digest := cmp.Or(r.Params.Get("digest"), p.Proposal.Proposal.Digest)
	fields := []ui.Field{signerField(p.choosers(p.ProposalPage, c.verb))}
	isRule := func(o wire.Operation) bool { return wire.ArgsOf[ledger.RuleChange](o) != nil }
	if c.verb == "approve" && slices.ContainsFunc(p.Proposal.Proposal.Operations, isRule) {
		fields = append(fields, ui.Field{Name: "refuse-all", Kind: ui.Switch, Advanced: true,
			Label:   "Approve even if the rule would have refused all recent certificates",
			Reasons: []reason.Code{reason.RuleRefusesAll}})
	}
	r.Lead = r.T(c.lead)
	r.Badge = view.Cell{} // The result has the new status.
	r.Form(c.label, ui.Action{
		Command:   []string{"gov", c.verb, "--digest", digest},
		Arguments: []string{p.index},
		Fields:    fields,
		Submit:    c.label,
		Done:      showOutcome,
	})
	p.consequences()
	return p.changes()
}

func signerField(keys []ui.Key) ui.Field {
	f := ui.KeyField("signer", "Governance key", keys)
	f.Reasons = []reason.Code{reason.NotAMember}
	return f
}

func withdraw(r *ui.Request) error {
	p, err := readProposal(r)
	if err != nil {
		return err
	}
	r.Lead = r.T("The proposal will not take effect, and its votes will be lost.")
	r.Badge = view.Cell{}
	if p.Candidate != nil && p.Candidate.Pending() {
		r.Lead = view.Clean(r.T("%s will not become a member.", p.Candidate.Name))
	}
	r.Form("Withdraw", ui.Action{
		Command:   []string{"gov", "withdraw"},
		Arguments: []string{p.index},
		Fields:    []ui.Field{signerField(p.proposers(p.ProposalPage))},
		Submit:    "Withdraw",
		Danger:    true,
		Done:      showOutcome,
	})
	return p.changes()
}

// proposeApplication requires the fingerprint. With it, the command takes nothing but that application. A proposal
// file from a stranger could hold any operation, and name any file on this computer.
func proposeApplication(r *ui.Request) error {
	b, err := newBallot(r)
	if err != nil {
		return err
	}
	r.Kind = r.T("Proposals")
	r.Title = r.T("Review an application")
	r.Lead = r.T("An organisation applies with quorate join, and sends you the file. You see what it asks for before anything is signed.")
	r.Form("", ui.Action{
		Command: []string{"gov", "propose"},
		Fields: []ui.Field{
			{Name: "file", Positional: true, Kind: ui.Upload, Label: "Application file", Required: true,
				Reasons: []reason.Code{reason.Malformed, reason.TooLarge, reason.WrongChannel, reason.MemberConsent}},
			{Name: "confirmed", Label: "The applicant's name and fingerprint", Example: "NAME=FINGERPRINT",
				Help:     "Get it from the applicant in another way than the file, for example by telephone.",
				Required: true, Reasons: []reason.Code{reason.ProposalDiffers}},
			signerField(b.voters()),
			{Name: "remove", Kind: ui.Choice, Label: "Member that the applicant may replace", Advanced: true,
				Options: b.memberOptions()},
			{Name: "delay", Label: "Activation delay", Example: "48h", Advanced: true,
				Help: "The time between approval and effect. The default is the consortium's minimum."},
		},
		Submit: "Review",
		Done:   showOutcome,
	})
	return nil
}

func (b *ballot) memberOptions() []view.Option {
	options := []view.Option{{}}
	for _, name := range b.members.Names() {
		options = append(options, view.Option{Value: name, Label: view.Clean(name)})
	}
	return options
}

// showOutcome shows the state of the proposal that a command has made or voted on, and what comes next.
func showOutcome(r *ui.Request, result *ui.Result) error {
	var outcome struct{ Proposal uint64 }
	if result.Code != 0 { // The output has the refusal.
		return nil
	}
	if err := result.Decode(&outcome); err != nil {
		return err
	}
	if outcome.Proposal == 0 {
		return nil // There was nothing to change.
	}
	p, err := r.Ledger.Governance().Proposal(r.Context(), outcome.Proposal)
	if err != nil {
		return err
	}
	b, err := newBallot(r)
	if err != nil {
		return err
	}
	s := r.Add("", "")
	r.Fact(s, "Title", titleLink(r, p))
	r.Fact(s, "Status", badge(r, p.Status))
	r.Fact(s, "Takes effect", view.Timestamp(due(p.Status)))
	if len(b.members.Members) > 1 {
		r.Fact(s, "Approvals", approvals(r, p))
	}
	if isOpen(p.Status) {
		s.Note = r.T("The members who have not voted yet see the proposal on their first page, and in the console.")
	}
	if b.awaits(p) {
		s.Links = append(s.Links, view.Cell{Text: r.T("Read it and vote"), Class: ui.Primary}.To(
			proposalPath(outcome.Proposal)))
	}
	return nil
}
