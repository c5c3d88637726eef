package node

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/reason"
)

// broadcastRevocation sends a revocation to every other member. Each records it as pending and submits it to the
// orderer.
func (n *Node) broadcastRevocation(raw []byte) {
	for _, peer := range n.others() {
		n.exchange.wg.Go(func() { n.sendRevocations(peer, raw) })
	}
}

// rebroadcastRevocations resends revocations that have been pending for a long time. A member may have been offline, or
// may have received the revocation before it knew the certificate.
func (n *Node) rebroadcastRevocations(raws [][]byte) {
	if len(raws) == 0 || !n.resending.CompareAndSwap(false, true) {
		return
	}
	n.views.Add(1) // Close waits for this goroutine
	go func() {
		defer n.views.Done()
		defer n.resending.Store(false)
		var asked sync.WaitGroup
		for _, peer := range n.others() {
			asked.Go(func() { n.sendRevocations(peer, raws...) })
		}
		asked.Wait()
	}()
}

// sendRevocations forwards revocations to a peer. It stops at the first network error, because the peer will receive
// the rest in a retry or in the leader's block.
func (n *Node) sendRevocations(peer string, raws ...[]byte) {
	for _, raw := range raws {
		ctx, cancel := context.WithTimeout(n.running, peerPostTimeout)
		_, err := n.exchange.do(ctx, http.MethodPost, peer, pathRevocation, raw, 1<<10)
		cancel()
		if err == nil {
			continue
		}
		n.cfg.Log.Debug("cannot send a revocation to peer", "peer", peer, "err", err)
		if _, refused := errors.AsType[*reason.Error](err); !refused {
			return
		}
	}
}

const peerPostTimeout = 5 * time.Second

// retryPendingRevocations starts a recheck of the pending revocations unless one is running, and holds the leader to
// account for them. It runs on the loop, once per tick.
func (n *Node) retryPendingRevocations() {
	n.tickLeaderTime()
	if n.rechecking.TryLock() {
		n.views.Go(func() { // Close waits for this goroutine
			defer n.rechecking.Unlock()
			n.recheckRevocations()
		})
	}
	n.blameLeader()
}

// tickLeaderTime credits the time since the last tick to the leader. It runs on the loop.
func (n *Node) tickLeaderTime() {
	n.leaderTime.tick(n.cfg.Now(), n.leaderView().leader)
	n.led.Store(new(n.leaderTime))
}

// blameLeader stops following a leader that has left a revocation pending for Config.Withheld. After six times as long,
// the member stops renewing its cosignature, so relying parties see that the status is stale. It runs on the loop.
func (n *Node) blameLeader() {
	now := n.cfg.Now()
	oldest := n.stopRenewalIfWithheld(now)
	if n.machine.Apart() { // the leader is not to blame when too many members are unreachable
		n.leaderTime.excused = n.leaderTime.total
	}
	if engine := n.raft(); engine != nil && n.leaderTime.withheld(oldest) > n.cfg.Withheld {
		if leader := engine.Depose(); leader != "" {
			n.deposals.Add(1)
			n.leaderTime.excuse(leader)
			n.cfg.Log.Warn("the leader has not ordered a pending revocation; this member will ignore it for a while",
				"leader", leader, "since", oldest.waited(now))
		}
	}
}

// recheckRevocations resubmits accepted revocations that are not yet final, and drops those that can no longer succeed.
// It runs beside the loop, and the caller must hold n.rechecking.
func (n *Node) recheckRevocations() {
	now := n.cfg.Now()
	due, over := n.revocations.due(now)
	t, err := n.acquireTip()
	if err != nil {
		return // the node is closing
	}
	defer t.release()
	head, final := t.headState(n.running), t.finalState(n.running)
	for _, id := range over {
		n.expireRevocation(head, id)
	}
	var again, forward [][]byte
	recheck := selectForRecheck(due)
	for _, x := range due {
		if n.running.Err() != nil {
			return
		}
		if n.decided(x.id) {
			n.removeRevocation(x.id) // it became final through catching up, before that part was published
			continue
		}
		why := n.checkAuthorityLost(x, head, final)
		if why == nil && recheck[x] && now.Sub(x.since) > n.cfg.Withheld/2 {
			why = n.checkSuperseded(x, head, final)
		}
		if why != nil {
			n.logAbandoned(x.id, why)
			n.removeRevocation(x.id)
			continue
		}
		again = append(again, x.raw)
		if now.Sub(x.sent) >= n.cfg.Withheld && len(forward) < maxResentPerTick {
			x.sent = now // only this function uses the field
			forward = append(forward, x.raw)
		}
	}
	n.rebroadcastRevocations(forward)
	n.resubmitRevocations(again)
}

