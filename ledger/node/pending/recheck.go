package pending

import (
	"cmp"
	"context"
	"slices"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/reason"
)

// Recheck drops the revocations that can no longer succeed after the newest executed state and the final state. It
// returns the transactions that are due for the orderer again, and those that are due for the other members. Only one
// call may run at a time.
func (r *Revocations) Recheck(ctx context.Context, head, final *state.State) (again, forward [][]byte) {
	now := r.cfg.Now()
	due, over := r.set.due(now)
	for _, id := range over {
		r.expire(head, id)
	}
	recheck := selectForRecheck(due)
	for _, x := range due {
		if ctx.Err() != nil {
			return nil, nil
		}
		if r.Decided(x.ID) {
			r.Remove(x.ID) // it became final through catching up, before that part was published
			continue
		}
		why := r.checkAuthorityLost(x, head, final)
		if why == nil && recheck[x] && now.Sub(x.Since) > r.cfg.Withheld/2 {
			why = r.checkSuperseded(x, head, final)
		}
		if why != nil {
			r.logAbandoned(x.ID, why)
			r.Remove(x.ID)
			continue
		}
		again = append(again, x.raw)
		if now.Sub(x.sent) >= r.cfg.Withheld && len(forward) < maxResentPerTick {
			x.sent = now // only this function uses the field
			forward = append(forward, x.raw)
		}
	}
	return again, forward
}

// selectForRecheck chooses the revocations to validate again in this tick. It takes the oldest of those that the leader
// is responsible for. It also takes, in rotation, some of the blocked ones, which can stay pending for a long time.
func selectForRecheck(due []*Revocation) map[*Revocation]bool {
	var ready, idle []*Revocation
	for _, x := range due {
		if x.blocked {
			idle = append(idle, x)
		} else {
			ready = append(ready, x)
		}
	}
	slices.SortStableFunc(ready, func(a, b *Revocation) int { return a.ready.Compare(b.ready) })
	slices.SortStableFunc(idle, func(a, b *Revocation) int { return cmp.Compare(a.checkedAt, b.checkedAt) })
	chosen := map[*Revocation]bool{}
	for _, kind := range [][]*Revocation{ready, idle} {
		for _, x := range kind[:min(len(kind), maxRecheckedPerTick)] {
			chosen[x] = true
		}
	}
	return chosen
}

// expire removes a pending revocation whose transaction has expired. If an executed block already contains
// the transaction, the revocation stays pending until that block is final.
func (r *Revocations) expire(head *state.State, id ledger.Hash) {
	done, err := head.Applied(id)
	if err != nil {
		return // the next tick retries
	}
	if done == nil {
		r.logAbandoned(id, reason.New(reason.Expired, ""))
	} else if !r.Decided(id) {
		return
	}
	r.Remove(id)
}

// logAbandoned logs that a pending revocation was dropped without a result. The certificate is no longer suspended, and
// the revocation must be submitted again.
func (r *Revocations) logAbandoned(id ledger.Hash, why *reason.Error) {
	r.cfg.Log.Warn("dropping a pending revocation that can no longer succeed", "id", id, "why", why)
}

// checkSuperseded returns why a pending revocation can never take effect, or nil. That happens when other transactions
// have revoked all of its targets or changed their state. The leader may then reject it under its key's rate limit (see
// First) and is not to blame. If the refusal may be temporary, checkSuperseded marks the revocation as
// blocked instead.
//
// The executed and the final state must agree, and the leader must have led for a while. After a restart, the block
// that published the certificate may exist only in the orderer's log. Each revocation is checked once per final height,
// so the check costs nothing while there is no quorum.
func (r *Revocations) checkSuperseded(x *Revocation, head, final *state.State) (why *reason.Error) {
	height, led := final.Channel().Height, r.led.Load()
	if x.checkedAt == height || led.total[led.leader] < r.cfg.Withheld/2 {
		return nil
	}
	x.checkedAt = height
	tx, err := ledger.ParseSubmission(x.raw, ledger.ForLedger)
	if err != nil {
		return nil
	}
	superseded, permanent := true, true
	for _, s := range []*state.State{final, head} {
		verdicts, err := state.Try(s, tx, r.now(s), r.cfg.Facts)
		if err != nil {
			return nil
		}
		refused, refusal := allRefused(tx, verdicts)
		superseded, permanent, why = superseded && refused, permanent && refusal != nil, refusal
	}
	if permanent {
		return why
	}
	r.set.setBlocked(x, superseded, r.cfg.Now(), led.total)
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
func (r *Revocations) checkAuthorityLost(x *Revocation, head, final *state.State) *reason.Error {
	if led := r.led.Load(); led.leader == "" || x.restored && led.total[led.leader] < r.cfg.Withheld/2 {
		return nil
	}
	tx, err := ledger.ParseSubmission(x.raw, ledger.ForLedger)
	if err != nil {
		return nil
	}
	var why *reason.Error
	for _, s := range []*state.State{head, final} {
		why, err = state.CheckTransaction(s, tx, r.now(s), r.cfg.Facts)
		if err != nil || why == nil || why.Code == reason.Replayed || why.Code == reason.Expired ||
			why.Code == reason.ExpiryTooFar {
			return nil
		}
	}
	return why
}
