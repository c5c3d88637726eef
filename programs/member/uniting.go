package member

import (
	"context"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// UnitingFile is the path in a folder of the file that exists while its organisation is uniting with another ledger.
// A node that starts with that file serves statuses, and refuses every transaction.
const UnitingFile = "state/uniting.json"

// refuser is the ledger.Submitter of such a node.
type refuser struct{}

// Submit implements ledger.Submitter.
func (r refuser) Submit(ctx context.Context, submission []byte) (ledger.Result, error) {
	_, err := r.DryRun(ctx, submission)
	return ledger.Result{}, err
}

// DryRun implements ledger.Submitter.
func (refuser) DryRun(context.Context, []byte) ([]ledger.Verdict, error) {
	return nil, reason.New(reason.Uniting, "send this transaction to the new ledger")
}
