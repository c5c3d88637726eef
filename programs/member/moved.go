package member

import (
	"context"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
	"github.com/quorate-pki/quorate/reason"
)

// MovedFile is the path in a folder of the file that exists once its organisation has begun to move to another ledger.
// A node that starts with that file serves statuses, and refuses every transaction.
const MovedFile = bootstrap.NodeDir + "/moved"

// refuser is the ledger.Submitter of such a node.
type refuser struct{}

// Submit implements ledger.Submitter.
func (r refuser) Submit(ctx context.Context, submission []byte) (ledger.Result, error) {
	_, err := r.DryRun(ctx, submission)
	return ledger.Result{}, err
}

// DryRun implements ledger.Submitter.
func (refuser) DryRun(context.Context, []byte) ([]ledger.Verdict, error) {
	return nil, reason.New(reason.Moving, "send this transaction to the new ledger")
}
