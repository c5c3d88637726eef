package api

import (
	"context"
	"net/http"
	"time"

	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/internal/reason"
	"github.com/quorate-pki/quorate/ledger"
)

// Accuser records evidence of contradicting signatures as a finding (a misbehaviour report), and returns its log index.
// It records only valid evidence of something new. Its errors are those of [ledger.Submitter].
type Accuser interface {
	Accuse(ctx context.Context, evidence []byte) (leaf uint64, err error)
}

// Finding describes the log entry of a misbehaviour report.
type Finding struct {
	Kind     string    `json:"kind"`     // two-headers, two-checkpoints, two-votes
	Member   uint64    `json:"member"`   // number of the accused member
	What     string    `json:"what"`     // human-readable description
	Evidence []byte    `json:"evidence"` // the contradicting signatures, base64
	Suspends bool      `json:"suspends"` // the entry also proposes to suspend the member
	Time     time.Time `json:"time"`     // block time
}

// Reported is the response to submitted evidence. It has the log index of the finding.
type Reported struct {
	Leaf uint64 `json:"leaf"`
}

// StandingChange describes the suspension or restoration of a member.
type StandingChange struct {
	Member uint64 `json:"member"` // by number
	Action string `json:"action"` // suspend, restore
}

// describeFinding describes a finding and, if the entry has one, its proposal to suspend the member.
func describeFinding(a *ledger.Finding, op *ledger.OpLeaf) (*Finding, *Proposal, error) {
	c, err := ledger.ParseContradiction(a.Evidence)
	if err != nil {
		return nil, nil, err
	}
	fact, err := c.Claim()
	if err != nil {
		return nil, nil, err
	}
	e := &op.Effects
	if len(e.Members) == 1 {
		fact.Member = e.Members[0]
	}
	out := &Finding{Kind: fact.Kind.String(), Member: fact.Member, What: fact.String(), Evidence: a.Evidence, Suspends: e.Suspension, Time: jsonTime(e.Time)}
	if !e.Suspension {
		return out, nil, nil
	}
	return out, describeProposal(fact.Suspension(ledger.Sum(op.Body), e.Time), 0, op), nil
}

// accuse accepts evidence from any client.
func (a *api) accuse(w http.ResponseWriter, r *http.Request) error {
	leave, err := problem.Admit(a.slots.evidence, w, r)
	if err != nil {
		return err
	}
	defer leave()
	raw, err := body(w, r, ledger.MaxContradiction)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(r.Context(), a.cfg.Wait)
	defer cancel()
	leaf, err := a.cfg.Accuser.Accuse(ctx, raw)
	if err != nil {
		return err
	}
	return writeJSON(w, Reported{leaf})
}

// accusing lists the reasons for which evidence can be rejected.
var accusing = []reason.Code{reason.TooLarge, reason.BadRequest, reason.BadEvidence, reason.EvidenceOfNobody, reason.EvidenceProvesNothing,
	reason.EvidenceKnown, reason.TooManyFindings, reason.UnknownOperation, reason.NotAuthenticated, reason.BadSignature, reason.Expired, reason.Replayed,
	reason.Diverged, reason.Busy, reason.RateLimited, reason.Timeout}
