package node

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"time"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/internal/reason"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/commit"
	"github.com/quorate-pki/quorate/ledger/order"
	"github.com/quorate-pki/quorate/ledger/state"
)

// app is the node as its orderer sees it.
type app struct {
	n     *Node
	log   uint64    // that it orders
	start order.Ref // where that begins; zero when it is final for long
}

var _ order.App = app{}

// Last implements order.App.
func (a app) Last() order.Ordered {
	a.n.mu.Lock()
	defer a.n.mu.Unlock()
	if a.start.Height > a.n.final.Height {
		return order.Ordered{Ref: a.start} // executed here, and of no orderer's log
	}
	return a.n.final
}

// Fit implements order.App.
func (a app) Fit(ctx context.Context) error {
	_, err := look(ctx, a.n, func() (struct{}, error) {
		if err := a.n.failed(); err != nil {
			return struct{}{}, err
		}
		if why := a.n.machine.Divergence(); why != nil {
			return struct{}{}, why
		}
		if a.n.suspended() {
			return struct{}{}, reason.New(reason.MemberSuspended, "%q", a.n.cfg.Member)
		}
		if why := a.n.machine.Outdated(); why != nil {
			return struct{}{}, why
		}
		return struct{}{}, a.n.clockWrong()
	})
	return err
}

// clockWrong says that this node's clock is not the others'; a node alone has nothing to compare it with.
func (n *Node) clockWrong() error {
	if n.exchange == nil {
		return nil
	}
	return n.exchange.clocks.wrong(n.cfg.Now(), len(n.members().Members))
}

// Assemble implements order.App (step 2 of the commit path). It waits, and the transactions with it, while proposing
// would be pointless: the last block is not executed, too many are not final, or this node's clock was set back and its
// block would be refused.
func (a app) Assemble(ctx context.Context, prev order.Ref, view uint64, txs [][]byte) (block []byte, ref order.Ref, err error) {
	for {
		err = a.n.run(ctx, func() error {
			block, ref, err = a.n.propose(a.log, prev, view, txs)
			return err
		})
		if !errors.Is(err, errNotNow) {
			return block, ref, err
		}
		select {
		case <-a.n.ticked:
		case <-ctx.Done():
			return nil, order.Ref{}, ctx.Err()
		}
	}
}

var errNotNow = errors.New("not now")

// propose assembles a block if now is the time for one, on the loop.
func (n *Node) propose(log uint64, prev order.Ref, view uint64, txs [][]byte) ([]byte, order.Ref, error) {
	if log != n.machine.Log() {
		return nil, order.Ref{}, fmt.Errorf("log %d is over", log)
	}
	if n.machine.Ordered() || n.machine.Pending() >= ledger.MaxPending || n.ahead() > 0 {
		return nil, order.Ref{}, errNotNow
	}
	return n.assemble(prev, view, txs)
}

// ahead is by how much the newest block's time is further ahead of this node's clock than a block may be; 0 when it is
// not. Time never goes back on the log, so a clock set back by an hour means an hour without new blocks.
func (n *Node) ahead() time.Duration {
	head, now := n.machine.Head().Channel().Time, ledger.MillisOf(n.cfg.Now())
	if head+1 <= now+ledger.MaxTimeAhead {
		return 0
	}
	return time.Duration(head+1-now) * time.Millisecond
}

