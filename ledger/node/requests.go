package node

import (
	"context"
	"fmt"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/commit"
	"github.com/quorate-pki/quorate/ledger/order"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// This file has what other goroutines ask of the driver. Each method that takes a context waits for the loop.

// lastFinal returns the last block in the index.
func (d *driver) lastFinal() order.Ordered { return *d.last.Load() }

// finalState returns the final state. The caller may read only its size.
func (d *driver) finalState(ctx context.Context) (*state.State, error) {
	return onLoop(ctx, d.loop, func() (*state.State, error) { return d.machine.Final(), nil })
}

// feed passes one input to the machine.
func (d *driver) feed(ctx context.Context, in commit.Input) error {
	return d.loop.run(ctx, func() error { return d.step(in) })
}

// receive passes a peer's messages to the machine.
func (d *driver) receive(ctx context.Context, inputs []commit.Input) error {
	return d.loop.run(ctx, func() error {
		if !d.maySign {
			return ledger.ErrBusy // the peer will retry
		}
		for _, in := range inputs {
			if err := d.step(in); err != nil {
				return err
			}
		}
		return nil
	})
}

// startSigning lets the member sign. The blocks in begun are those that the open log starts with, and they precede all
// blocks from the orderer.
func (d *driver) startSigning(ctx context.Context, begun []*ledger.Block) error {
	return d.loop.run(ctx, func() error {
		d.maySign = true
		d.minSignSize = max(d.minSignSize, d.peers.heads.size())
		d.cfg.Log.Info("this member has started signing", "least", d.minSignSize)
		d.machine.SignFrom(d.minSignSize)
		for _, b := range begun {
			if err := d.step(commit.Deliver{Block: b}); err != nil {
				return err
			}
		}
		return d.step(d.tick())
	})
}

// openLog returns the number of the open log.
func (d *driver) openLog(ctx context.Context) (uint64, error) {
	return onLoop(ctx, d.loop, func() (uint64, error) { return d.machine.Log(), d.failure.cause() })
}

// fit returns why this member can execute no further block, or nil.
func (d *driver) fit(ctx context.Context) error {
	return d.loop.run(ctx, func() error {
		if err := d.failure.cause(); err != nil {
			return err
		}
		if err := d.machine.Divergence(); err != nil {
			return err
		}
		return d.machine.Outdated()
	})
}

// draft permits the block after prev, or returns errNotNow. The caller must release the draft.
func (d *driver) draft(ctx context.Context, log uint64, prev order.Ref, view uint64) (draft, error) {
	next := draft{log: log, view: view}
	err := d.loop.run(ctx, func() (err error) {
		d.noticeClockStep()
		if err := d.mayPropose(log, prev, view); err != nil {
			return err
		}
		if log > d.machine.Head().Channel().Log {
			if d.opened == nil || d.opened.Decoded.Log != log {
				return fmt.Errorf("this node has not received the opening of log %d", log)
			}
			next.opening = d.opened.Opening.Encode()
		}
		next.tip, err = d.tips.acquire()
		return err
	})
	return next, err
}

// takeStatement passes a crash statement with verified signatures to the guard.
func (d *driver) takeStatement(ctx context.Context, tx *ledger.Parsed, a *ledger.CrashStatement) error {
	_, err := onLoop(ctx, d.loop, func() (struct{}, error) {
		head := d.machine.Head()
		if a.Height <= head.Channel().Height {
			return struct{}{}, nil // the block has been executed meanwhile, so the next one decides
		}
		defer d.updateTip()
		return struct{}{}, d.guard.acceptStatement(d.progress(), head, d.machine.Memory(), tx, a)
	})
	return err
}

// lastCosignature returns a bundle with the newest known cosignature of a cosigner, if there is one.
func (d *driver) lastCosignature(ctx context.Context, name string) (bundle, error) {
	return onLoop(ctx, d.loop, func() (bundle, error) {
		var answer bundle
		if cp, sig, ok := d.machine.Trace(name); ok {
			answer.Notes = append(answer.Notes, tlog.FormatNote(cp, []tlog.Signature{sig}))
		}
		return answer, nil
	})
}

// highestVote returns the highest height at which this node has seen a vote of a member.
func (d *driver) highestVote(ctx context.Context, name string) (uint64, error) {
	return onLoop(ctx, d.loop, func() (uint64, error) {
		var keys []ledger.Hash
		for _, set := range d.roster.sets.Load().known {
			if row := set.ByName(name); row != nil {
				keys = append(keys, ledger.Sum(row.Keys[ledger.KeyBlock]))
			}
		}
		return d.machine.VotedTo(keys), nil
	})
}

// memberLinks returns the final member sets from a number onwards.
func (d *driver) memberLinks(ctx context.Context, from uint64) ([]ledger.MemberSetLink, error) {
	return onLoop(ctx, d.loop, func() ([]ledger.MemberSetLink, error) {
		return d.machine.Final().MemberLinks(from), nil
	})
}

// block returns a block that is not yet final, or ledger.ErrNotFound.
func (d *driver) block(ctx context.Context, hash ledger.Hash) (*ledger.Block, error) {
	return onLoop(ctx, d.loop, func() (*ledger.Block, error) {
		for _, p := range d.machine.Above(d.machine.Final().Channel().Height) {
			if p.Block.Hash == hash {
				return p.Block, nil
			}
		}
		return nil, ledger.ErrNotFound
	})
}

// deliver passes a block from a log's orderer to the machine. Its errors are those of order.App.Deliver.
func (d *driver) deliver(ctx context.Context, log uint64, b *ledger.Block, index uint64) error {
	return d.loop.run(ctx, func() error {
		if log != d.machine.Log() {
			return order.ErrNoEffect // the log has been sealed
		}
		if d.machine.Outdated() != nil {
			return order.ErrLater
		}
		if err := d.step(commit.Deliver{Block: b, Index: index}); err != nil {
			return err
		}
		if d.noEffect == b.Hash || d.machine.Divergence() != nil {
			return order.ErrNoEffect // a diverged node executes nothing more, so the engine need not keep the block
		}
		return nil
	})
}

// pendingBlocks returns the blocks of a log that are not yet final.
func (d *driver) pendingBlocks(ctx context.Context, log uint64) ([]order.Ordered, error) {
	return onLoop(ctx, d.loop, func() (out []order.Ordered, err error) {
		for _, next := range d.machine.Above(d.machine.Final().Channel().Height) {
			if h := next.Block.Header; h.Log == log {
				out = append(out, order.Ordered{
					Ref:   order.Ref{Height: h.Height, Hash: next.Block.Hash, View: h.View},
					Index: next.Index,
					Block: encodeBlock(next.Block),
				})
			}
		}
		return out, nil
	})
}
