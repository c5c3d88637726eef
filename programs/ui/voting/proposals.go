package voting

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/client/describe"
	"github.com/quorate-pki/quorate/console/view"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/gov"
	"github.com/quorate-pki/quorate/programs/cli/signing"
	"github.com/quorate-pki/quorate/programs/governance"
	"github.com/quorate-pki/quorate/programs/ui"
	"github.com/quorate-pki/quorate/reason"
)

// proposalRows is the number of proposals on a page. Each costs a request and its verification.
const proposalRows = 20

// A ballot is a request with the members who vote.
type ballot struct {
	*ui.Request
	members *ledger.MemberSet
}

func newBallot(r *ui.Request) (*ballot, error) {
	members, _, err := r.Ledger.Members().Latest(r.Context())
	if err != nil {
		return nil, err
	}
	return &ballot{r, members}, nil
}

// keysOf returns the admin's governance keys of the current members for which want is true.
func (b *ballot) keysOf(want func(ledger.Member) bool) []ui.Key {
	return slices.DeleteFunc(b.KeysWith(record.KeyRoleGovernance), func(k ui.Key) bool {
		return !slices.ContainsFunc(b.members.Members, func(m ledger.Member) bool {
			return ledger.Sum(m.Keys[ledger.KeyGovernance]) == k.ID && want(m)
		})
	})
}

// voters returns the admin's keys that can vote.
func (b *ballot) voters() []ui.Key { return b.keysOf(func(ledger.Member) bool { return true }) }

// proposers returns the admin's keys of the member that has made a proposal.
func (b *ballot) proposers(p *wire.ProposalPage) []ui.Key {
	return b.keysOf(func(m ledger.Member) bool { return m.Number == p.Proposal.Proposal.Member })
}

// approvedInAdvance reports whether a member has approved a proposal in advance, and so has no vote on it.
func (b *ballot) approvedInAdvance(p *wire.ProposalPage, m ledger.Member) bool {
	signer := governance.ApprovedInAdvance(b.members, p.Proposal.Proposal.Operations)
	return signer != nil && signer.Number == m.Number
}

// awaits reports whether a proposal lacks the vote of a member whose key the admin has.
func (b *ballot) awaits(p *wire.ProposalPage) bool {
	row := p.Row()
	return isOpen(p.Status) && len(b.keysOf(func(m ledger.Member) bool {
		voted := slices.Contains(row.Approve, m.Number) || slices.Contains(row.Reject, m.Number)
		return !voted && !b.approvedInAdvance(p, m)
	})) > 0
}

// choosers returns the admin's keys that can give a vote, which the ledger refuses unless it differs from the last.
// A member that has not voted abstains already.
func (b *ballot) choosers(p *wire.ProposalPage, verb string) []ui.Key {
	return b.keysOf(func(m ledger.Member) bool {
		if b.approvedInAdvance(p, m) {
			return false
		}
		if v := lastVote(p, m.Number); v != nil {
			return v.Choice != verb
		}
		return verb != ledger.Abstain.String()
	})
}

func isOpen(s wire.ProposalStatus) bool { return s.State == ledger.ProposalOpen.String() }

// lastVote returns a member's latest vote on a proposal, or nil.
func lastVote(p *wire.ProposalPage, member uint64) *wire.Vote {
	for _, v := range slices.Backward(p.Votes) {
		if slices.Contains(v.Vote.Members, member) {
			return v.Vote
		}
	}
	return nil
}

func (b *ballot) proposer(p *wire.ProposalPage) view.Cell {
	x := p.Proposal.Proposal
	if x.By != "" {
		return view.Text(gov.Names(b.Context(), b.Ledger)(x.By))
	}
	if m := b.members.ByNumber(x.Member); m != nil {
		return view.Text(m.Name)
	}
	return view.Cell{}
}

func badge(r *ui.Request, s wire.ProposalStatus) view.Cell {
	if s.State == ledger.ProposalInForce.String() {
		return r.Status("in effect")
	}
	return r.Status(s.State)
}

func approvals(r *ui.Request, p *wire.ProposalPage) view.Cell {
	return view.Text(r.T("%d (%d needed)", len(p.Row().Approve), p.Status.Needed))
}

func proposalPath(index uint64) string { return fmt.Sprint("/proposals/", index) }

// titleLink links to a proposal. Its title may be empty.
func titleLink(r *ui.Request, p *wire.ProposalPage) view.Cell {
	index := p.Proposal.LogIndex
	return view.Text(r.T("Proposal %d: %s", index, r.ProposalTitle(p.Proposal.Proposal.Title))).To(proposalPath(index))
}

