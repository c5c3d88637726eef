package offer

import (
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/layout"
)

// Plan returns the recovery plan that is the offer's only operation, or nil.
func (f *File) Plan() *layout.Plan {
	if len(f.Operations) != 1 {
		return nil
	}
	plan, _ := f.Operations[0].(*layout.Plan)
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

func describePlan(p *layout.Plan) *Description {
	x := summary("continue the channel in log %d after a lost quorum", p.Log)
	x.add("last block", "height %d of log %d, from %s", p.Start.Height, p.Start.Log, timestamp(p.Time.Time()))
	x.add("entries kept", "%d, with root %x", p.Size, p.Root)
	x.add("effect", "every later entry is lost for good, including revocations")
	x.add("warning", "sign only if quorate node continue check accepts this plan with every copy of the log that you can get")
	return x
}