// resubmitRevocations passes revocations to the orderer in the background, unless the previous call is still doing so.
func (n *Node) resubmitRevocations(raws [][]byte) {
	if len(raws) == 0 || !n.resubmitting.CompareAndSwap(false, true) {
		return
	}
	n.views.Go(func() { // Close waits for this goroutine
		defer n.resubmitting.Store(false)
		for _, raw := range raws {
			_ = n.engine().Submit(n.running, raw) // a later tick retries
		}
	})
}

// selectForRecheck chooses the revocations to validate again in this tick. It takes the oldest of those that the leader
// is responsible for. It also takes, in rotation, some of the blocked ones, which can stay pending for a long time.
func selectForRecheck(due []*pendingRevocation) map[*pendingRevocation]bool {
	var ready, idle []*pendingRevocation
	for _, x := range due {
		if x.blocked {
			idle = append(idle, x)
		} else {
			ready = append(ready, x)
		}
	}
	slices.SortStableFunc(ready, func(a, b *pendingRevocation) int { return a.ready.Compare(b.ready) })
	slices.SortStableFunc(idle, func(a, b *pendingRevocation) int { return cmp.Compare(a.checkedAt, b.checkedAt) })
	chosen := map[*pendingRevocation]bool{}
	for _, kind := range [][]*pendingRevocation{ready, idle} {
		for _, x := range kind[:min(len(kind), maxRecheckedPerTick)] {
			chosen[x] = true
		}
	}
	return chosen
}

// stopRenewalIfWithheld suspends the renewal of this member's cosignature while a revocation has been pending for too
// long. It returns the revocation that has waited longest, or nil. It runs on the loop.
func (n *Node) stopRenewalIfWithheld(now time.Time) *pendingRevocation {
	_, oldest, waits := n.revocations.undecided(now)
	n.machine.LetStale(waits > staleAfter*n.cfg.Withheld)
	return oldest
}

// expireRevocation removes a pending revocation whose transaction has expired. If an executed block already contains
// the transaction, the revocation stays pending until that block is final.
func (n *Node) expireRevocation(head *state.State, id ledger.Hash) {
	done, err := head.Applied(id)
	if err != nil {
		return // the next tick retries
	}
	if done == nil {
		n.logAbandoned(id, reason.New(reason.Expired, ""))
	} else if !n.decided(id) {
		return
	}
	n.removeRevocation(id)
}

// logAbandoned logs that a pending revocation was dropped without a result. The certificate is no longer suspended, and
// the revocation must be submitted again.
func (n *Node) logAbandoned(id ledger.Hash, why *reason.Error) {
	n.cfg.Log.Warn("dropping a pending revocation that can no longer succeed", "id", id, "why", why)
}

// checkSuperseded returns why a pending revocation can never take effect, or nil. That happens when other transactions
// have revoked all of its targets or changed their state. The leader may then reject it under its key's rate limit (see
// firstRevocation) and is not to blame. If the refusal may be temporary, checkSuperseded marks the revocation as
// blocked instead.
//
// The executed and the final state must agree, and the leader must have led for a while. After a restart, the block
// that published the certificate may exist only in the orderer's log. Each revocation is checked once per final height,
// so the check costs nothing while there is no quorum.
func (n *Node) checkSuperseded(x *pendingRevocation, head, final *state.State) (why *reason.Error) {
	height, led := final.Channel().Height, n.led.Load()
	if x.checkedAt == height || led.total[led.leader] < n.cfg.Withheld/2 {
		return nil
	}
	x.checkedAt = height
	tx, err := ledger.ParseSubmission(x.raw, ledger.ForLedger)
	if err != nil {
		return nil
	}
	superseded, permanent := true, true
	for _, s := range []*state.State{final, head} {
		verdicts, err := state.Try(s, tx, n.now(s), n.stateFacts())
		if err != nil {
			return nil
		}
		refused, refusal := allRefused(tx, verdicts)
		superseded, permanent, why = superseded && refused, permanent && refusal != nil, refusal
	}
	if permanent {
		return why
	}
	n.revocations.setBlocked(x, superseded, n.cfg.Now(), led.total)
	return nil
}

