package node

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/quorate-pki/quorate/internal/reason"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/state"
)

// spread tells every member of a revocation. Each holds it, and hands it to the orderer.
func (n *Node) spread(raw []byte) {
	if n.exchange == nil {
		return
	}
	for _, peer := range n.others() {
		n.exchange.wg.Go(func() { n.tell(peer, raw) })
	}
}

// respread tells every member again of what is undecided for long: one that was away, or was told before it knew the
// certificate, did not take it.
func (n *Node) respread(raws [][]byte) {
	if n.exchange == nil || len(raws) == 0 || !n.telling.CompareAndSwap(false, true) {
		return
	}
	n.views.Add(1) // what the node waits for when it closes
	go func() {
		defer n.views.Done()
		defer n.telling.Store(false)
		var asked sync.WaitGroup
		for _, peer := range n.others() {
			asked.Go(func() { n.tell(peer, raws...) })
		}
		asked.Wait()
	}()
}

// tell tells a member of revocations, until it does not answer: it hears of them later, or from the leader's block.
func (n *Node) tell(peer string, raws ...[]byte) {
	for _, raw := range raws {
		ctx, cancel := context.WithTimeout(n.running, spreadWait)
		_, err := n.exchange.do(ctx, http.MethodPost, peer, pathRevocation, raw, 1<<10)
		cancel()
		if err == nil {
			continue
		}
		n.cfg.Log.Debug("telling of a revocation", "peer", peer, "err", err)
		if _, refused := errors.AsType[*reason.Error](err); !refused {
			return
		}
	}
}

const spreadWait = 5 * time.Second

// pursue hands what is held and not decided to the orderer again, and ends what cannot be decided any more. What is not
// decided in Config.Withheld costs the leader its leadership, as far as this member has a say in it; in six times that,
// this member renews its signature no more, and relying parties see the state grow old. On the loop, at a tick.
func (n *Node) pursue() {
	now := n.cfg.Now()
	n.tenure.tick(now, n.taker().leader)
	due, over := n.holds.due(now)
	for _, id := range over {
		n.outlived(id)
	}
	var again, tell [][]byte
	judged := toJudge(due)
	for _, x := range due {
		if _, err := n.Result(n.running, x.id); err == nil {
			n.lift(x.id) // decided in a part of the log that was caught up with before it could be shown
			continue
		}
		why := n.hopeless(x)
		if why == nil && judged[x] && now.Sub(x.since) > n.cfg.Withheld/2 {
			why = n.overtaken(x)
		}
		if why != nil {
			n.toldOver(x.id, why)
			n.lift(x.id)
			continue
		}
		again = append(again, x.raw)
		if now.Sub(x.told) >= n.cfg.Withheld && len(tell) < maxToldEach {
			x.told = now // the loop's alone
			tell = append(tell, x.raw)
		}
	}
	n.respread(tell)
	oldest := n.letStale(now)
	if n.machine.Apart() { // nothing that it orders is decided: a leader does not answer for members that are away
		n.tenure.pardoned = n.tenure.by
	}
	if n.tenure.withheld(oldest) > n.cfg.Withheld && n.raft() != nil {
		if leader := n.raft().Depose(); leader != "" {
			n.asked++
			n.tenure.pardon(leader)
			n.cfg.Log.Warn("a revocation is not ordered: this member follows its leader no more for a while", "leader", leader, "since", oldest.waits(now))
		}
	}
	if len(again) == 0 || !n.pursuing.CompareAndSwap(false, true) {
		return
	}
	n.views.Add(1) // what the node waits for when it closes
	go func() {
		defer n.views.Done()
		defer n.pursuing.Store(false)
		for _, raw := range again {
			_ = n.engine().Submit(n.running, raw) // and again, until it is decided
		}
	}()
}

// toJudge chooses the holds that are judged again at one tick: those that leaders are blamed for first, and by turns
// those that the ledger would refuse, which may stay for long. On the loop.
func toJudge(due []*hold) map[*hold]bool {
	var ready, idle []*hold
	for _, x := range due {
		if x.idle {
			idle = append(idle, x)
		} else {
			ready = append(ready, x)
		}
	}
	slices.SortStableFunc(ready, func(a, b *hold) int { return a.ready.Compare(b.ready) })
	slices.SortStableFunc(idle, func(a, b *hold) int { return cmp.Compare(a.looked, b.looked) })
	chosen := map[*hold]bool{}
	for _, kind := range [][]*hold{ready, idle} {
		for _, x := range kind[:min(len(kind), maxLooked)] {
			chosen[x] = true
		}
	}
	return chosen
}

// letStale has this member renew its signature no more while a revocation has waited for too long, and returns the one
// that has waited longest, nil when there is none. On the loop.
func (n *Node) letStale(now time.Time) *hold {
	_, oldest, waits := n.holds.undecided(now)
	n.machine.LetStale(waits > staleAfter*n.cfg.Withheld)
	return oldest
}

// outlived ends a hold whose transaction no more block may have. One that has it already decides it, also when that is
// not final yet. On the loop.
func (n *Node) outlived(id ledger.Hash) {
	done, err := n.machine.Head().Applied(id)
	if err != nil {
		return // seen at the next tick
	}
	if done == nil {
		n.toldOver(id, reason.New(reason.Expired, ""))
	} else if _, err := n.Result(n.running, id); err != nil {
		return
	}
	n.lift(id)
}

