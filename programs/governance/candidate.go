package governance

import (
	"context"
	"fmt"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
)

// A Candidate is an organisation that the members have admitted, in the output of a command. A node reports it,
// unverified.
type Candidate struct {
	Name     string    `json:"name"`
	Proposal uint64    `json:"proposal"` // log index
	State    string    `json:"state"`    // pending, completed, withdrawn, superseded or lapsed
	Expires  time.Time `json:"expires"`
	// Decision is the log index of the newest approval since the vote on the candidate, which it must accept, or 0.
	Decision uint64 `json:"decision_to_accept,omitempty"`
}

// NewestCandidate returns the candidate of the newest admission, which may have ended, or nil.
func NewestCandidate(ctx context.Context, c *client.Client, now time.Time) (*Candidate, error) {
	ctx = client.WithAnnounced(ctx) // The result is only displayed.
	a, err := c.Admission(ctx)
	if err != nil {
		return nil, err
	}
	if a == nil {
		return nil, nil
	}
	_, channel, err := c.Members().Latest(ctx)
	if err != nil {
		return nil, err
	}
	candidate := &Candidate{
		Name:     a.Name,
		Proposal: a.ID.Proposal,
		State:    a.StateAt(ledger.MillisOf(now)).String(),
		Expires:  a.Expires.Time().UTC(),
	}
	if last := a.DecisionToAccept(channel); last >= a.Decision {
		candidate.Decision = last
	}
	return candidate, nil
}

// ApprovedCandidate returns the applicant that the members have approved and that has not joined yet, or nil. If its
// activation delay still runs, only Name and Proposal are set. members must be the current set.
func ApprovedCandidate(ctx context.Context, c *client.Client, members *ledger.MemberSet) (*Candidate, error) {
	candidate, err := NewestCandidate(ctx, c, time.Now())
	if err != nil {
		return nil, err
	}
	if candidate != nil && candidate.Pending() {
		return candidate, nil
	}
	for p, err := range Proposals(ctx, c, 0, false) {
		if err != nil {
			return nil, err
		}
		_, next := NextMembers(p.Proposal.Proposal.Operations)
		if p.Status.Due != nil && next != nil && next.Number == members.Number+1 && members.Newcomer(next) != nil {
			return &Candidate{Name: members.Newcomer(next).Name, Proposal: p.Proposal.LogIndex}, nil
		}
	}
	return nil, nil
}

// Pending reports whether the candidate can still become a member.
func (c *Candidate) Pending() bool { return c.State == record.AdmissionPending.String() }

// Lines says what the candidate waits for, or how its admission has ended.
func (c *Candidate) Lines() []string {
	switch c.State {
	case record.AdmissionCompleted.String():
		return []string{fmt.Sprintf("candidate %s has become a member", c.Name)}
	case record.AdmissionPending.String():
	default:
		return []string{fmt.Sprintf("candidate %s has not become a member: its admission is %s", c.Name, c.State)}
	}
	lines := []string{
		fmt.Sprintf("candidate %s, admitted by proposal %d until %s",
			c.Name, c.Proposal, c.Expires.Format(time.RFC3339)),
		"          it waits until its node has caught up and the members have reached it",
	}
	if c.Decision != 0 {
		lines = append(lines,
			fmt.Sprintf("          it must also accept the decision at log index %d, with quorate join", c.Decision))
	}
	return lines
}