// allRefused reports whether the results in would refuse every revocation in tx. If the refusal is permanent, it also
// returns the reason. A suspension by a higher authority is an example of a temporary refusal.
func allRefused(tx *ledger.Parsed, verdicts []ledger.Verdict) (refused bool, why *reason.Error) {
	passes := false
	for i, v := range verdicts {
		switch {
		case !ledger.IsRevocation(tx.Bodies[i]):
		case v.Code.OK():
			return false, nil
		case v.Code == reason.AlreadyRevoked, v.Code == reason.AlreadyBulkRevoked, v.Code == reason.StateChanged:
			why = reason.New(v.Code, "")
		case v.Code != reason.NotApplied: // NotApplied only means that another operation failed
			passes = true
		}
	}
	if passes {
		why = nil
	}
	return true, why
}

// checkAuthorityLost returns why no block can include a pending revocation any more, or nil. That happens when its
// signer has lost the right to submit it.
//
// The executed and the final state must agree, because either may be about to change. Time-based refusals do not count,
// because clocks differ. After a restart, the block that granted the right may exist only in the orderer's log, and the
// node may learn of a leader before it executes that block again. So nothing counts while there is no leader, and a
// revocation from before the restart is kept until the leader has led for a while.
func (n *Node) checkAuthorityLost(x *pendingRevocation, head, final *state.State) *reason.Error {
	if led := n.led.Load(); led.leader == "" || x.restored && led.total[led.leader] < n.cfg.Withheld/2 {
		return nil
	}
	tx, err := ledger.ParseSubmission(x.raw, ledger.ForLedger)
	if err != nil {
		return nil
	}
	var why *reason.Error
	for _, s := range []*state.State{head, final} {
		why, err = state.CheckTransaction(s, tx, n.now(s), n.stateFacts())
		if err != nil || why == nil || why.Code == reason.Replayed || why.Code == reason.Expired || why.Code == reason.ExpiryTooFar {
			return nil
		}
	}
	return why
}

// due returns the revocations to resubmit, oldest first, and the ids of the expired ones.
func (h *pendingRevocations) due(now time.Time) (again []*pendingRevocation, over []ledger.Hash) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for id, x := range h.of {
		if x.expires <= ledger.MillisOf(now) {
			if x.expired(now) {
				over = append(over, id)
			}
			continue
		}
		if now.Sub(x.submitted) >= resubmitInterval {
			x.submitted = now
			again = append(again, x)
		}
	}
	slices.SortFunc(again, func(a, b *pendingRevocation) int { return a.since.Compare(b.since) })
	return again, over
}

// undecided returns the number of unexpired pending revocations. It also returns a copy of the waiting times of the one
// that a leader could have ordered earliest, or nil, and how long that one has waited. Expired transactions do not
// count, because no leader can order them.
func (h *pendingRevocations) undecided(now time.Time) (count int, oldest *pendingRevocation, waits time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, x := range h.of {
		if x.expires > ledger.MillisOf(now) {
			count++
			if !x.blocked && (oldest == nil || x.ready.Before(oldest.ready)) {
				oldest = &pendingRevocation{ready: x.ready, led: x.led}
			}
		}
	}
	return count, oldest, oldest.waited(now)
}

// waited returns for how long a leader has been able to order x.
func (x *pendingRevocation) waited(now time.Time) time.Duration {
	if x == nil {
		return 0
	}
	return now.Sub(x.ready)
}

// setBlocked records whether the ledger would refuse x now. When x becomes unblocked, its waiting time starts again.
func (h *pendingRevocations) setBlocked(x *pendingRevocation, idle bool, now time.Time, led map[string]time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if x.blocked && !idle {
		x.ready, x.led = now, led
	}
	x.blocked = idle
}

// expired reports whether no block can include the transaction any more, even allowing for clock skew.
func (x *pendingRevocation) expired(now time.Time) bool {
	return x.expires+ledger.MaxTimeAhead < ledger.MillisOf(now)
}
