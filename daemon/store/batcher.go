package store

import (
	"context"
	"errors"
	"slices"
	"sync"
)

// MaxBatch is the largest number of items that a Batcher processes together.
const MaxBatch = 256

// ErrInProgress means that a caller's context ended while its item was being processed.
var ErrInProgress = errors.New("the answer did not arrive in time")

// A Batcher lets concurrent callers share one expensive call, such as a commit. It runs one call at a time and adds no
// delay: each call takes the items that are waiting at that moment. An idle Batcher has no goroutine.
type Batcher[In, Out any] struct {
	process func(context.Context, []In) ([]Out, error)
	ctx     context.Context // ends with Stop
	cancel  context.CancelFunc
	worker  sync.WaitGroup
	clients entrance

	mu      sync.Mutex
	waiting []*job[In, Out]
	working bool
}

type job[In, Out any] struct {
	in   In
	out  Out
	err  error
	done chan struct{}
}

// NewBatcher returns a Batcher. process returns one result for each item, or an error for all of them.
func NewBatcher[In, Out any](process func(context.Context, []In) ([]Out, error)) *Batcher[In, Out] {
	ctx, cancel := context.WithCancel(context.Background())
	return &Batcher[In, Out]{process: process, ctx: ctx, cancel: cancel}
}

// Do processes one item. If ctx ends first, Do returns ErrInProgress if the item may still take effect, and otherwise
// the context's error. If ctx names a client (see share.WithClient), at most two batches of that client's items come
// before another's.
func (b *Batcher[In, Out]) Do(ctx context.Context, in In) (Out, error) {
	return enter(ctx, &b.clients, clientItems, func() (Out, error) { return b.queueAndWait(ctx, in) })
}

func (b *Batcher[In, Out]) queueAndWait(ctx context.Context, in In) (out Out, err error) {
	j := &job[In, Out]{in: in, done: make(chan struct{})}
	b.mu.Lock()
	if err := b.ctx.Err(); err != nil {
		b.mu.Unlock()
		return out, err
	}
	b.waiting = append(b.waiting, j)
	if !b.working {
		b.working = true
		b.worker.Go(b.work)
	}
	b.mu.Unlock()

	select {
	case <-j.done:
		return j.out, j.err
	case <-ctx.Done():
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	i := slices.Index(b.waiting, j)
	if i < 0 {
		return out, ErrInProgress
	}
	b.waiting = slices.Delete(b.waiting, i, i+1)
	return out, ctx.Err()
}

// Stop cancels the running call and waits for it. Waiting and later items fail with context.Canceled.
func (b *Batcher[In, Out]) Stop() {
	b.mu.Lock()
	b.cancel()
	b.mu.Unlock()
	b.worker.Wait()
}

// work processes batches until no item is waiting.
func (b *Batcher[In, Out]) work() {
	for batch := b.take(); len(batch) > 0; batch = b.take() {
		out, err := b.processJobs(batch)
		for i, j := range batch {
			j.err = err
			if err == nil {
				j.out = out[i]
			}
			close(j.done)
		}
	}
}

// processJobs returns the results of one batch, unless the batcher's context has ended.
func (b *Batcher[In, Out]) processJobs(batch []*job[In, Out]) ([]Out, error) {
	if err := b.ctx.Err(); err != nil {
		return nil, err
	}
	in := make([]In, len(batch))
	for i, j := range batch {
		in[i] = j.in
	}
	return b.process(b.ctx, in)
}

func (b *Batcher[In, Out]) take() []*job[In, Out] {
	b.mu.Lock()
	defer b.mu.Unlock()
	n := min(len(b.waiting), MaxBatch)
	batch := slices.Clone(b.waiting[:n])
	b.waiting = slices.Delete(b.waiting, 0, n)
	b.working = n > 0
	return batch
}
