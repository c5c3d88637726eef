package node

import (
	"context"
	"sync"
	"time"
)

// tasks is a group of background goroutines that end together. It is safe for concurrent use.
type tasks struct {
	ctx     context.Context // ends with cancel
	end     context.CancelFunc
	mu      sync.Mutex // keeps a goroutine from starting after cancel has returned
	running sync.WaitGroup
}

func newTasks() *tasks {
	ctx, end := context.WithCancel(context.Background())
	return &tasks{ctx: ctx, end: end}
}

// start runs f in a goroutine, and reports true. After cancel it does neither.
func (t *tasks) start(f func()) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.ctx.Err() != nil {
		return false
	}
	t.running.Go(f)
	return true
}

// startAlone is like start, but does nothing while busy is locked. It holds that lock while f runs.
func (t *tasks) startAlone(busy *sync.Mutex, f func()) {
	locked := func() {
		defer busy.Unlock()
		f()
	}
	if busy.TryLock() && !t.start(locked) {
		busy.Unlock()
	}
}

// cancel ends the group's context.
func (t *tasks) cancel() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.end()
}

// stop cancels the goroutines and waits for them.
func (t *tasks) stop() {
	t.cancel()
	t.running.Wait()
}

// sleep waits for d or for wake, which may be nil. It returns false if ctx ends first.
func sleep(ctx context.Context, d time.Duration, wake <-chan struct{}) bool {
	select {
	case <-time.After(d):
	case <-wake:
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}
