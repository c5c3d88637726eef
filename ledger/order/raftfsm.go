package order

import (
	"context"
	"errors"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/quorate-pki/quorate/ledger"
)

// fsm is the library's state machine. It delivers committed blocks to the app, and remembers how far it has come.
// The methods that take and restore snapshots are in raftsnapshot.go.
type fsm struct {
	life       *lifecycle
	app        App                // set by resume
	snapshots  raft.SnapshotStore // set before the library starts
	history    logHistory
	compaction compaction
	ordered    chan struct{} // signals that a block is committed and about to be delivered
	fetching   chan struct{} // allows one Fetch at a time

	mu    sync.Mutex
	head  Ref  // newest delivered block
	later bool // the app received a block that only a newer build can execute
}

var _ raft.ConfigurationStore = (*fsm)(nil)

func newFSM(cfg *RaftConfig, life *lifecycle) *fsm {
	return &fsm{
		life:       life,
		compaction: compaction{life: life, interval: cfg.Snapshot},
		ordered:    make(chan struct{}, 1),
		fetching:   make(chan struct{}, 1),
	}
}

// resume sets the app, and continues after its final block.
func (f *fsm) resume(app App) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.app = app
	f.head = app.Last().Ref
}

// Apply implements raft.FSM.
func (f *fsm) Apply(l *raft.Log) any {
	defer func() { f.history.applied(appliedAt{l.Index, l.Term, f.newest()}) }()
	f.compaction.countReplay(l)
	block, err := entryBlock(l.Data)
	if err != nil {
		return nil // an invalid entry that a majority stored has no effect at any member
	}
	h, hash, err := ledger.BlockHeader(block)
	if err != nil || h.View != l.Term {
		return nil // likewise
	}
	return f.deliver(Ordered{Ref: Ref{Height: h.Height, Hash: hash, View: l.Term}, Index: l.Index, Block: block})
}

// StoreConfiguration implements raft.ConfigurationStore. It does nothing, because checkedLogs records configurations.
// Without this method, the library would not compact the log up to a configuration entry.
func (*fsm) StoreConfiguration(uint64, raft.Configuration) {}

// deliver passes a block to the app unless it is already final. It runs only on the library's apply goroutine.
func (f *fsm) deliver(o Ordered) error {
	if err := f.life.failure(); err != nil {
		return err
	}
	if o.Height <= f.app.Last().Height {
		return nil
	}
	signal(f.ordered) // Only the leader waits for this.
	_, err := f.app.Deliver(f.life.ctx, o)
	if errors.Is(err, ErrNoEffect) {
		return nil
	}
	if errors.Is(err, ErrLater) {
		f.mu.Lock()
		f.later = true
		f.mu.Unlock()
		return nil
	}
	if err != nil {
		f.life.fail(err)
		return err
	}
	f.mu.Lock()
	f.head = o.Ref
	f.mu.Unlock()
	return nil
}

// delivered returns the last delivered block.
func (f *fsm) delivered() Ref {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.head
}

// newest returns the last delivered block, or the app's final block if catching up has made that newer.
func (f *fsm) newest() Ref {
	head := f.delivered()
	last := f.app.Last().Ref
	if last.Height > head.Height {
		return last
	}
	return head
}

// validate asks the app to check the block in an entry's data.
func (f *fsm) validate(term uint64, data []byte) error {
	block, err := entryBlock(data)
	if err != nil {
		return err
	}
	return f.app.Validate(f.life.ctx, term, block)
}

// fetch calls App.Fetch, one call at a time.
func (f *fsm) fetch(ctx context.Context, height uint64) (Ordered, error) {
	select {
	case f.fetching <- struct{}{}:
	case <-ctx.Done():
		return Ordered{}, ctx.Err()
	}
	defer func() { <-f.fetching }()
	return f.app.Fetch(ctx, height)
}
