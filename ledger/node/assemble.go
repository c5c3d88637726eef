package node

import (
	"context"
	"crypto"
	"crypto/ed25519"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/order"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/reason"
)

// Assemble implements order.App. It blocks while a proposal would be pointless: the
// previous block is not yet executed, too many blocks are not yet final, or this node's clock is behind the log or
// ahead of a quorum's clocks.
func (a app) Assemble(ctx context.Context, prev order.Ref, view uint64, txs order.Source) ([]byte, order.Ref, error) {
	for {
		block, ref, err := a.propose(ctx, a.log, prev, view, txs)
		if !errors.Is(err, errNotNow) {
			return block, ref, err
		}
		select {
		case <-a.driver.ticked:
		case <-ctx.Done():
			return nil, order.Ref{}, ctx.Err()
		}
	}
}

// A draft is the loop's permission to sign the block that follows a tip.
type draft struct {
	*tip
	log, view uint64
	opening   []byte // nil unless the block is the first of its log
}

// propose assembles a block, or returns errNotNow if the caller must wait. The loop only decides whether this member
// may propose. The calling goroutine checks the transactions.
func (a app) propose(ctx context.Context, log uint64, prev order.Ref, view uint64,
	txs order.Source) ([]byte, order.Ref, error) {
	d, err := a.driver.draft(ctx, log, prev, view)
	if err != nil {
		return nil, order.Ref{}, err
	}
	defer d.Release()
	return a.assemble(ctx, d, txs)
}

// assemble builds and signs a block from the transactions that are still valid.
func (a app) assemble(ctx context.Context, d draft, txs order.Source) ([]byte, order.Ref, error) {
	head := d.headState(context.Background())
	members, err := head.Members()
	if err != nil {
		return nil, order.Ref{}, err
	}
	// Block times must increase, even if this clock is behind that of the previous leader.
	ch := head.Channel()
	now := a.cfg.blockTime(head)
	// A block that is dated ahead would stay in this member's Raft log, and the others would refuse it until that date.
	if now > max(ch.Time, a.peers.clocks.quorumTime(members, now))+ledger.MaxTimeAhead {
		return nil, order.Ref{}, errNotNow
	}
	in, err := a.stillValid(head, txs, now)
	if err != nil {
		return nil, order.Ref{}, err
	}
	key := a.keyring.keyIn(members, ledger.KeyBlock)
	if key == nil {
		return nil, order.Ref{}, fmt.Errorf("this node lacks its block key for member set %d", members.Number)
	}
	proposer := ledger.Sum(ledger.Ed25519SPKI(key.Public().(ed25519.PublicKey)))
	wasted, err := state.WouldWaste(head, proposer, in, now, a.facts.forState())
	if err != nil {
		return nil, order.Ref{}, err
	}
	for _, r := range wasted {
		a.waiters.dropped(r.ID, r.Why)
		in = slices.DeleteFunc(in, func(tx *ledger.Parsed) bool { return tx.ID == r.ID })
	}
	if len(in) == 0 {
		return nil, order.Ref{}, order.ErrNothing
	}
	h := &ledger.Header{Version: ledger.HeaderVersion, Channel: ch.Channel, Log: d.log, Height: ch.Height + 1,
		View: d.view, Previous: ch.Header, Payload: ledger.PayloadHash(d.opening, in), Time: now, Proposer: proposer}
	signed, err := a.signHeader(ctx, h, key)
	if err != nil {
		return nil, order.Ref{}, fmt.Errorf("signing height %d: %w", h.Height, err)
	}
	return ledger.EncodeBlock(signed, d.opening, in), order.Ref{Height: h.Height, Hash: signed.Hash(), View: d.view},
		nil
}

// signHeader signs h. It asks a key outside the process on the loop, so that a leader whose key hangs gives way.
func (a app) signHeader(ctx context.Context, h *ledger.Header, key crypto.Signer) (ledger.SignedHeader, error) {
	if _, outside := key.(retryingKey); outside {
		return onLoop(ctx, a.loop, func() (ledger.SignedHeader, error) { return h.Sign(key) })
	}
	return h.Sign(key)
}

// stillValid takes a block of transactions that would get a log entry after head, and answers the clients of those that
// the queue discards. It returns order.ErrNothing if none is left.
func (a app) stillValid(head *state.State, txs order.Source, now ledger.Millis) ([]*ledger.Parsed, error) {
	valid := map[ledger.Hash]*ledger.Parsed{}
	items, err := txs(func(it order.Item) (order.Sender, error) {
		tx, err := a.checkQueued(head, it, now)
		if err != nil {
			return order.Sender{}, err
		}
		valid[it.ID] = tx
		return senderOf(head, tx, now, a.facts.forState())
	})
	if err != nil {
		return nil, err
	}
	var in []*ledger.Parsed
	seen := map[ledger.Hash]bool{} // A member may send a transaction again while its block is being filled.
	for _, it := range items {
		tx := valid[it.ID]
		if !seen[tx.ID] {
			seen[tx.ID] = true
			in = append(in, tx)
		}
	}
	if len(in) == 0 {
		return nil, order.ErrNothing
	}
	return in, nil
}

// checkQueued parses and checks a transaction for the block after head. Its errors are those of an order.Check.
func (a app) checkQueued(head *state.State, it order.Item, now ledger.Millis) (*ledger.Parsed, error) {
	if it.Expires != 0 && it.Expires <= now {
		a.waiters.dropped(it.ID, reason.New(reason.Expired, "at %s", it.Expires.Time().UTC().Format(time.RFC3339Nano)))
		return nil, order.ErrExpired
	}
	tx, err := a.parsed.submission(it.Raw)
	if err != nil {
		a.cfg.Log.Error("dropping a queued transaction that does not parse", "err", err)
		return nil, order.ErrInvalid
	}
	refusal, err := state.CheckTransaction(head, tx, now, a.facts.forState())
	if err != nil {
		return nil, err
	}
	if refusal != nil {
		a.waiters.dropped(tx.ID, refusal)
		return nil, order.ErrInvalid
	}
	return tx, nil
}
