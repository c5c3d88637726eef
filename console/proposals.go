package console

import (
	"encoding/binary"
	"fmt"
	"slices"
	"strconv"

	"github.com/quorate-pki/quorate/console/view"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
)

type proposal struct {
	*record.Proposal
	entry uint64
}

// proposals returns the proposals, oldest first. There are few, because only members can propose.
func (r *reader) proposals() (all []proposal) {
	for key, p := range records[record.Proposal](r, record.KindProposal, nil, nil) {
		all = append(all, proposal{p, binary.BigEndian.Uint64(key)})
	}
	return all
}

// superseded reports whether a pending proposal has a member set that can no longer follow the current one.
func (r *request) superseded(p proposal) bool {
	next := p.MemberSet()
	return p.State.Live() && next != nil && next.Number <= r.members.Number
}

func (r *request) proposalBadge(p proposal) view.Cell {
	if r.superseded(p) {
		return r.Status("superseded")
	}
	if p.State.String() == "in-force" {
		return r.Status("in effect")
	}
	return r.Status(p.State.String())
}

func (r *request) approvals(p proposal) view.Cell {
	n := 0
	for _, v := range p.Votes {
		if v.Choice == ledger.Approve {
			n++
		}
	}
	return view.Text(r.T("%d (%d needed)", n, p.Needed))
}

// memberName returns the name of a current or former member.
func (r *request) memberName(number uint64) view.Cell {
	if m := r.members.ByNumber(number); m != nil {
		return view.Text(m.Name)
	}
	for _, rec := range records[record.StoredMemberSet](r.read, record.KindMemberSet, nil, nil) {
		if set, err := ledger.ParseMemberSet(rec.Document); r.ok(err) && set.ByNumber(number) != nil {
			return view.Text(set.ByNumber(number).Name)
		}
	}
	return view.Text(strconv.FormatUint(number, 10))
}

func proposalsPage(r *request) error {
	r.Title = r.T("Proposals")
	r.Lead = r.T("The members vote on every change to the consortium.")
	s := r.Table("", "", "Title", "Status", "Approvals", "Proposed by", "Proposed", "Log index")
	before := r.before()
	for _, p := range slices.Backward(r.read.proposals()) {
		if before != 0 && p.entry >= before {
			continue
		}
		if len(s.Rows) == pageRows {
			r.more(s, "before", strconv.FormatUint(p.entry+1, 10))
			break
		}
		title := view.Text(r.ProposalTitle(p.Title)).To(r.path.proposal(p.entry))
		title.Command = r.approveCommand(p)
		s.Row(title, r.proposalBadge(p), r.approvals(p), r.proposer(p), view.Timestamp(p.Proposed.Time()),
			r.entryLink(p.entry))
	}
	return nil
}

// approveCommand returns the command with which a member approves a proposal, or "" if the proposal is not open.
func (r *request) approveCommand(p proposal) string {
	if p.State != ledger.ProposalOpen || r.superseded(p) {
		return ""
	}
	return fmt.Sprintf("quorate gov approve --signer KEY --digest %x %d", p.Digest, p.entry)
}

func (r *request) proposer(p proposal) view.Cell {
	if p.Organisation != nil {
		return r.orgLink(*p.Organisation)
	}
	return r.memberName(p.Member)
}

func proposalPage(r *request) error {
	at, err := r.pathIndex()
	if err != nil {
		return ledger.ErrNotFound
	}
	p := proposal{new(record.Proposal), at}
	if !r.read.record(record.KindProposal, uint64Key(at), p.Proposal) {
		return ledger.ErrNotFound
	}
	r.Kind = r.T("Proposal %d", at)
	r.Title = r.ProposalTitle(p.Title)
	r.Badge = r.proposalBadge(p)
	s := r.Add("Summary", "half")
	r.Fact(s, "Proposed by", r.proposer(p))
	r.Fact(s, "Proposed", view.Timestamp(p.Proposed.Time()))
	r.Fact(s, "Approvals", r.approvals(p))
	if p.State == ledger.ProposalOpen {
		r.Fact(s, "Voting ends", view.Timestamp(p.Expires.Time()))
	} else {
		r.Fact(s, "Decided", view.Timestamp(p.Decided.Time()))
	}
	if p.State == ledger.ProposalWaiting {
		r.Fact(s, "Takes effect", view.Timestamp(p.Due().Time()))
	}
	if p.Code != 0 {
		r.Fact(s, "Cause of failure", view.Mono(p.Code.String()))
	}
	r.Fact(s, "Digest", view.Mono(hexOf(p.Digest)))

	votes := r.Table("Votes", "half", "Member", "Vote", "Log index")
	for _, v := range p.Votes {
		votes.Row(r.memberName(v.Member), r.Status(v.Choice.String()), r.entryLink(v.LogIndex))
	}
	inAdvance := r.members.ApprovedInAdvance(p.Bodies)
	for _, m := range r.members.Members {
		if inAdvance != nil && inAdvance.Number == m.Number {
			votes.Row(view.Text(m.Name), r.Status("approved in advance"), view.Cell{})
			continue
		}
		if p.State == ledger.ProposalOpen &&
			!slices.ContainsFunc(p.Votes, func(v ledger.MemberVote) bool { return v.Member == m.Number }) {
			votes.Row(view.Text(m.Name), r.Status("not voted"), view.Cell{})
		}
	}
	if command := r.approveCommand(p); command != "" {
		r.Copy(votes, "A member approves it with", command)
	}
	r.differences(p)
	return nil
}