// tasks returns the proposals that wait for the admin's vote, and the candidate that waits to become a member.
func tasks(r *ui.Request) (tasks []ui.Task, _ error) {
	b, err := newBallot(r)
	if err != nil {
		return nil, err
	}
	for p, err := range governance.Proposals(r.Context(), r.Ledger, 0, false) {
		if err != nil {
			return tasks, err
		}
		if len(tasks) == proposalRows {
			more := view.Text(r.T("See all pending proposals")).To("/proposals?show=pending")
			tasks = append(tasks, ui.Task{Link: more})
			break
		}
		if b.awaits(p) {
			ends := view.Timestamp(p.Proposal.Proposal.Expires).Text
			tasks = append(tasks, ui.Task{Link: titleLink(r, p).Noting(r.T("vote by %s", ends))})
		}
	}
	c, err := governance.NewestCandidate(r.Context(), r.Ledger, r.Now)
	if err != nil {
		return tasks, err
	}
	if c != nil && c.Pending() {
		link := view.Text(r.T("%s waits to become a member", c.Name)).To(proposalPath(c.Proposal))
		tasks = append(tasks, ui.Task{Link: link})
	}
	return tasks, nil
}

func listProposals(r *ui.Request) error {
	r.Title = r.T("Proposals")
	r.Lead = r.T("The members vote on every change to the consortium.")
	r.Button("Review an application", "/proposals/application", ui.Primary)
	r.Button("Change an organisation", "/organisations", "")
	b, err := newBallot(r)
	if err != nil {
		return err
	}
	all := r.Params.Get("show") != "pending"
	s := r.Table("Newest first", "", "Title", "Status", "Approvals", "Proposed by", "Proposed")
	s.Tabs = []view.Cell{
		view.Text(r.T("All")).To("/proposals").CurrentIf(all),
		view.Text(r.T("Pending")).To("/proposals?show=pending").CurrentIf(!all),
	}
	s.Empty = r.T("There is no such proposal. An application or a change to an organisation becomes one.")
	before, _ := strconv.ParseUint(r.Params.Get("after"), 10, 63) // Anything else leads to the first page.
	for p, err := range governance.Proposals(r.Context(), r.Ledger, before, all) {
		if err != nil {
			return err
		}
		if len(s.Rows) == proposalRows {
			r.Next(s, fmt.Sprint(before))
			break
		}
		status := badge(r, p.Status)
		before = p.Proposal.LogIndex
		if b.awaits(p) {
			status.Note = r.T("waits for your vote")
		}
		s.Row(titleLink(r, p), status, approvals(r, p), b.proposer(p), view.Date(p.Proposal.Proposal.Time))
	}
	command := []string{"gov", "list"}
	if all {
		command = append(command, "--all")
	}
	r.ShowCommand(s, command)
	return nil
}

// A proposal is the page about one proposal.
type proposal struct {
	*ballot
	gov.ShownProposal
	index string
}

// readProposal verifies the proposal that the path names, and fills in the page's heading.
func readProposal(r *ui.Request) (p *proposal, err error) {
	p = &proposal{index: r.PathValue("index")}
	if _, err := strconv.ParseUint(p.index, 10, 63); err != nil {
		return nil, reason.New(reason.NotFound, "")
	}
	if err := r.Read(&p.ShownProposal, []string{"gov", "show"}, p.index); err != nil {
		return nil, err
	}
	r.Kind = r.T("Proposal %d", p.Proposal.LogIndex)
	r.Title = r.ProposalTitle(p.Proposal.Proposal.Title)
	r.Badge = badge(r, p.Status)
	if r.Title == "" {
		r.Title = r.Kind
	}
	if p.Fragile {
		r.Alert = &view.Alert{Tone: "warn", Title: r.T("After this change, any one member can stop all writes. If one is gone for good with its keys, no vote helps, and revocations stop.")}
	}
	p.ballot, err = newBallot(r)
	return p, err
}

func (p *proposal) path() string { return proposalPath(p.Proposal.LogIndex) }

func showProposal(r *ui.Request) error {
	p, err := readProposal(r)
	if err != nil {
		return err
	}
	for _, c := range choices {
		if isOpen(p.Status) && len(p.choosers(p.ProposalPage, c.verb)) > 0 {
			r.Button(c.label, ui.Link(p.path()+"/"+c.verb, "digest", p.Proposal.Proposal.Digest), c.style)
		}
	}
	candidate := p.Candidate != nil && p.Candidate.Pending()
	live := governance.Pending(p.Status) || p.Status.State == governance.Superseded
	if (live || candidate) && len(p.proposers(p.ProposalPage)) > 0 {
		r.Button("Withdraw", p.path()+"/withdraw", ui.Danger)
	}
	p.summary()
	p.votes()
	p.candidate()
	p.consequences()
	if err := p.changes(); err != nil {
		return err
	}
	r.ShowCommand(r.Add("", ""), []string{"gov", "show"}, p.index)
	return nil
}

