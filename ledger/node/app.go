package node

import (
	"context"
	"errors"
	"fmt"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/order"
)

// app adapts the node to order.App, the interface through which the orderer builds, validates and delivers blocks.
type app struct {
	cfg      *Config
	loop     *loop
	facts    *factCache
	parsed   *parseCache
	waiters  *waiters
	roster   *roster
	peers    *peers
	keyring  *keyring
	evidence *evidence
	ordering *ordering
	driver   *driver
	catchUp  *catchUp

	warming chan struct{} // concurrency slots for warmAhead
	log     uint64        // number of the log being ordered
	start   order.Ref     // block that the log starts after; zero if the log already has final blocks
}

var _ order.App = app{}

// Last implements order.App.
func (a app) Last() order.Ordered {
	last := a.driver.lastFinal()
	if a.start.Height > last.Height {
		return order.Ordered{Ref: a.start} // executed here, but not in any orderer's log
	}
	return last
}

// Fit implements order.App.
func (a app) Fit(ctx context.Context) error {
	if err := a.driver.fit(ctx); err != nil {
		return err
	}
	return a.peers.clockWrong()
}

var errNotNow = errors.New("not now")

// Validate implements order.App. It checks a leader's block before this member stores it.
func (a app) Validate(_ context.Context, view uint64, raw []byte) error {
	b, err := a.parsed.block(raw)
	if err != nil {
		return err
	}
	if b.Header.View != view {
		return fmt.Errorf("a block of view %d in view %d", b.Header.View, view)
	}
	if b.Header.Log != a.log {
		return fmt.Errorf("a block of log %d in log %d", b.Header.Log, a.log)
	}
	// Accept blocks of earlier views from an excluded proposer, because a later leader may have to replicate them.
	if a.evidence.isExcluded(b.Header.Proposer) && view >= a.ordering.leaderView().view {
		return fmt.Errorf("the proposer of height %d is excluded for signing two blocks at one height", b.Header.Height)
	}
	// A block beyond the next height may be signed by a member set that this node has not executed yet. Its proposer is
	// checked when the block is executed.
	if s := a.roster.sets.Load(); !s.proposer(b) && b.Header.Height <= s.height+1 {
		return fmt.Errorf("height %d is not signed by a member's block key", b.Header.Height)
	}
	if b.Header.Time > ledger.MillisOf(a.cfg.Now())+ledger.MaxTimeAhead {
		return fmt.Errorf("height %d is ahead of this node's clock", b.Header.Height)
	}
	for _, tx := range b.Txs {
		if err := checkCertificates(tx); err != nil {
			return fmt.Errorf("height %d: %w", b.Header.Height, err)
		}
	}
	a.warmAhead(b)
	return nil
}

// warmAhead verifies a block's signatures in the background before the block is committed. If no concurrency slot is
// free, it does nothing, and the signatures are verified during execution.
func (a app) warmAhead(b *ledger.Block) {
	select {
	case a.warming <- struct{}{}:
	default:
		return
	}
	go func() {
		defer func() { <-a.warming }()
		for _, tx := range b.Txs {
			a.facts.warm(tx)
		}
	}()
}

// Deliver implements order.App. It passes an ordered block to the commit machine.
func (a app) Deliver(ctx context.Context, o order.Ordered) (order.Members, error) {
	b, err := a.parsed.block(o.Block)
	if err != nil {
		a.cfg.Log.Warn("a block does not decode", "height", o.Height, "err", err)
		return order.Members{}, order.ErrNoEffect // every member reaches the same result
	}
	if err := a.catchUp.ifBehind(ctx); err != nil {
		return order.Members{}, err
	}
	err = a.driver.deliver(ctx, a.log, b, o.Index)
	return order.Members{Set: a.roster.members()}, err
}

// Pending implements order.App. It omits blocks of earlier logs, which are not in this orderer's log. It includes
// blocks that a quorum voted for and that were fetched from peers.
func (a app) Pending(ctx context.Context) ([]order.Ordered, error) {
	return a.driver.pendingBlocks(ctx, a.log)
}

// Fetch implements order.App.
func (a app) Fetch(ctx context.Context, atLeast uint64) (order.Ordered, error) {
	if err := a.catchUp.until(ctx, func() bool { return a.Last().Height >= atLeast }); err != nil {
		return order.Ordered{}, err
	}
	return a.Last(), nil
}
