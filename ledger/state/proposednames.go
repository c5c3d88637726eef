package state

import (
	"iter"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/reason"
)

// A client takes an approved proposal as the proof of an organisation's name, because the log does not show whether a
// proposal has taken effect. So no two proposals may give one id different names. A member could otherwise repeat the
// nonce of a withdrawn proposal, and let its node pass one organisation off as another.

// proposedNames yields the id and the name of each organisation that a proposal would register.
func proposedNames(p *record.Proposal) iter.Seq2[ledger.OrgID, string] {
	return func(yield func(ledger.OrgID, string) bool) {
		seed := ledger.ProposalSeed(p.Nonce, p.Member)
		for i, body := range p.Bodies {
			_, args, _ := ledger.ParseBody(body) // ballotOf has parsed it.
			o, ok := args.(*ledger.Organisation)
			if ok && !yield(ledger.RecordID(seed, uint16(i)), o.Name) {
				return
			}
		}
	}
}

// checkProposedNames refuses a proposal that gives an id another name than an earlier proposal did.
func (l *layer) checkProposedNames(p *record.Proposal) (*outcome, error) {
	for id, name := range proposedNames(p) {
		var earlier string
		found, err := l.get(record.KindProposedName, id[:], &earlier)
		if err != nil {
			return nil, err
		}
		if found && earlier != name {
			return refuse(reason.New(reason.RecordTaken, "organisation %s was proposed as %q", id, earlier)), nil
		}
	}
	return nil, nil
}
