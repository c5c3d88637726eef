package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/internal/share"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/node/final"
	"github.com/quorate-pki/quorate/ledger/node/pending"
	"github.com/quorate-pki/quorate/ledger/order"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/reason"
)

// intake checks the transactions of clients and peers, passes them to the orderer, and waits for their results. It runs
// beside the loop, and is safe for concurrent use.
type intake struct {
	cfg         *Config
	store       *final.Store
	loop        *loop
	tasks       *tasks
	tips        *tips
	facts       *factCache
	parsed      *parseCache
	pause       *callPause
	idle        *idleWatch
	revocations *pending.Revocations
	waiters     *waiters
	failure     *failure
	peers       *peers
	ordering    *ordering
	driver      *driver

	turns   *share.Turns
	limiter *limiter
}

// submit performs steps 1 and 9 of the commit path.
func (in *intake) submit(ctx context.Context, submission []byte) (ledger.Result, error) {
	var tx *ledger.Parsed
	err := in.inTurn(ctx, len(submission), func() (err error) {
		if tx, err = in.parsed.submission(submission); err != nil || !ledger.Revokes(tx) || urgent(tx) {
			return err
		}
		return reason.New(reason.TooLarge, "the transaction mixes revocations with other operations and has "+
			"%d operations (limit %d); submit the revocations separately", len(tx.Bodies), maxMixed)
	})
	if err != nil {
		return ledger.Result{}, err
	}
	res, err := in.submitAndWait(ctx, tx, submission)
	if _, refused := errors.AsType[*reason.Error](err); err != nil && !refused && in.revocations.Visible(tx.ID) {
		if gone := ctx.Err(); gone != nil {
			return ledger.Result{}, fmt.Errorf("%w: %w", ledger.ErrRevocationPending, gone)
		}
		// Do not wrap err, which would suggest that nothing was accepted.
		return ledger.Result{}, fmt.Errorf("%w (%v)", ledger.ErrRevocationPending, err)
	}
	return res, err
}

// submitAndWait records tx as pending if it is a revocation, submits it to the orderer, and waits for the final result.
func (in *intake) submitAndWait(ctx context.Context, tx *ledger.Parsed, submission []byte) (ledger.Result, error) {
	// Register before looking up the result, so that a result that becomes final in between is not missed.
	wait := in.waiters.wait(tx.ID)
	defer in.waiters.forget(tx.ID, wait)
	if done, err := in.store.Result(ctx, tx.ID); err == nil || !errors.Is(err, ledger.ErrNotFound) {
		return done, err
	}
	if err := in.accept(ctx, tx); err != nil {
		return ledger.Result{}, err
	}
	in.waiters.markValid(tx.ID)
	switch x, err := in.addRevocation(ctx, tx, submission); {
	case err != nil:
		return ledger.Result{}, err
	case x != nil:
		in.peers.broadcastRevocation(submission) // the peers write their copies in parallel
		if err := in.persistRevocation(ctx, x); err != nil {
			return ledger.Result{}, err
		}
	}
	leader := in.ordering.leaderView()
	if err := in.submitToOrderer(ctx, tx, submission); err != nil {
		return ledger.Result{}, err
	}
	// Vary the period by transaction, so that no periodic event coincides with every attempt.
	again := time.NewTicker(leaderCheckInterval + time.Duration(tx.ID[0])*time.Millisecond)
	defer again.Stop()
	for rounds := 1; ; rounds++ {
		select {
		case a := <-wait:
			return a.result, a.err
		case <-again.C:
			// The leader may have changed or lost the transaction. Only a block shows that a leader has accepted it.
			if now := in.ordering.leaderView(); now != leader || rounds%resubmit == 0 {
				leader = now
				if why, refused := errors.AsType[*reason.Error](in.submitToOrderer(ctx, tx, submission)); refused {
					return ledger.Result{}, why
				}
			}
		case <-ctx.Done():
			return ledger.Result{}, fmt.Errorf("waiting for finality: %w", ctx.Err())
		}
	}
}

