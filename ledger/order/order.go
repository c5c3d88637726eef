// Package order puts the blocks of one channel into a single sequence. Its engine, [Raft], serves any number of
// members. No other package of the product imports a consensus library.
//
// It also has the rules that keep one party from stopping the ledger: the fair [Queue], each member's [Backlog], and
// the [Requests] for another leader.
//
// An engine neither executes nor cosigns blocks. Its terms, node ids and configuration stay internal, except for the
// view in each block header. An engine must never deliver two blocks for the same height and view. After a crash, it
// must deliver again every block above App.Last that it had delivered before.
package order

import (
	"context"
	"errors"

	"github.com/quorate-pki/quorate/ledger"
)

// Submit returns these errors.
var (
	// ErrBusy means that the engine cannot accept the transaction now. Submit the same bytes again after a pause.
	ErrBusy = errors.New("the orderer's queue is full")
	// ErrStopped means that the engine no longer accepts transactions.
	ErrStopped = errors.New("the orderer is stopped")
)

// Status describes an engine and its health.
type Status struct {
	Engine    string `json:"engine"`
	Tolerates string `json:"tolerates"` // kind and number of tolerated faults, as text
	Leader    string `json:"leader"`    // may be out of date
	Height    uint64 `json:"height"`
	View      uint64 `json:"view"`
	Healthy   bool   `json:"healthy"`
	Error     string `json:"error,omitempty"`
}

// Ref identifies a block.
type Ref struct {
	Height uint64
	Hash   [32]byte
	View   uint64
}

// Ordered is a block with its position in the engine's log.
type Ordered struct {
	Ref
	Index uint64
	Block []byte
}

// Members is the member set that is active from the next height.
type Members struct{ Set *ledger.MemberSet }

// ErrNothing is returned by App.Assemble when no transaction is left to propose.
var ErrNothing = errors.New("no transaction left to propose")

// ErrNoEffect is returned by App.Deliver for a block that changed nothing. Every member reaches the same result. The
// engine continues, and the next block builds on the block before this one.
var ErrNoEffect = errors.New("the block had no effect")

// ErrLater is returned by App.Deliver for a block that only a newer build can execute. The engine keeps running but
// stops compacting its log, so that it can deliver the block again after an upgrade.
var ErrLater = errors.New("the block requires a newer build")

// App is the application that an engine orders blocks for. At most one call of Deliver and one call of Fetch run at a
// time. All other methods may run concurrently with them.
type App interface {
	// Last returns the newest block that is final and durable.
	Last() Ordered
	// Assemble builds and signs the block after prev. Only the leader calls it. It waits while too many blocks are not
	// final. It then calls txs once, with a check for the state and the time of this very block, so that no transaction
	// expires between its turn and its block. It returns ErrNothing if the block would be empty.
	Assemble(ctx context.Context, prev Ref, view uint64, txs Source) ([]byte, Ref, error)
	// Fit returns why this node should not lead, or nil if it may. For example, the node is unresponsive, its clock is
	// wrong, or it has diverged. It can still be a follower. Fit returns when ctx ends at the latest.
	Fit(ctx context.Context) error
	// Validate checks a block before this node stores it or votes for it. It does not execute the transactions.
	Validate(ctx context.Context, view uint64, block []byte) error
	// Deliver passes the next block to the app, in order. It never waits for finality. Any error other than ErrNoEffect
	// and ErrLater stops the engine. The engine has parsed only the header, and a block that does not decode has no
	// effect.
	Deliver(ctx context.Context, o Ordered) (Members, error)
	// Pending returns the delivered blocks above Last that may still take effect, in order. An engine must keep these
	// when it compacts its log. Pending never runs concurrently with Deliver. An error means that the node is stopping.
	Pending(ctx context.Context) ([]Ordered, error)
	// Fetch makes the app catch up from its peers' tiles to at least the given height, and returns the new Last. An
	// engine calls it when its log no longer reaches back far enough. Fetch retries until it succeeds or ctx ends.
	Fetch(ctx context.Context, atLeast uint64) (Ordered, error)
}
