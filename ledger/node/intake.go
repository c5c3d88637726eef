package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/internal/share"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/node/final"
	"github.com/quorate-pki/quorate/ledger/order"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/reason"
)

// intake checks the transactions of clients and peers, passes them to the orderer, and waits for their results. It runs
// beside the loop, and is safe for concurrent use.
type intake struct {
	cfg      *Config
	store    *final.Store
	loop     *loop
	tips     *tips
	facts    *factCache
	parsed   *parseCache
	backlog  *order.Backlog
	waiters  *waiters
	failure  *failure
	ordering *ordering
	driver   *driver

	turns      *share.Turns
	limiter    *limiter
	shortLived *limiter // of the revocations that limiter has refused and that expire within shortLife
}

// errOrdered means that a block already has a transaction with the same id, and that the node cannot verify this copy
// any more. The result of that block is the answer.
var errOrdered = fmt.Errorf("%w: the transaction is already in a block", ledger.ErrBusy)

// submit checks a client's transaction, passes it to the leader, and waits until its result is final.
func (in *intake) submit(ctx context.Context, submission []byte) (ledger.Result, error) {
	tx, err := in.parseInTurn(ctx, submission)
	if err != nil {
		return ledger.Result{}, err
	}
	// Register before looking up the result, so that a result that becomes final in between is not missed.
	wait := in.waiters.wait(tx.ID)
	defer in.waiters.forget(tx.ID, wait)
	if done, err := in.store.Result(ctx, tx.ID); !errors.Is(err, ledger.ErrNotFound) {
		return done, err
	}
	it, err := in.acceptFromClient(ctx, tx, submission)
	var giveUp <-chan time.Time
	switch {
	case errors.Is(err, errOrdered):
	case err != nil:
		return ledger.Result{}, err
	default:
		err = in.ordering.submit(ctx, it)
		// A leader may be dishonest, or one of the two may be behind, so only this node's own check can refuse.
		if _, refused := reason.CodeOf(err); refused && !errors.Is(err, order.ErrBusy) {
			in.recheck(ctx, it)
		} else if err != nil {
			giveUp = time.After(in.cfg.resendInterval()) // A client need not notice a change of leader.
		}
	}
	select {
	case a := <-wait:
		return a.result, a.err
	case <-giveUp:
		return ledger.Result{}, fmt.Errorf("%w: %v", ledger.ErrBusy, err)
	case <-ctx.Done():
		return ledger.Result{}, fmt.Errorf("waiting for finality: %w", ctx.Err())
	}
}

// acceptFromClient checks a client's transaction, and keeps it in the backlog.
func (in *intake) acceptFromClient(ctx context.Context, tx *ledger.Parsed, raw []byte) (order.Item, error) {
	it, err := in.accept(ctx, tx, raw, true)
	if err != nil {
		return it, err
	}
	return it, in.hold(it)
}

// hold keeps an accepted transaction in the backlog, even after its client has gone. It returns ledger.ErrBusy if the
// backlog is full and the transaction belongs to its largest sender.
func (in *intake) hold(it order.Item) error {
	dropped := in.backlog.Add(it, in.cfg.Now())
	full := fmt.Errorf("%w: too many transactions of this sender are waiting", ledger.ErrBusy)
	for _, id := range dropped {
		in.waiters.answer(id, answer{err: full})
	}
	if slices.Contains(dropped, it.ID) {
		return full
	}
	// The loop removes a transaction after it has published the result. It may have done so just before Add.
	in.settleIfFinal(it.ID)
	return nil
}

// settleIfFinal answers the clients of a transaction whose result readers can see, and reports whether it is one.
func (in *intake) settleIfFinal(id ledger.Hash) bool {
	res, err := in.store.Result(context.Background(), id)
	if err != nil {
		return false
	}
	in.waiters.answer(id, answer{result: res})
	return true
}

// recheck reports whether a held transaction should be sent to the leader. If it has become invalid, recheck removes it
// from the backlog and answers its clients.
func (in *intake) recheck(ctx context.Context, it order.Item) bool {
	if in.settleIfFinal(it.ID) {
		return false
	}
	_, err := in.acceptFromPeer(ctx, it.Raw)
	if why, refused := errors.AsType[*reason.Error](err); refused {
		in.waiters.answer(it.ID, answer{err: why})
	}
	return err == nil
}

// acceptFromPeer is like accept, for a transaction that some member has already taken from a client.
func (in *intake) acceptFromPeer(ctx context.Context, raw []byte) (order.Item, error) {
	tx, err := in.parseInTurn(ctx, raw)
	if err != nil {
		return order.Item{}, err
	}
	return in.accept(ctx, tx, raw, false)
}

