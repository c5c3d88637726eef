package node

import (
	"context"
	"sync"
	"time"

	"github.com/quorate-pki/quorate/ledger"
)

// A loop is the goroutine that owns the commit machine and performs a member's writes. Other goroutines send it
// functions to run.
type loop struct {
	work    chan func()
	quit    chan struct{}
	done    chan struct{}
	running sync.WaitGroup
}

func newLoop() *loop {
	return &loop{work: make(chan func()), quit: make(chan struct{}), done: make(chan struct{})}
}

// loopHooks are the functions that a loop calls by itself.
type loopHooks struct {
	tick  func() // once per interval
	after func() // after each tick and each function
}

// start starts the goroutine.
func (l *loop) start(interval time.Duration, hooks loopHooks) {
	l.running.Go(func() { l.serve(interval, hooks) })
}

// stop lets the current function finish, and refuses all others. The loop need not have started.
func (l *loop) stop() {
	close(l.quit)
	l.running.Wait()
	close(l.done)
}

// serve picks among the ready channels at random, so heavy load can starve neither shutdown nor the ticks that detect a
// stuck log.
func (l *loop) serve(interval time.Duration, hooks loopHooks) {
	tick := time.NewTicker(interval)
	defer tick.Stop()
	for {
		f := hooks.tick
		select {
		case f = <-l.work:
		case <-tick.C:
		case <-l.quit:
			return
		}
		f()
		hooks.after()
	}
}

// onLoop runs f on the loop and returns its result. It returns early if ctx ends, because a hung disk can block the
// loop. Once f has started, it runs to completion even then.
func onLoop[T any](ctx context.Context, l *loop, f func() (T, error)) (T, error) {
	type answer struct {
		value T
		err   error
	}
	answered := make(chan answer, 1)
	var none T
	select {
	case l.work <- func() {
		v, err := f()
		answered <- answer{v, err}
	}:
	case <-l.done:
		return none, ledger.ErrStopping
	case <-ctx.Done():
		return none, ctx.Err()
	}
	select {
	case a := <-answered:
		return a.value, a.err
	case <-ctx.Done():
		return none, ctx.Err()
	}
}

// run runs f on the loop. Unlike onLoop, it always waits for f once f has started.
func (l *loop) run(ctx context.Context, f func() error) error {
	done := make(chan error, 1)
	select {
	case l.work <- func() { done <- f() }:
		return <-done
	case <-l.done:
		return ledger.ErrStopping
	case <-ctx.Done():
		return ctx.Err()
	}
}

// await waits until the loop has finished what it is doing, and has put the result into the tip.
func (l *loop) await(ctx context.Context) error {
	return l.run(ctx, func() error { return nil })
}
