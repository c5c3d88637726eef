package enroll

import (
	"context"
	"errors"
)

// maxBatch is the largest number of items that share a ledger request or an SQL transaction.
const maxBatch = 256

// errInProgress means that the caller's context ended after a worker had taken its item.
var errInProgress = errors.New("the answer did not arrive in time")

// A batcher lets concurrent callers share one expensive call. It adds no delay: a free worker takes all the items that
// are waiting at that moment.
type batcher[In, Out any] struct {
	run  func(context.Context, []In) ([]Out, error) // returns one result for each item
	jobs chan *job[In, Out]                         // unbuffered, so a completed send means that a worker has the job
}

type job[In, Out any] struct {
	in   In
	out  Out
	err  error
	done chan struct{}
}

func newBatcher[In, Out any](run func(context.Context, []In) ([]Out, error)) *batcher[In, Out] {
	return &batcher[In, Out]{run: run, jobs: make(chan *job[In, Out])}
}

// do processes one item. If ctx ends first, it returns errInProgress if a worker has the item, and else ErrUnavailable.
func (b *batcher[In, Out]) do(ctx context.Context, in In) (out Out, err error) {
	j := &job[In, Out]{in: in, done: make(chan struct{})}
	select {
	case b.jobs <- j:
	case <-ctx.Done():
		return out, unavailable(ctx.Err())
	}
	select {
	case <-j.done:
		return j.out, j.err
	case <-ctx.Done():
		return out, errInProgress
	}
}

// work processes batches until ctx ends.
func (b *batcher[In, Out]) work(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case first := <-b.jobs:
			b.process(ctx, b.collect(first))
		}
	}
}

func (b *batcher[In, Out]) collect(first *job[In, Out]) []*job[In, Out] {
	batch := []*job[In, Out]{first}
	for len(batch) < maxBatch {
		select {
		case j := <-b.jobs:
			batch = append(batch, j)
		default:
			return batch
		}
	}
	return batch
}

func (b *batcher[In, Out]) process(ctx context.Context, batch []*job[In, Out]) {
	in := make([]In, len(batch))
	for i, j := range batch {
		in[i] = j.in
	}
	out, err := b.run(ctx, in)
	for i, j := range batch {
		if j.err = err; err == nil {
			j.out = out[i]
		}
		close(j.done)
	}
}