// addRevocation records tx as a pending revocation if the ledger would accept it. It returns nil if tx revokes nothing
// or is already pending, and ledger.ErrBusy if a limit is reached. Readers see the revocation once persistRevocation
// has written it.
func (in *intake) addRevocation(ctx context.Context, tx *ledger.Parsed, raw []byte) (*pending.Revocation, error) {
	if !ledger.Revokes(tx) {
		return nil, nil
	}
	var x *pending.Revocation
	err := in.onTip(ctx, tx, func(t *tip) (err error) {
		head := t.headState(context.WithoutCancel(ctx)) // The check completes even if the client has gone.
		if x, err = in.revocations.Examine(head, tx, raw); err == nil {
			x, err = in.revocations.Take(x)
		}
		return err
	})
	if _, refused := errors.AsType[*reason.Error](err); refused {
		return nil, nil // it is already committed, or revokes nothing
	}
	// The loop removes a revocation after it has published the result. It may have done so just before Take.
	if x != nil && in.revocations.Decided(tx.ID) {
		in.revocations.Remove(tx.ID)
		return nil, nil
	}
	return x, err
}

// persistRevocation writes a pending revocation to disk, and so shows it to readers. The write continues even if ctx
// ends.
func (in *intake) persistRevocation(ctx context.Context, x *pending.Revocation) error {
	done := make(chan error, 1)
	write := func() {
		err := in.revocations.Write(x)
		if err != nil {
			err = fmt.Errorf("%w: %w", ledger.ErrStopping, in.failure.fail(err))
		}
		done <- err
	}
	if !in.tasks.start(write) {
		return ledger.ErrStopping
	}
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return fmt.Errorf("storing a pending revocation: %w", ctx.Err())
	}
}

// submitToOrderer passes a transaction to the orderer. If the leader refuses it, this node checks it again and returns
// only its own result. The leader may be dishonest, or one of the two may be behind, so the client keeps waiting unless
// this node refuses it too.
func (in *intake) submitToOrderer(ctx context.Context, tx *ledger.Parsed, submission []byte) error {
	in.idle.note(overdue{from: in.cfg.Member, tx: tx, raw: submission}, in.cfg.Now())
	err := in.ordering.submit(ctx, submission)
	switch why, refused := errors.AsType[*reason.Error](err); {
	case err == nil:
		return nil
	case errors.Is(err, order.ErrBusy):
		return fmt.Errorf("%w: %v", ledger.ErrBusy, err)
	case refused:
		in.cfg.Log.Debug("the leader refuses a transaction", "id", tx.ID, "why", why)
		return in.accept(ctx, tx)
	}
	return fmt.Errorf("%w: %w", ledger.ErrStopping, err)
}

const (
	// interval between leader checks of a waiting transaction, plus up to 255 ms
	leaderCheckInterval = 150 * time.Millisecond
	resubmit            = 8 // leader checks after which the transaction is resubmitted anyway
)

// accept rejects a transaction that would produce no log entry. Otherwise it verifies the signatures on all cores
// before the transaction is queued.
func (in *intake) accept(ctx context.Context, tx *ledger.Parsed) error {
	return in.acceptFrom(ctx, tx, false)
}

