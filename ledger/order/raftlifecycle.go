package order

import (
	"context"
	"sync"

	"github.com/hashicorp/raft"
)

// lifecycle holds the library's instance, and knows whether the engine has started, failed or stopped. The library
// calls the other parts of the engine before that instance exists, so they all reach it through this type.
type lifecycle struct {
	cfg     *RaftConfig
	ctx     context.Context // ends with Close
	cancel  context.CancelFunc
	tasks   sync.WaitGroup // the engine's own goroutines
	settled chan struct{}  // closed once this member has led and delivered its whole log, or has failed
	settle  func()         // closes settled

	mu      sync.Mutex
	raft    *raft.Raft  // nil until attach
	err     error       // why the engine has failed
	ended   raft.Future // result of the library's first Shutdown call, or nil
	started bool
	stopped bool
}

func newLifecycle(cfg *RaftConfig) *lifecycle {
	l := &lifecycle{cfg: cfg, settled: make(chan struct{})}
	l.settle = sync.OnceFunc(func() { close(l.settled) })
	l.ctx, l.cancel = context.WithCancel(context.Background())
	return l
}

// start records a call of Start. It returns ErrStopped if the engine has been started or closed before.
func (l *lifecycle) start() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.started || l.stopped {
		return ErrStopped
	}
	l.started = true
	return nil
}

// attach records the library's instance. From then on, the engine is running.
func (l *lifecycle) attach(engine *raft.Raft) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.raft = engine
}

// stop records a call of Close, and reports whether it is the first. It also returns the library's instance, if any.
func (l *lifecycle) stop() (engine *raft.Raft, first bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	first = !l.stopped
	l.stopped = true
	return l.raft, first
}

// library returns the library's instance, even if it has stopped. It returns nil before attach.
func (l *lifecycle) library() *raft.Raft {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.raft
}

// health reports whether the engine has neither failed nor stopped. It also returns the failure, if any.
func (l *lifecycle) health() (healthy bool, failure error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.err == nil && !l.stopped, l.err
}

// failure returns why the engine has failed, or nil.
func (l *lifecycle) failure() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.err
}

// running returns the library's instance, or ErrStopped unless the engine is running.
func (l *lifecycle) running() (*raft.Raft, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.raft == nil || l.stopped || l.err != nil {
		return nil, ErrStopped
	}
	return l.raft, nil
}

// cancelUnlessStarted interrupts a Start that is still waiting for peers.
func (l *lifecycle) cancelUnlessStarted() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.raft == nil {
		l.cancel()
	}
}

// fail stops the engine because of an error. Only the first error counts, and none after Close.
func (l *lifecycle) fail(err error) {
	l.mu.Lock()
	first := l.err == nil && l.ctx.Err() == nil
	if first {
		l.err = err
	}
	engine := l.raft
	l.mu.Unlock()
	if !first {
		return
	}
	l.cfg.Log.Error("the orderer has failed and is stopping", "err", err)
	if engine != nil {
		l.shutdown(engine) // do not wait, because this may run on one of the library's goroutines
	}
	if l.cfg.Failed != nil {
		l.cfg.Failed(err)
	}
	l.settle()
}

// shutdown shuts the library down and returns the future of the first such call. Only that future waits for the
// library's goroutines, which use the store.
func (l *lifecycle) shutdown(engine *raft.Raft) raft.Future {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.ended == nil {
		l.ended = engine.Shutdown()
	}
	return l.ended
}

// term returns the current Raft term, or 0 before the engine has started.
func (l *lifecycle) term() uint64 {
	engine := l.library()
	if engine == nil {
		return 0
	}
	return engine.CurrentTerm()
}

// applied returns the index of the last applied entry, or 0 if the engine is not running.
func (l *lifecycle) applied() uint64 {
	engine, err := l.running()
	if err != nil {
		return 0
	}
	return engine.AppliedIndex()
}

// leader returns the current leader as this member knows it, or "" if there is none.
func (l *lifecycle) leader() string {
	engine, err := l.running()
	if err != nil {
		return ""
	}
	_, leader := engine.LeaderWithID()
	return string(leader)
}

// leads reports whether this member is the leader. In StoreLogs, that means that the entries are its own.
func (l *lifecycle) leads() bool {
	engine := l.library()
	return engine != nil && engine.State() == raft.Leader
}

// await waits for a future until ctx ends, and for at most RaftConfig.Stuck.
func (l *lifecycle) await(ctx context.Context, f raft.Future) error {
	ctx, cancel := context.WithTimeout(ctx, l.cfg.Stuck)
	defer cancel()
	select {
	case err := <-futureResult(f):
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}