// toldOver says that a certificate is not on hold any more, though nobody decided on its revocation: somebody has to
// revoke again.
func (n *Node) toldOver(id ledger.Hash, why *reason.Error) {
	n.cfg.Log.Warn("a revocation that was held can be ordered no more", "id", id, "why", why)
}

// overtaken is why a held transaction revokes nothing any more, and never will: others have revoked all that, or changed
// what it was about. The leader may refuse it by the limit of its key then (firstRevocation), and is not to blame; nor is
// it while the ledger would refuse it for a reason that may pass. What is executed has to say so as well as what is
// final, and somebody to have led for a while: after a start the block that published the certificate may still be in
// the orderer's log alone. On the loop: it looks once at each final height, which costs nothing while there is no quorum,
// and many wait.
func (n *Node) overtaken(x *hold) (why *reason.Error) {
	final := n.machine.Final()
	height := final.Channel().Height
	if x.looked == height || n.tenure.by[n.tenure.leader] < n.cfg.Withheld/2 {
		return nil
	}
	x.looked = height
	tx, err := ledger.ParseSubmission(x.raw, ledger.ForLedger)
	if err != nil {
		return nil
	}
	useless, forGood := true, true
	for _, s := range []*state.State{final, n.machine.Head()} {
		would, err := state.Try(s, tx, n.now(s), n.facts)
		if err != nil {
			return nil
		}
		refused, no := inVain(tx, would)
		useless, forGood, why = useless && refused, forGood && no != nil, no
	}
	if forGood {
		return why
	}
	n.holds.idles(x, useless, n.cfg.Now(), n.tenure.by)
	return nil
}

// inVain says whether all that a transaction revokes is refused, and why for good: nil when that may pass, such as a
// suspension by somebody higher.
func inVain(tx *ledger.Parsed, would []ledger.Verdict) (refused bool, why *reason.Error) {
	passes := false
	for i, v := range would {
		switch {
		case !ledger.IsRevocation(tx.Bodies[i]):
		case v.Code.OK():
			return false, nil
		case v.Code == reason.AlreadyRevoked, v.Code == reason.AlreadyCutOff, v.Code == reason.StateChanged:
			why = reason.New(v.Code, "")
		case v.Code != reason.NotApplied: // which is for another operation's sake
			passes = true
		}
	}
	if passes {
		why = nil
	}
	return true, why
}

// hopeless is why no block will have a held transaction any more, nor a leaf that decides it: who signed it lost the
// right to since. What is executed says so as well as what is final, because either may be about to be otherwise. Time
// is no such reason: clocks differ. Nor is anything while nobody leads: after a start the block that gave the right may
// still be in the orderer's log alone. On the loop.
func (n *Node) hopeless(x *hold) *reason.Error {
	if n.tenure.leader == "" {
		return nil
	}
	tx, err := ledger.ParseSubmission(x.raw, ledger.ForLedger)
	if err != nil {
		return nil
	}
	var why *reason.Error
	for _, s := range []*state.State{n.machine.Head(), n.machine.Final()} {
		why, err = state.CheckTransaction(s, tx, n.now(s), n.facts)
		if err != nil || why == nil || why.Code == reason.Replayed || why.Code == reason.Expired || why.Code == reason.ExpiryTooFar {
			return nil
		}
	}
	return why
}

// due are the holds to be handed to the orderer again, the oldest first, and those that have expired.
func (h *holds) due(now time.Time) (again []*hold, over []ledger.Hash) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for id, x := range h.of {
		if x.expiry <= ledger.MillisOf(now) {
			if x.over(now) {
				over = append(over, id)
			}
			continue
		}
		if now.Sub(x.handed) >= holdAgain {
			x.handed = now
			again = append(again, x)
		}
	}
	slices.SortFunc(again, func(a, b *hold) int { return a.since.Compare(b.since) })
	return again, over
}

// undecided are how many holds have not expired, the one that a leader could have ordered first, nil when there is none,
// and for how long it could. A transaction that has expired nobody can order: whose fault that is, nobody knows.
func (h *holds) undecided(now time.Time) (count int, oldest *hold, waits time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, x := range h.of {
		if x.expiry > ledger.MillisOf(now) {
			count++
			if !x.idle && (oldest == nil || x.ready.Before(oldest.ready)) {
				oldest = x
			}
		}
	}
	return count, oldest, oldest.waits(now)
}

// waits is for how long a leader could have ordered a hold. On the loop, or with the lock.
func (x *hold) waits(now time.Time) time.Duration {
	if x == nil {
		return 0
	}
	return now.Sub(x.ready)
}

// idles says whether the ledger would refuse a hold now. Leaders answer for it from when it does not any more.
func (h *holds) idles(x *hold, idle bool, now time.Time, led map[string]time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if x.idle && !idle {
		x.ready, x.led = now, led
	}
	x.idle = idle
}

// over: no block of any clock has the transaction any more.
func (x *hold) over(now time.Time) bool { return x.expiry+ledger.MaxTimeAhead < ledger.MillisOf(now) }