func (p *proposal) summary() {
	s := p.Add("Summary", "half")
	x := p.Proposal.Proposal
	status := p.Status
	p.Fact(s, "Proposed by", p.proposer(p.ProposalPage))
	p.Fact(s, "Proposed", view.Timestamp(x.Time))
	p.Fact(s, "Approvals", approvals(p.Request, p.ProposalPage))
	if isOpen(status) {
		p.Fact(s, "Voting ends", view.Timestamp(x.Expires))
	}
	if x.Delay > 0 {
		p.Fact(s, "Activation delay", view.Text(cli.Milliseconds(x.Delay).String()))
	}
	p.Fact(s, "Takes effect", view.Timestamp(due(status)))
	p.Fact(s, "Cause of failure", view.Mono(status.Reason))
	p.Fact(s, "Digest", view.Mono(x.Digest))
}

// due returns when a waiting proposal takes effect, or the zero time.
func due(s wire.ProposalStatus) time.Time {
	if s.Due == nil {
		return time.Time{}
	}
	return *s.Due
}

func (p *proposal) votes() {
	s := p.Table("Votes", "half", "Member", "Vote")
	for _, m := range p.members.Members {
		if v := lastVote(p.ProposalPage, m.Number); v != nil {
			s.Row(view.Text(m.Name), p.Request.Status(v.Choice).Noting(view.Timestamp(v.Time).Text))
		} else if p.approvedInAdvance(p.ProposalPage, m) {
			s.Row(view.Text(m.Name), p.Request.Status("approved in advance"))
		} else if isOpen(p.Status) {
			s.Row(view.Text(m.Name), p.Request.Status("not voted"))
		}
	}
}

// candidate says how far the organisation has come that the proposal admits as a member.
func (p *proposal) candidate() {
	c := p.Candidate
	if c == nil {
		return
	}
	s := p.Add("Candidate", "")
	p.Fact(s, "Name", view.Text(c.Name))
	p.Fact(s, "Admission", p.Request.Status(c.State))
	switch {
	case c.Pending():
		s.Note = p.T("It becomes a member once its node has caught up and the members have reached it.")
		p.Fact(s, "Expires", view.Timestamp(c.Expires))
		if c.Decision != 0 {
			p.Fact(s, "Waits for", view.Text(p.T("It must accept the decision at log index %d, with quorate join.",
				c.Decision)))
		}
	case c.State == record.AdmissionCompleted.String():
		p.Copy(s, "Hand out the new trust policy to all verifiers", "quorate policy update --out FILE")
	}
}

// consequences shows what "quorate gov show" has found out beyond the operations.
func (p *proposal) consequences() {
	if len(p.Notes) == 0 {
		return
	}
	s := p.Add("Consequences", "")
	for _, note := range p.Notes {
		value := view.Text(note.Text)
		if note.Label == "applicant" {
			value = view.Mono(note.Text).Noting(p.T("Compare this with the fingerprint that the applicant gave you."))
		}
		p.Fact(s, note.Label, value)
	}
}

// changes adds a section for each operation. A table of all their effects comes first, so that none can hide behind
// a long one.
func (p *proposal) changes() error {
	changes, err := gov.Changes(p.Context(), p.Ledger, p.ProposalPage)
	if err != nil {
		return err
	}
	if len(changes) > 1 {
		s := p.Table("In short", "", "Operation")
		for _, c := range changes {
			s.Row(p.Request.Summary(c.Description).Noting(p.brief(c.Details)))
		}
	}
	for _, c := range changes {
		if c.Before == nil {
			p.Operation(c.Description)
			continue
		}
		s := p.Difference(c.Description, c.Before)
		if !c.Before.Unverified {
			continue
		}
		s.Note = p.T("A node has reported the values before. The values after are verified.")
		if c.Text != "" {
			p.Add("The whole new text", "").Code = view.Lines(c.Text)
		}
	}
	return nil
}

// brief returns the details of an operation on one line, with long values cut.
func (p *proposal) brief(details []describe.Detail) string {
	const room = 80 // bytes for each value
	var parts []string
	for _, d := range details {
		parts = append(parts, p.T(d.Label)+": "+signing.Shorten([]string{p.Detail(d.Label, d.Value).Text}, room))
	}
	return strings.Join(parts, "; ")
}
