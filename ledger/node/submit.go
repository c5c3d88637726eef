package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/order"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/reason"
)

var _ ledger.Submitter = (*Node)(nil)

// Submit implements ledger.Submitter: steps 1 and 9 of the commit path.
func (n *Node) Submit(ctx context.Context, submission []byte) (ledger.Result, error) {
	var tx *ledger.Parsed
	err := n.inTurn(ctx, len(submission), func() (err error) {
		if tx, err = n.parsed.submission(submission); err != nil || !ledger.Revokes(tx) || urgent(tx) {
			return err
		}
		return reason.New(reason.TooLarge, "the transaction mixes revocations with other operations and has "+
			"%d operations (limit %d); submit the revocations separately", len(tx.Bodies), maxMixed)
	})
	if err != nil {
		return ledger.Result{}, err
	}
	res, err := n.submitAndWait(ctx, tx, submission)
	if _, refused := errors.AsType[*reason.Error](err); err != nil && !refused && n.revocations.visible(tx.ID) {
		if gone := ctx.Err(); gone != nil {
			return ledger.Result{}, fmt.Errorf("%w: %w", ledger.ErrRevocationPending, gone)
		}
		// Do not wrap err, which would suggest that nothing was accepted.
		return ledger.Result{}, fmt.Errorf("%w (%v)", ledger.ErrRevocationPending, err)
	}
	return res, err
}

// submitAndWait records tx as pending if it is a revocation, submits it to the orderer, and waits for the final result.
func (n *Node) submitAndWait(ctx context.Context, tx *ledger.Parsed, submission []byte) (ledger.Result, error) {
	// Register before looking up the result, so that a result that becomes final in between is not missed.
	wait := n.wait(tx.ID)
	defer n.forget(tx.ID, wait)
	if done, err := n.Result(ctx, tx.ID); err == nil || !errors.Is(err, ledger.ErrNotFound) {
		return done, err
	}
	if err := n.accept(ctx, tx); err != nil {
		return ledger.Result{}, err
	}
	n.markValid(tx.ID)
	switch x, err := n.addRevocation(ctx, tx, submission); {
	case err != nil:
		return ledger.Result{}, err
	case x != nil:
		n.broadcastRevocation(submission) // the peers write their copies in parallel
		if err := n.persistRevocation(ctx, x); err != nil {
			return ledger.Result{}, err
		}
	}
	leader := n.leaderView()
	if err := n.submitToOrderer(ctx, tx, submission); err != nil {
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
			if now := n.leaderView(); now != leader || rounds%resubmit == 0 {
				leader = now
				if why, refused := errors.AsType[*reason.Error](n.submitToOrderer(ctx, tx, submission)); refused {
					return ledger.Result{}, why
				}
			}
		case <-ctx.Done():
			return ledger.Result{}, fmt.Errorf("waiting for finality: %w", ctx.Err())
		}
	}
}

// submitToOrderer passes a transaction to the orderer. If the leader refuses it, this node checks it again and returns
// only its own result. The leader may be dishonest, or one of the two may be behind, so the client keeps waiting unless
// this node refuses it too.
func (n *Node) submitToOrderer(ctx context.Context, tx *ledger.Parsed, submission []byte) error {
	n.idle.note(overdue{from: n.cfg.Member, tx: tx, raw: submission}, n.cfg.Now())
	err := n.engine().Submit(ctx, submission)
	switch why, refused := errors.AsType[*reason.Error](err); {
	case err == nil:
		return nil
	case errors.Is(err, order.ErrBusy):
		return fmt.Errorf("%w: %v", ledger.ErrBusy, err)
	case refused:
		n.cfg.Log.Debug("the leader refuses a transaction", "id", tx.ID, "why", why)
		return n.accept(ctx, tx)
	}
	return fmt.Errorf("%w: %w", ledger.ErrStopping, err)
}

const (
	leaderCheckInterval = 150 * time.Millisecond // interval between leader checks of a waiting transaction, plus up to 255 ms
	resubmit            = 8                      // leader checks after which the transaction is resubmitted anyway
)

// leaderView identifies a leader and its view (Raft term).
type leaderView struct {
	leader string
	view   uint64
}

func (n *Node) leaderView() leaderView {
	s := n.engine().Status()
	return leaderView{s.Leader, s.View}
}

// accept rejects a transaction that would produce no log entry. Otherwise it verifies the signatures on all cores
// before the transaction is queued.
func (n *Node) accept(ctx context.Context, tx *ledger.Parsed) error {
	return n.acceptFrom(ctx, tx, false)
}

// acceptFrom is like accept, for a transaction from a client or a peer.
func (n *Node) acceptFrom(ctx context.Context, tx *ledger.Parsed, fromPeer bool) error {
	var statement *ledger.CrashStatement
	err := n.onTip(ctx, tx, func(t *tip) error {
		head := t.headState(ctx)
		if err := cmp.Or(checkBulkRevocations(tx), n.checkRunning(t, head)); err != nil {
			return err
		}
		statement = nil
		switch a := ledger.CrashStatementOf(tx); {
		case a != nil && a.Height > head.Channel().Height:
			statement = a
			return refusalOr(head.CheckStatementSignatures(tx, n.stateFacts()))
		case a == nil && t.haltedAt > 0 && !ledger.Revokes(tx):
			return reason.New(reason.Halted, "%s halted at height %d", n.cfg.Member, t.haltedAt)
		}
		return n.acceptable(head, tx, fromPeer)
	})
	if err != nil || statement == nil {
		return err
	}
	_, err = onLoop(ctx, n, func() (struct{}, error) {
		if statement.Height <= n.machine.Head().Channel().Height {
			return struct{}{}, nil // the block has been executed meanwhile, so the next one decides
		}
		return struct{}{}, n.acceptStatement(tx, statement)
	})
	return err
}