// acceptFrom is like accept, for a transaction from a client or a peer.
func (in *intake) acceptFrom(ctx context.Context, tx *ledger.Parsed, fromPeer bool) error {
	var statement *ledger.CrashStatement
	err := in.onTip(ctx, tx, func(t *tip) error {
		head := t.headState(ctx)
		if err := cmp.Or(checkBulkRevocations(tx), in.checkRunning(t, head)); err != nil {
			return err
		}
		statement = nil
		switch a := ledger.CrashStatementOf(tx); {
		case a != nil && a.Height > head.Channel().Height:
			statement = a
			return refusalOr(head.CheckStatementSignatures(tx, in.facts.forState()))
		case a == nil && t.haltedAt > 0 && !ledger.Revokes(tx):
			return reason.New(reason.Halted, "%s halted at height %d", in.cfg.Member, t.haltedAt)
		}
		return in.acceptable(head, tx, fromPeer)
	})
	if err != nil || statement == nil {
		return err
	}
	return in.driver.takeStatement(ctx, tx, statement)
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

// checkRekeys returns ledger.ErrBusy if tx rekeys a device whose key has a pending revocation.
func (in *intake) checkRekeys(tx *ledger.Parsed) error {
	if in.revocations.RekeysRevokedKey(tx) {
		return fmt.Errorf("%w: the device's current key has a pending revocation", ledger.ErrBusy)
	}
	return nil
}

// acceptable returns why a transaction cannot be accepted after the state head. Otherwise it verifies the signatures of
// the certificates, and returns nil.
func (in *intake) acceptable(head *state.State, tx *ledger.Parsed, fromPeer bool) error {
	refusal, err := state.CheckTransaction(head, tx, in.cfg.blockTime(head), in.facts.forState())
	switch {
	case err != nil:
		return err
	case refusal != nil && refusal.Code == reason.Replayed:
		return nil // it is committed but not yet final, so wait for its result
	case refusal != nil:
		return refusal
	}
	if err := in.checkRekeys(tx); err != nil {
		return err
	}
	// If any signer is entitled, registered keys are not rate-limited.
	answered := slices.ContainsFunc(tx.Tx.Signers, head.Entitled)
	for _, id := range tx.Tx.Signers {
		if answered && head.Registered(id) || memberRelays(head, tx, id) || in.limiter.take(id, tx.ID, in.cfg.Now()) {
			continue
		}
		revoked, err := in.revocations.First(head, tx)
		if err != nil {
			return err
		}
		if revoked == 0 {
			return reason.New(reason.RateLimited, "key %x", id)
		}
	}
	// A peer gets all that a block allows, because a member stops following a leader that refuses its pending
	// revocation.
	if !fromPeer {
		if refusal, err = state.CheckAllowance(head, tx, in.cfg.blockTime(head), in.facts.forState()); refusal != nil {
			return refusal
		}
	}
	if err != nil {
		return err
	}
	if urgent(tx) {
		in.pause.note(tx.ID)
	}
	in.facts.warm(tx)
	return nil
}

// poolAccount returns the account that a transaction counts against in the pool: that of its signer's organisation in
// the final state. Admins have a second account, so that stolen keys cannot crowd out their own revocation.
// Transactions whose organisation is unknown share one account.
func (in *intake) poolAccount(raw []byte) string {
	tx, err := in.parsed.submission(raw)
	if err != nil {
		return ""
	}
	v, err := in.store.Acquire()
	if err != nil {
		return ""
	}
	defer v.Release()
	who, err := v.State.On(v.Scanner(context.Background())).Sender(tx, in.cfg.blockTime(v.State), in.facts)
	switch {
	case err != nil || who.Org.IsZero():
		return ""
	case who.Keys == state.LineKeys || who.Keys == state.DeviceKeys || who.Keys == state.WeakKeys:
		return who.Org.String()
	}
	return who.Org.String() + "/admins"
}

// maxMixed is the maximum number of operations in a transaction that both revokes and does something else, such as
// publishing a replacement certificate. A higher limit would let a factory's bulk load use the urgent lane. Using the
// normal lane instead would make a busy leader appear to withhold the revocation.
const maxMixed = 16

// checkBulkRevocations rejects a transaction that has too many bulk revocations or could roll one back.
func checkBulkRevocations(tx *ledger.Parsed) error {
	if n := ledger.CountBulkRevocations(tx.Bodies); n > ledger.MaxBulkRevocationsPerTx {
		return reason.New(reason.TooLarge, "the transaction has %d bulk revocations (limit %d); "+
			"submit the rest separately", n, ledger.MaxBulkRevocationsPerTx)
	}
	if ledger.UndoesBulkRevocations(tx) {
		return reason.New(reason.Reserved,
			"an all-or-nothing transaction cannot combine a bulk revocation or a vote with other operations")
	}
	return nil
}

// urgent reports whether a transaction belongs in the urgent lane, ahead of publications. It does if it has only status
// changes and bulk revocations, or if it revokes something and has at most maxMixed operations.
func urgent(tx *ledger.Parsed) bool {
	if slices.ContainsFunc(tx.Bodies, func(b []byte) bool { return !changesStatus(b) }) {
		return len(tx.Bodies) <= maxMixed && ledger.Revokes(tx)
	}
	return true
}

// changesStatus reports whether body is a status change or a bulk revocation.
func changesStatus(body []byte) bool {
	if !ledger.Announces(body, ledger.OpStatus) && !ledger.Announces(body, ledger.OpBulkRevocation) {
		return false
	}
	_, _, err := ledger.ParseBody(body)
	return err == nil
}

// checkOverdue returns why a leader need not order tx, or nil. It applies no limit that differs between members.
func (in *intake) checkOverdue(ctx context.Context, tx *ledger.Parsed) error {
	return in.onTip(ctx, tx, func(t *tip) error {
		head := t.headState(ctx)
		if err := in.checkRunning(t, head); err != nil {
			return err
		}
		if err := refusalOr(state.CheckTransaction(head, tx, in.cfg.blockTime(head), in.facts.forState())); err != nil {
			return err
		}
		return in.checkRekeys(tx)
	})
}
