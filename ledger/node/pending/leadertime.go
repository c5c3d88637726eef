package pending

import (
	"maps"
	"time"
)

// leaderTime measures how long each member has been the leader, as observed at this node's ticks. It adds up all of a
// member's terms. Otherwise a leader that is re-elected every few seconds could withhold a revocation until it expires.
type leaderTime struct {
	leader  string // leader at the last tick; empty if there was none
	last    time.Time
	total   map[string]time.Duration // copied at each tick, because pending revocations keep old versions
	excused map[string]time.Duration // the part of total that no longer counts against each leader
}

// tick credits the time since the previous tick to the leader at that tick.
func (t *leaderTime) tick(now time.Time, leader string) {
	if t.leader != "" {
		by := maps.Clone(t.total)
		if by == nil {
			by = map[string]time.Duration{}
		}
		by[t.leader] += now.Sub(t.last)
		t.total = by
	}
	t.leader, t.last = leader, now
}

// excuse resets the time that counts against a leader, after this member has deposed it.
func (t *leaderTime) excuse(leader string) {
	excused := map[string]time.Duration{leader: t.total[leader]}
	for who, d := range t.excused {
		excused[who] = max(excused[who], d)
	}
	t.excused = excused
}

// withheld returns how long the current leader has led since x could be ordered.
func (t *leaderTime) withheld(x *Revocation) time.Duration {
	if x == nil || t.leader == "" {
		return 0
	}
	return min(t.total[t.leader]-max(x.led[t.leader], t.excused[t.leader]), x.waited(t.last))
}

// TickLeader credits the time since its last call to the leader of that time. The argument is the current leader, or ""
// if there is none. One goroutine must make all calls of TickLeader, Withheld and the two Excuse methods.
func (r *Revocations) TickLeader(leader string) {
	r.leaderTime.tick(r.cfg.Now(), leader)
	r.led.Store(new(r.leaderTime))
}

// Withheld returns for how long the current leader has led while it could have ordered the oldest revocation.
func (r *Revocations) Withheld() time.Duration {
	_, oldest, _ := r.set.undecided(r.cfg.Now())
	return r.leaderTime.withheld(oldest)
}

// Excuse forgets the time that counts against a leader.
func (r *Revocations) Excuse(leader string) { r.leaderTime.excuse(leader) }

// ExcuseAll forgets the time that counts against any leader.
func (r *Revocations) ExcuseAll() { r.leaderTime.excused = r.leaderTime.total }
