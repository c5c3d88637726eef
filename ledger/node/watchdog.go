package node

import (
	"sync"
	"sync/atomic"

	"github.com/quorate-pki/quorate/ledger/node/pending"
)

// The watchdog offers waiting transactions to the leader again, and deposes a leader that does not order them. This
// file does that for revocations, and idleleader.go for all others.
type watchdog struct {
	cfg         *Config
	tasks       *tasks
	tips        *tips
	idle        *idleWatch
	revocations *pending.Revocations
	roster      *roster
	peers       *peers
	ordering    *ordering
	intake      *intake

	deposals atomic.Int64 // how often this member has stopped following a leader

	// Each lock is held by the one goroutine that does that work.
	rechecking, resubmitting, resending sync.Mutex
}

// retryRevocations starts a recheck of the pending revocations unless one is running, and holds the leader to account
// for them. It runs on the loop, once per tick.
func (w *watchdog) retryRevocations(seen observation) {
	w.revocations.TickLeader(w.ordering.leaderView().leader)
	w.tasks.startAlone(&w.rechecking, w.recheckRevocations)
	w.blameLeader(seen)
}

// blameLeader stops following a leader that has left a revocation pending for Config.Withheld. It runs on the loop.
func (w *watchdog) blameLeader(seen observation) {
	if seen.apart { // the leader is not to blame when too many members are unreachable
		w.revocations.ExcuseAll()
	}
	engine, withheld := w.ordering.raft(), w.revocations.Withheld()
	if engine == nil || withheld <= w.cfg.Withheld {
		return
	}
	if leader := engine.Depose(); leader != "" {
		w.deposals.Add(1)
		w.revocations.Excuse(leader)
		w.cfg.Log.Warn("the leader has not ordered a pending revocation; this member will ignore it for a while",
			"leader", leader, "since", withheld)
	}
}

// recheckRevocations resubmits accepted revocations that are not yet final, and drops those that can no longer succeed.
// It runs beside the loop, and the caller must hold w.rechecking.
func (w *watchdog) recheckRevocations() {
	t, err := w.tips.acquire()
	if err != nil {
		return // the node is closing
	}
	defer t.Release()
	ctx := w.tasks.ctx
	again, forward := w.revocations.Recheck(ctx, t.headState(ctx), t.finalState(ctx))
	w.rebroadcastRevocations(forward)
	w.resubmitRevocations(again)
}

// rebroadcastRevocations resends revocations that have been pending for a long time. A member may have been offline, or
// may have received the revocation before it knew the certificate.
func (w *watchdog) rebroadcastRevocations(raws [][]byte) {
	if len(raws) == 0 {
		return
	}
	w.tasks.startAlone(&w.resending, func() {
		var asked sync.WaitGroup
		for _, peer := range w.roster.others() {
			asked.Go(func() { w.peers.sendRevocations(peer, raws...) })
		}
		asked.Wait()
	})
}

// resubmitRevocations passes revocations to the orderer in the background, unless the previous call is still doing so.
func (w *watchdog) resubmitRevocations(raws [][]byte) {
	if len(raws) == 0 {
		return
	}
	w.tasks.startAlone(&w.resubmitting, func() {
		for _, raw := range raws {
			_ = w.ordering.submit(w.tasks.ctx, raw) // a later tick retries
		}
	})
}
