package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/commit"
	"github.com/quorate-pki/quorate/ledger/order"
)

// app adapts the node to order.App, the interface through which the orderer builds, validates and delivers blocks.
type app struct {
	n     *Node
	log   uint64    // number of the log being ordered
	start order.Ref // block that the log starts after; zero if the log already has final blocks
}

var _ order.App = app{}

// Last implements order.App.
func (a app) Last() order.Ordered {
	a.n.mu.Lock()
	defer a.n.mu.Unlock()
	if a.start.Height > a.n.final.Height {
		return order.Ordered{Ref: a.start} // executed here, but not in any orderer's log
	}
	return a.n.final
}

// Fit implements order.App.
func (a app) Fit(ctx context.Context) error {
	_, err := onLoop(ctx, a.n, func() (struct{}, error) {
		if err := a.n.failed(); err != nil {
			return struct{}{}, err
		}
		if why := a.n.machine.Divergence(); why != nil {
			return struct{}{}, why
		}
		if why := a.n.machine.Outdated(); why != nil {
			return struct{}{}, why
		}
		return struct{}{}, a.n.clockWrong()
	})
	return err
}

// clockWrong returns an error if this node's clock disagrees with most other members' clocks.
func (n *Node) clockWrong() error {
	return n.exchange.clocks.wrong(n.cfg.Now(), len(n.members().Members))
}

var errNotNow = errors.New("not now")

// logTimeAhead returns how far the newest block's time is ahead of this node's clock, or 0 if that is within
// ledger.MaxTimeAhead. Block times never decrease, so setting the clock back by an hour stops new blocks for an hour.
func (n *Node) logTimeAhead() time.Duration {
	head, now := n.machine.Head().Channel().Time, ledger.MillisOf(n.cfg.Now())
	if head+1 <= now+ledger.MaxTimeAhead {
		return 0
	}
	return time.Duration(head+1-now) * time.Millisecond
}

// Validate implements order.App (step 3).
func (a app) Validate(_ context.Context, view uint64, raw []byte) error {
	b, err := a.n.parsed.block(raw)
	if err != nil {
		return err
	}
	if b.Header.View != view {
		return fmt.Errorf("a block of view %d in view %d", b.Header.View, view)
	}
	if b.Header.Log != a.log {
		return fmt.Errorf("a block of log %d in log %d", b.Header.Log, a.log)
	}
	// Accept blocks of earlier views from a banned proposer, because a later leader may have to replicate them.
	if a.n.isBanned(b.Header.Proposer) && view >= a.n.leaderView().view {
		return fmt.Errorf("the proposer of height %d is banned for signing two blocks at one height", b.Header.Height)
	}
	// A block beyond the next height may be signed by a member set that this node has not executed yet. Its proposer is
	// checked when the block is executed.
	if s := a.n.membership.Load(); !s.proposer(b) && b.Header.Height <= s.height+1 {
		return fmt.Errorf("height %d is not signed by a member's block key", b.Header.Height)
	}
	if b.Header.Time > ledger.MillisOf(a.n.cfg.Now())+ledger.MaxTimeAhead {
		return fmt.Errorf("height %d is ahead of this node's clock", b.Header.Height)
	}
	for _, tx := range b.Txs {
		if err := ledger.CheckCertificates(tx.Bodies, profile.CheckShape); err != nil {
			return fmt.Errorf("height %d: %w", b.Header.Height, err)
		}
	}
	a.n.warmAhead(b)
	return nil
}

// warmAhead verifies a block's signatures in the background before the block is committed. If no concurrency slot is
// free, it does nothing, and the signatures are verified during execution.
func (n *Node) warmAhead(b *ledger.Block) {
	select {
	case n.warming <- struct{}{}:
	default:
		return
	}
	go func() {
		defer func() { <-n.warming }()
		for _, tx := range b.Txs {
			n.facts.warm(tx)
		}
	}()
}

// Deliver implements order.App (step 4).
func (a app) Deliver(ctx context.Context, o order.Ordered) (order.Members, error) {
	b, err := a.n.parsed.block(o.Block)
	if err != nil {
		a.n.cfg.Log.Warn("a block does not decode", "height", o.Height, "err", err)
		return order.Members{}, order.ErrNoEffect // every member reaches the same result
	}
	if err := a.n.catchUpIfBehind(ctx); err != nil {
		return order.Members{}, err
	}
	err = a.n.run(ctx, func() error {
		if a.log != a.n.machine.Log() {
			return order.ErrNoEffect // the log has been sealed
		}
		if a.n.machine.Outdated() != nil {
			return order.ErrLater
		}
		if err := a.n.step(commit.Deliver{Block: b, Index: o.Index}); err != nil {
			return err
		}
		if a.n.noEffect == b.Hash || a.n.machine.Divergence() != nil {
			return order.ErrNoEffect // a diverged node executes nothing more, so the engine need not keep the block
		}
		return nil
	})
	return order.Members{Set: a.n.members()}, err
}

// Pending implements order.App. It omits blocks of earlier logs, which are not in this orderer's log. It includes
// blocks that a quorum voted for and that were fetched from peers.
func (a app) Pending(ctx context.Context) ([]order.Ordered, error) {
	return onLoop(ctx, a.n, func() (out []order.Ordered, err error) {
		for _, d := range a.n.machine.Above(a.n.machine.Final().Channel().Height) {
			if h := d.Block.Header; h.Log == a.log {
				out = append(out, order.Ordered{Ref: order.Ref{Height: h.Height, Hash: d.Block.Hash, View: h.View}, Index: d.Index, Block: encodeBlock(d.Block)})
			}
		}
		return out, nil
	})
}

// catchUpIfBehind catches up from peers' tiles when more than twice ledger.MaxPending blocks are not final here. The
// leader proposes at most ledger.MaxPending blocks above its own final height, so the other members must be ahead.
func (n *Node) catchUpIfBehind(ctx context.Context) error {
	final, err := onLoop(ctx, n, func() (uint64, error) {
		if n.machine.Pending() <= 2*ledger.MaxPending {
			return 0, errNotNow
		}
		return n.machine.Final().Channel().Height, nil
	})
	if errors.Is(err, errNotNow) {
		return nil
	}
	if err != nil {
		return err
	}
	_, err = app{n: n}.Fetch(ctx, final+1)
	return err
}
