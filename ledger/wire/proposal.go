package wire

import (
	"encoding/hex"
	"maps"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/reason"
)

// Proposal describes the log entry of a proposal.
type Proposal struct {
	Title string `json:"title"`
	// the proposer's number; 0 if a report or an organisation created it
	Member     uint64      `json:"member"`
	By         string      `json:"organisation,omitempty"` // id of the organisation whose admins proposed a contract
	Digest     string      `json:"digest"`                 // hash of the operation body, hex; votes refer to it
	Operations []Operation `json:"operations"`             // they take effect together
	Expires    time.Time   `json:"expires"`                // end of voting
	Delay      uint64      `json:"delay_ms"`               // delay between approval and effect, in milliseconds
	Time       time.Time   `json:"time"`                   // block time
}

// Vote describes the log entry of a vote.
type Vote struct {
	Proposal uint64    `json:"proposal"` // log index of the proposal
	Choice   string    `json:"choice"`   // approve, reject, abstain
	Digest   string    `json:"digest"`
	Members  []uint64  `json:"members"`            // numbers of the voting members
	Decision string    `json:"decision,omitempty"` // approved or rejected, if this vote decided the proposal
	Time     time.Time `json:"time"`               // block time
}

// ProposalStatus is the status of a proposal, as the node reports it.
type ProposalStatus struct {
	State  string      `json:"state"`             // open, waiting, in-force, rejected, withdrawn, expired, failed
	Needed uint64      `json:"needed"`            // approvals required, as of the last vote
	Due    *time.Time  `json:"due,omitempty"`     // when a waiting proposal takes effect
	Height uint64      `json:"height,omitempty"`  // block height at which it took effect or failed
	Code   reason.Code `json:"code,omitempty"`    // why it failed
	Reason string      `json:"reason,omitempty"`  // the slug of Code
	Ended  uint64      `json:"decided,omitempty"` // log index of the deciding vote or the withdrawal
}

// ProposalPage is a proposal with its status and each member's last vote. Every entry carries its receipt.
type ProposalPage struct {
	AsOf       time.Time      `json:"as_of"`
	Size       uint64         `json:"size"` // tree size at AsOf
	Proposal   Proved         `json:"proposal"`
	Votes      []Proved       `json:"votes"`                // in log order
	Withdrawal *Proved        `json:"withdrawal,omitempty"` // the withdrawal, or the proposal to withdraw this one
	Status     ProposalStatus `json:"status"`
}

// Proposals is a page of the list of proposals, newest first.
type Proposals struct {
	AsOf      time.Time       `json:"as_of"`
	Proposals []ProposalTitle `json:"proposals"`
	More      bool            `json:"more"` // request older ones with ?before=<last log index>
}

// ProposalTitle summarises a proposal in a list.
type ProposalTitle struct {
	LogIndex uint64         `json:"log_index"`
	Title    string         `json:"title"`
	Member   uint64         `json:"member"`
	By       string         `json:"organisation,omitempty"` // as in Proposal
	Digest   string         `json:"digest"`
	Approve  []uint64       `json:"approve"` // members, by number
	Reject   []uint64       `json:"reject"`
	Expires  time.Time      `json:"expires"`
	Status   ProposalStatus `json:"status"`
}

// Row returns the proposal's summary.
func (p *ProposalPage) Row() ProposalTitle {
	x := p.Proposal.Proposal
	out := ProposalTitle{
		LogIndex: p.Proposal.LogIndex,
		Title:    x.Title,
		Member:   x.Member,
		By:       x.By,
		Digest:   x.Digest,
		Approve:  []uint64{},
		Reject:   []uint64{},
		Expires:  x.Expires,
		Status:   p.Status,
	}
	last := map[uint64]string{} // a member that changed its vote can appear in two entries
	for _, v := range p.Votes {
		for _, m := range v.Vote.Members {
			last[m] = v.Vote.Choice
		}
	}
	for _, m := range slices.Sorted(maps.Keys(last)) {
		switch last[m] {
		case ledger.Approve.String():
			out.Approve = append(out.Approve, m)
		case ledger.Reject.String():
			out.Reject = append(out.Reject, m)
		}
	}
	return out
}

// proposer returns the number of the member that made a proposal, or 0.
func proposer(op *ledger.OpEntry) uint64 {
	if len(op.Effects.Members) == 1 {
		return op.Effects.Members[0]
	}
	return 0
}

func proposingOrganisation(id *ledger.OrgID) string {
	if id == nil {
		return ""
	}
	return id.String()
}

func describeProposal(p *ledger.Propose, member uint64, op *ledger.OpEntry) *Proposal {
	digest := ledger.Sum(op.Body)
	out := &Proposal{
		Title:      p.Title,
		Member:     member,
		Digest:     hex.EncodeToString(digest[:]),
		Operations: []Operation{},
		Expires:    JSONTime(p.Expires),
		Delay:      uint64(p.Delay),
		Time:       JSONTime(op.Effects.Time),
	}
	if len(op.Effects.Members) == 0 {
		out.By = proposingOrganisation(op.Effects.Owner)
	}
	seed := ledger.ProposalSeed(p.Nonce, out.Member)
	for i, body := range p.Bodies {
		out.Operations = append(out.Operations, NewOperation(body, ledger.RecordID(seed, uint16(i))))
	}
	return out
}

func describeVote(v *ledger.Vote, op *ledger.OpEntry) *Vote {
	return &Vote{
		Proposal: v.Proposal,
		Choice:   v.Choice.String(),
		Digest:   hex.EncodeToString(v.Digest[:]),
		Members:  append([]uint64{}, op.Effects.Members...),
		Decision: op.Effects.Decision.String(),
		Time:     JSONTime(op.Effects.Time),
	}
}

func DescribeProposalStatus(p *record.Proposal) ProposalStatus {
	s := ProposalStatus{State: p.State.String(), Needed: p.Needed, Height: p.Height, Code: p.Code, Ended: p.LogIndex}
	if p.State == ledger.ProposalWaiting {
		due := JSONTime(p.Due())
		s.Due = &due
	}
	if p.Code != 0 {
		s.Reason = p.Code.String()
	}
	return s
}

// DescribeProposal returns the summary of the proposal at the given log index.
func DescribeProposal(index uint64, p *record.Proposal) ProposalTitle {
	t := ProposalTitle{
		LogIndex: index,
		Title:    p.Title,
		Member:   p.Member,
		By:       proposingOrganisation(p.Organisation),
		Digest:   hex.EncodeToString(p.Digest[:]),
		Approve:  []uint64{},
		Reject:   []uint64{},
		Expires:  JSONTime(p.Expires),
		Status:   DescribeProposalStatus(p),
	}
	for _, v := range p.Votes {
		switch v.Choice {
		case ledger.Approve:
			t.Approve = append(t.Approve, v.Member)
		case ledger.Reject:
			t.Reject = append(t.Reject, v.Member)
		}
	}
	return t
}
