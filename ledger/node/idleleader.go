package node

import (
	"context"
	"sync"
	"time"

	"github.com/quorate-pki/quorate/internal/share"
	"github.com/quorate-pki/quorate/ledger"
)

// A leader can stay alive and order nothing. Each member therefore keeps one transaction that it has accepted since the
// last block. If no block follows, it reports that transaction to all members. Each of them checks it, offers it to the
// leader itself, and stops following a leader that still orders nothing. Raft elects another once a majority does.
//
// A member relies only on its own check and its own clock. An honest leader orders every reported transaction that is
// valid, whatever its rate limits say, so neither a client nor another member can make it look idle.

const (
	pathOverdue = "/peer/1/overdue"

	// The node offers an overdue transaction once per round, which is a fifth of Config.Withheld, and so 2 s by
	// default.
	roundsPerWithheld = 5
	// idleRounds is the round in which the leader is deposed. The rounds before it last longer than
	// ledger.MaxTimeAhead, so a transaction that is valid here throughout is also valid by the leader's clock in one of
	// them.
	idleRounds = 8
)

// An overdue is a valid transaction that no block has followed yet.
type overdue struct {
	from   string // the member that accepted it from a client
	tx     *ledger.Parsed
	raw    []byte
	waited time.Duration // for how long the leader could have ordered it
}

// idleWatch measures for how long the leader has ordered nothing although a transaction waits. It is safe for
// concurrent use.
type idleWatch struct {
	self  string // this member's name
	round time.Duration

	mu       sync.Mutex
	leader   string // the last known leader
	height   uint64
	last     time.Time           // of the last tick
	watching bool                // a leader and a quorum were there at the last tick
	by       map[string]*overdue // at most one from each member
}

// leadership is what the loop observes at a tick.
type leadership struct {
	leader string // empty if there is none
	height uint64 // of the newest executed block
	busy   bool   // a block is waiting for votes or cosignatures
	apart  bool   // too few members are reachable
}

// note keeps x and reports true, unless it has a transaction from that member already or x would expire too soon.
// A leader also keeps one that expires soon, because the others began to wait earlier and can still depose it.
func (w *idleWatch) note(x overdue, now time.Time) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	tooSoon := w.leader != w.self && x.tx.Tx.Expires.Time().Sub(now) <= idleRounds*w.round-x.waited
	if !w.watching || w.by[x.from] != nil || tooSoon {
		return false
	}
	w.by[x.from] = &x
	return true
}

// drop forgets x, and reports whether it was still kept.
func (w *idleWatch) drop(x overdue) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	kept := w.by[x.from] != nil && w.by[x.from].tx == x.tx
	if kept {
		delete(w.by, x.from)
	}
	return kept
}

// tick advances the time, and returns the transactions for which a new round begins. A block, another leader or a lost
// quorum ends all waiting. One tick counts as one round at most, because this member may itself have been held up.
func (w *idleWatch) tick(now time.Time, l leadership) (due []overdue) {
	w.mu.Lock()
	defer w.mu.Unlock()
	passed := min(max(now.Sub(w.last), 0), w.round)
	w.last, w.watching = now, l.leader != "" && !l.apart
	if l.apart || l.height != w.height || l.leader != "" && l.leader != w.leader {
		w.leader, w.height, w.by = l.leader, l.height, map[string]*overdue{}
	}
	if !w.watching || l.busy {
		return nil
	}
	for _, x := range w.by {
		before := x.waited / w.round
		if x.waited += passed; x.waited/w.round > before {
			due = append(due, *x)
		}
	}
	return due
}

// watchLeader starts a round for each overdue transaction that needs one. It runs on the loop, once per tick.
func (w *watchdog) watchLeader(seen observation) {
	l := leadership{leader: w.ordering.leaderView().leader, height: seen.height,
		busy: seen.pending > 0, apart: seen.apart}
	for _, x := range w.idle.tick(w.cfg.Now(), l) {
		w.tasks.start(func() { w.pressLeader(l.leader, x) })
	}
}

// pressLeader checks an overdue transaction again and offers it to the leader. In the last round it deposes the leader.
func (w *watchdog) pressLeader(leader string, x overdue) {
	ctx, cancel := context.WithTimeout(share.WithClient(w.tasks.ctx, x.from), peerPostTimeout)
	defer cancel()
	if w.intake.checkOverdue(ctx, x.tx) != nil {
		w.idle.drop(x)
		return
	}
	if x.waited < idleRounds*w.idle.round {
		w.offerOverdue(ctx, leader, x)
		return
	}
	engine := w.ordering.raft()
	if w.idle.drop(x) && engine != nil && w.ordering.leaderView().leader == leader && engine.Depose() != "" {
		w.deposals.Add(1)
		w.cfg.Log.Warn("the leader orders nothing although a transaction waits; this member will ignore it for a while",
			"leader", leader, "id", x.tx.ID, "from", x.from)
	}
}

// offerOverdue sends x to the leader, and to all other members if a client gave it to this one. It ignores errors,
// because the next round sends x again.
func (w *watchdog) offerOverdue(ctx context.Context, leader string, x overdue) {
	var sends sync.WaitGroup
	for _, member := range w.roster.others() {
		if member == leader || x.from == w.cfg.Member {
			sends.Go(func() { _, _ = w.peers.post(ctx, member, pathOverdue, x.raw, 1<<10) })
		}
	}
	w.ordering.poolIfLeader(x.raw)
	sends.Wait()
}