// checkRunning returns why this node accepts no transactions at all, or nil. head is the newest state of t.
func (n *Node) checkRunning(t *tip, head *state.State) error {
	if err := n.failed(); err != nil {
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
func (n *Node) checkRekeys(tx *ledger.Parsed) error {
	if n.revocations.rekeysRevokedKey(tx) {
		return fmt.Errorf("%w: the device's current key has a pending revocation", ledger.ErrBusy)
	}
	return nil
}

// acceptable returns why a transaction cannot be accepted after the state head. Otherwise it verifies the signatures of
// the certificates, and returns nil.
func (n *Node) acceptable(head *state.State, tx *ledger.Parsed, fromPeer bool) error {
	refusal, err := state.CheckTransaction(head, tx, n.now(head), n.stateFacts())
	switch {
	case err != nil:
		return err
	case refusal != nil && refusal.Code == reason.Replayed:
		return nil // it is committed but not yet final, so wait for its result
	case refusal != nil:
		return refusal
	}
	if err := n.checkRekeys(tx); err != nil {
		return err
	}
	// If any signer is entitled, registered keys are not rate-limited.
	answered := slices.ContainsFunc(tx.Tx.Signers, head.Entitled)
	for _, id := range tx.Tx.Signers {
		if answered && head.Registered(id) || memberRelays(head, tx, id) || n.keys.take(id, tx.ID, n.cfg.Now()) {
			continue
		}
		revoked, err := n.firstRevocation(head, tx)
		if err != nil {
			return err
		}
		if revoked == 0 {
			return reason.New(reason.RateLimited, "key %x", id)
		}
	}
	// A peer gets all that a block allows, because a member stops following a leader that refuses its pending revocation.
	if !fromPeer {
		if refusal, err = state.CheckAllowance(head, tx, n.now(head), n.stateFacts()); refusal != nil {
			return refusal
		}
	}
	if err != nil {
		return err
	}
	if urgent(tx) {
		n.pause.note(tx.ID)
	}
	n.facts.warm(tx)
	return nil
}

// now returns the time that a block proposed now would have.
func (n *Node) now(head *state.State) ledger.Millis {
	return max(ledger.MillisOf(n.cfg.Now()), head.Channel().Time+1)
}

func (n *Node) wait(id ledger.Hash) chan answer {
	w := make(chan answer, 1)
	n.mu.Lock()
	defer n.mu.Unlock()
	ws := n.waiters[id]
	ws.to = append(ws.to, w)
	n.waiters[id] = ws
	return w
}

// markValid records that this node has accepted a transaction. Only then do its clients count as waiting for the log,
// because anybody could otherwise have an idle log sealed.
func (n *Node) markValid(id ledger.Hash) {
	now := n.cfg.Now()
	n.mu.Lock()
	defer n.mu.Unlock()
	if ws, ok := n.waiters[id]; ok && ws.since.IsZero() {
		ws.since = now
		n.waiters[id] = ws
	}
}

func (n *Node) forget(id ledger.Hash, w chan answer) {
	n.mu.Lock()
	defer n.mu.Unlock()
	ws := n.waiters[id]
	ws.to = slices.DeleteFunc(ws.to, func(x chan answer) bool { return x == w })
	if n.waiters[id] = ws; len(ws.to) == 0 {
		delete(n.waiters, id)
	}
}

// dropped answers the clients that wait for a transaction that was accepted and later refused. For example, it expired
// in the pool or its signer lost the right to submit it.
func (n *Node) dropped(id ledger.Hash, why *reason.Error) {
	switch why.Code {
	case reason.Replayed: // already applied; clients are answered when that block is final
	case reason.BadSignature: // a forged copy with the same id; the waiting clients' signatures were verified
	case reason.ExpiryTooFar: // the leader's clock is behind; a later block may include it
	default:
		n.answer(id, answer{err: why})
	}
}

// classify returns a transaction's submitter, identified by its first key, and its lane in the pool. Revocations go to
// the urgent lane. The node has parsed every accepted transaction before, so parsing cannot fail for one.
func (p *parseCache) classify(raw []byte) (string, order.Lane) {
	tx, err := p.submission(raw)
	if err != nil {
		return "", order.Normal
	}
	lane := order.Normal
	if urgent(tx) {
		lane = order.Urgent
	}
	return string(tx.Tx.Signers[0][:]), lane
}

// poolAccount returns the account that a transaction counts against in the pool: that of its signer's organisation in the
// final state. Admins have a second account, so that stolen keys cannot crowd out their own revocation. Transactions whose
// organisation is unknown share one account.
func (n *Node) poolAccount(raw []byte) string {
	tx, err := n.parsed.submission(raw)
	if err != nil {
		return ""
	}
	v, err := n.acquire()
	if err != nil {
		return ""
	}
	defer v.release()
	who, err := v.state.On(snapshot{context.Background(), v}).Sender(tx, n.now(v.state), n.facts)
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
		return reason.New(reason.TooLarge, "the transaction has %d bulk revocations (limit %d); submit the rest separately", n, ledger.MaxBulkRevocationsPerTx)
	}
	if ledger.UndoesBulkRevocations(tx) {
		return reason.New(reason.Reserved, "an all-or-nothing transaction cannot combine a bulk revocation or a vote with other operations")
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
