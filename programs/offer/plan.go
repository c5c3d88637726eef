package offer

import (
	"github.com/quorate-pki/quorate/ledger"
)

// Plan returns the recovery plan that is the offer's only operation, or nil.
func (f *File) Plan() *ledger.Plan {
	if len(f.Operations) != 1 {
		return nil
	}
	plan, _ := f.Operations[0].(*ledger.Plan)
	return plan
}

// Transaction returns the offer's first transaction. It fails if a signature is missing, but does not verify any.
func (f *File) Transaction() (*ledger.Parsed, error) {
	s, err := f.parts[0].Submission()
	if err != nil {
		return nil, err
	}
	return ledger.ParseSubmission(s.Encode(), ledger.ForLedger)
}
