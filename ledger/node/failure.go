package node

import (
	"context"
	"fmt"

	"github.com/quorate-pki/quorate/ledger"
)

// A failure holds the first error that stopped a node. It is safe for concurrent use.
type failure struct {
	broken  context.Context // ends with the first error as its cause
	record  context.CancelCauseFunc
	waiters *waiters // nil at a replica
}

func newFailure(clients *waiters) *failure {
	broken, record := context.WithCancelCause(context.Background())
	return &failure{broken, record, clients}
}

// cause returns the first error, or nil.
func (f *failure) cause() error { return context.Cause(f.broken) }

// fail stops the node, answers the waiting clients and returns err.
func (f *failure) fail(err error) error {
	f.record(err)
	if f.waiters != nil {
		f.waiters.answerAll(fmt.Errorf("%w: %w", ledger.ErrStopping, err))
	}
	return err
}

// wait returns the first error once there is one, or nil if ctx ends first.
func (f *failure) wait(ctx context.Context) error {
	select {
	case <-f.broken.Done():
		return f.cause()
	case <-ctx.Done():
		return nil
	}
}

// awaitSignal waits until a channel is closed, unless the node fails or its tasks are stopped.
func awaitSignal(ctx context.Context, signal <-chan struct{}, f *failure, t *tasks) error {
	select {
	case <-signal:
		return nil
	case <-f.broken.Done():
		return f.cause()
	case <-t.ctx.Done():
		return ledger.ErrStopping
	case <-ctx.Done():
		return ctx.Err()
	}
}