func (n *Node) assemble(prev order.Ref, view uint64, txs [][]byte) ([]byte, order.Ref, error) {
	if err := n.failed(); err != nil {
		return nil, order.Ref{}, err
	}
	if why := n.machine.Outdated(); why != nil {
		return nil, order.Ref{}, why
	}
	head := n.machine.Head()
	ch := head.Channel()
	if why := n.machine.Divergence(); why != nil {
		return nil, order.Ref{}, why
	}
	if prev.Height < ch.Height { // the other way round, what was delivered last had no effect when its turn came, or a quorum voted for another block
		return nil, order.Ref{}, fmt.Errorf("the orderer builds on height %d, this node is at %d", prev.Height, ch.Height)
	}
	if prev.View == view && prev.Height > ch.Height {
		return nil, order.Ref{}, fmt.Errorf("height %d of view %d, which this member signed, has no effect: it signs no other", prev.Height, view)
	}
	if n.suspended() {
		return nil, order.Ref{}, reason.New(reason.MemberSuspended, "%q", n.cfg.Member)
	}
	now := max(ledger.MillisOf(n.cfg.Now()), ch.Time+1)
	var in []*ledger.Parsed
	seen := map[ledger.Hash]bool{}
	for _, raw := range txs {
		tx, err := n.parsed.submission(raw)
		if err != nil {
			n.cfg.Log.Error("the pool held what does not parse", "err", err)
			continue
		}
		if seen[tx.ID] {
			continue
		}
		no, err := state.CheckTransaction(head, tx, now, n.facts)
		if err != nil {
			return nil, order.Ref{}, err
		}
		if no != nil {
			n.dropped(tx.ID, no)
			continue
		}
		seen[tx.ID] = true // not before: a copy with a wrong signature keeps none out
		in = append(in, tx)
	}
	if len(in) == 0 {
		return nil, order.Ref{}, order.ErrNothing
	}
	members, err := head.Members()
	if err != nil {
		return nil, order.Ref{}, err
	}
	key := n.keyIn(members, ledger.KeyBlock)
	if key == nil {
		return nil, order.Ref{}, fmt.Errorf("this member's block key in member set %d is not here", members.Number)
	}
	log := n.machine.Log()
	var opening []byte
	if log > ch.Log {
		if n.opened == nil || n.opened.Decoded.Log != log {
			return nil, order.Ref{}, fmt.Errorf("how log %d opened is not known here", log)
		}
		opening = n.opened.Opening.Encode() // its first block brings it
	}
	h := &ledger.Header{Version: ledger.HeaderVersion, Channel: ch.Channel, Log: log, Height: ch.Height + 1, View: view, Previous: ch.Header,
		Payload: ledger.PayloadHash(opening, in), Time: now, Proposer: ledger.Sum(ledger.Ed25519SPKI(key.Public().(ed25519.PublicKey)))}
	signed := ledger.SignHeader(h, key)
	return ledger.EncodeBlock(signed, opening, in), order.Ref{Height: h.Height, Hash: signed.Hash(), View: view}, nil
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
	// Blocks of before, that another leader passes on, are history.
	if a.n.isBanned(b.Header.Proposer) && view >= a.n.taker().view {
		return fmt.Errorf("height %d is by a member that signed two blocks for one place", b.Header.Height)
	}
	// Who signs a height that is further than the next here, of a set that this member has not executed, is looked at
	// when it is.
	if s := a.n.stands.Load(); !s.proposer(b) && b.Header.Height <= s.height+1 {
		return fmt.Errorf("height %d is not signed by a member's block key", b.Header.Height)
	}
	if who := a.n.refusedProposer(b, view); who != "" {
		return fmt.Errorf("height %d: %w", b.Header.Height, reason.New(reason.MemberSuspended, "%q proposes it", who))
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

// warmAhead starts checking a block's signatures before it is committed, on free cores. What does not find a free place
// is checked when the block is executed.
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
		return order.Members{}, order.ErrNoEffect // at every member
	}
	if a.n.exchange != nil {
		if err := a.n.keepUp(ctx); err != nil {
			return order.Members{}, err
		}
	}
	err = a.n.run(ctx, func() error {
		if a.log != a.n.machine.Log() {
			return order.ErrNoEffect // the log is over
		}
		if a.n.machine.Outdated() != nil {
			return order.ErrLater
		}
		if err := a.n.step(commit.Deliver{Block: b, Index: o.Index}); err != nil {
			return err
		}
		if why := a.n.machine.Divergence(); why != nil && a.n.exchange == nil {
			return fmt.Errorf("diverged: %w", why) // nobody else has the block: it stays in the orderer's log
		}
		if a.n.noEffect == b.Hash || a.n.machine.Divergence() != nil {
			return order.ErrNoEffect // diverged, it computes nothing more, and the engine need keep nothing for it
		}
		return nil
	})
	return order.Members{Set: a.n.members()}, err
}

// Pending implements order.App. What led to the start of a log is in no orderer's, and what another brought here than
// the orderer is, with a quorum's votes.
func (a app) Pending(ctx context.Context) ([]order.Ordered, error) {
	return look(ctx, a.n, func() (out []order.Ordered, err error) {
		for _, d := range a.n.machine.Above(a.n.machine.Final().Channel().Height) {
			if h := d.Block.Header; h.Log == a.log {
				out = append(out, order.Ordered{Ref: order.Ref{Height: h.Height, Hash: d.Block.Hash, View: h.View}, Index: d.Index, Block: encodeBlock(d.Block)})
			}
		}
		return out, nil
	})
}

// keepUp catches up by tiles when so much is not final here that the others must be further: the leader proposes no
// more than K blocks above what is final for it.
func (n *Node) keepUp(ctx context.Context) error {
	final, err := look(ctx, n, func() (uint64, error) {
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