// accept rejects a transaction that would produce no log entry. Otherwise it verifies the signatures on all cores, and
// returns what a queue must know. Only a client's transaction must pass this node's limits. An honest leader takes
// every valid one from a member, because that member would otherwise wait in vain and let statuses go stale.
func (in *intake) accept(ctx context.Context, tx *ledger.Parsed, raw []byte, fromClient bool) (order.Item, error) {
	it := itemOf(tx, raw)
	var statement *ledger.CrashStatement
	err := in.onTip(ctx, tx, func(t *tip) (err error) {
		head := t.headState(ctx)
		if err := in.checkRunning(t, head); err != nil {
			return err
		}
		statement = ledger.CrashStatementOf(tx)
		if statement != nil && statement.Height > head.Channel().Height {
			return refusalOr(head.CheckStatementSignatures(tx, in.facts.forState()))
		}
		if statement == nil { // A statement that the ledger awaits never expires.
			it.Expires = tx.Tx.Expires
		}
		statement = nil
		if head, err = in.authenticate(ctx, t, tx); err != nil {
			return err
		}
		// Only now may the node decode all bodies, which an anonymous sender could make costly.
		it.Revokes = ledger.Revokes(tx)
		if t.haltedAt > 0 && !it.Revokes && ledger.CrashStatementOf(tx) == nil {
			return reason.New(reason.Halted, "%s halted at height %d", in.cfg.Member, t.haltedAt)
		}
		if fromClient {
			if err := in.checkLimits(head, tx); err != nil {
				return err
			}
		}
		if err := checkCertificates(tx); err != nil {
			return err
		}
		in.facts.warm(tx)
		it.Sender, err = senderOf(head, tx, in.cfg.blockTime(head), in.facts)
		return err
	})
	if err != nil {
		return it, err
	}
	if statement == nil {
		return it, nil
	}
	return it, in.driver.takeStatement(ctx, tx, statement)
}

// checkRunning returns why this node accepts no transactions at all, or nil. head is the newest state of t.
func (in *intake) checkRunning(t *tip, head *state.State) error {
	if err := in.failure.cause(); err != nil {
		return fmt.Errorf("%w: %w", ledger.ErrStopping, err)
	}
	if t.divergence != nil {
		return reason.New(reason.Diverged, "%v", t.divergence)
	}
	if why := head.CheckProtocolVersion(); why != nil {
		return fmt.Errorf("%w: %w", ledger.ErrStopping, why) // another member may accept it
	}
	return nil
}

// authenticate returns the state after which a transaction would get a log entry, or why it would get none. That is the
// final state if a block that is not final has the transaction already. The node must then hold it too, because that
// block may never become final.
func (in *intake) authenticate(ctx context.Context, t *tip, tx *ledger.Parsed) (*state.State, error) {
	on := t.headState(ctx)
	ordered, err := on.Applied(tx.ID)
	if err != nil {
		return nil, err
	}
	if ordered != nil {
		on = t.finalState(ctx)
	}
	refusal, err := state.CheckTransaction(on, tx, in.cfg.blockTime(on), in.facts.forState())
	if refusal != nil && ordered != nil {
		return nil, errOrdered
	}
	return on, refusalOr(refusal, err)
}

// checkLimits applies the rate limits and the allowance to a client's transaction.
func (in *intake) checkLimits(head *state.State, tx *ledger.Parsed) error {
	now := in.cfg.blockTime(head)
	// If any signer is entitled, registered keys are not rate-limited.
	answered := slices.ContainsFunc(tx.Tx.Signers, head.Entitled)
	for _, id := range tx.Tx.Signers {
		if answered && head.Registered(id) || memberRelays(head, tx, id) || in.limiter.take(id, tx.ID, in.cfg.Now()) {
			continue
		}
		revokes, err := state.RevokesSomething(head, tx, now, in.facts.forState())
		if err != nil {
			return err
		}
		if !revokes {
			return reason.New(reason.RateLimited, "key %x", id)
		}
		if tx.Tx.Expires.Time().Sub(now.Time()) < shortLife && !in.shortLived.take(id, tx.ID, in.cfg.Now()) {
			return reason.New(reason.RateLimited, "key %x has sent too many revocations that expire within %s; sign one with a later expiry", id, shortLife)
		}
		break
	}
	return refusalOr(state.CheckAllowance(head, tx, now, in.facts.forState()))
}

// checkCertificates rejects a transaction that carries something else instead of a certificate, such as a private key,
// because the orderer stores even the operations that execution refuses.
func checkCertificates(tx *ledger.Parsed) error {
	return ledger.CheckCertificates(tx.Bodies, profile.CheckShape)
}

// itemOf returns the parts of a queue's item that do not depend on the state. raw is the encoding of tx.
func itemOf(tx *ledger.Parsed, raw []byte) order.Item {
	return order.Item{ID: tx.ID, Raw: raw, Weight: tx.Weight(), Work: tx.Tx.TotalWork()}
}

// senderOf returns the shares that an authenticated transaction counts against after the state s. A device counts for
// the organisation that endorses it, so that a vendor gains nothing from the keys of devices that it has sold.
func senderOf(s *state.State, tx *ledger.Parsed, now ledger.Millis, facts state.Facts) (order.Sender, error) {
	a, err := s.Sender(tx, now, facts)
	if err != nil {
		return order.Sender{}, err
	}
	org := a.Org
	if a.Keys == state.DeviceKeys {
		org = a.Vendor
	}
	return order.Sender{Org: string(org[:]), Account: string(a.Org[:]) + string(a.Keys),
		Key: string(tx.Tx.Signers[0][:]), Device: a.Keys == state.DeviceKeys}, nil
}
