package order

import (
	"context"
	"slices"
	"time"
)

// A dishonest member can disrupt Raft without leaving proof. It can start elections endlessly, or act as the leader of
// terms in which it was not elected. So when terms keep changing and nothing becomes final, the members exclude f
// members at a time in rotation, where f is the number that may be dishonest. The rotation follows the wall clock, so
// all members exclude the same ones.
//
// Eventually the disruptive member is excluded and the others order without it. That exclusion then stays for a while.
// While a block is waiting, the rotation stops only when something becomes final.

const (
	settledFor   = 10 // heartbeats after which a term counts as stable
	disturbedFor = 30 // heartbeats without a stable term or a final block before the rotation starts
	turnFor      = 20 // heartbeats per turn, enough for an election and a stable term
)

// elections is a member's observation of the Raft state.
type elections struct {
	term, final uint64
	waits       bool   // a block is not yet final, or nothing was committed in this term
	leader      string // empty if there is no leader
}

// rotation decides which members are excluded. The zero value is ready to use.
type rotation struct {
	last    elections
	seen    time.Time // when last was observed
	changed time.Time // when the term last changed
	calm    time.Time // when a term was last stable, or a block last became final
	led     time.Time // when there last was a leader
	out     []string  // the excluded members
	until   time.Time // when out expires; zero while the rotation is running
}

// step returns the state after the observation s. It is called about once per heartbeat. The members must be in the
// same order at every node, and f of them may be dishonest.
func (t rotation) step(now time.Time, beat time.Duration, s elections, members []string, f int) rotation {
	paused := now.Sub(t.seen) >= settledFor*beat // also true on the first call; nothing is known about the gap
	if paused || s.term != t.last.term {
		t.changed = now
	}
	if paused || s.leader != "" {
		t.led = now
	}
	settled := now.Sub(t.changed) >= settledFor*beat
	// A stable term is not enough while a block waits and members are excluded. The disruptive member may be
	// withholding its votes, and the rest are too few without it and the excluded ones.
	if paused || settled && !(s.waits && len(t.out) > 0) || s.final > t.last.final {
		t.calm = now
	}
	t.last, t.seen = s, now
	switch {
	case f > 0 && now.Sub(t.calm) >= disturbedFor*beat:
		t.out, t.until = choose(members, f, uint64(now.UnixNano()/int64(turnFor*beat))), time.Time{}
	// No disruption but no leader either, so the excluded members may be needed.
	case settled && now.Sub(t.led) >= settledFor*beat:
		t.out = nil
	case len(t.out) > 0 && t.until.IsZero():
		t.until = now.Add(outgoingFor * beat)
	case now.After(t.until):
		t.out = nil
	}
	return t
}

// choose returns the combination of f names with the number turn. Successive turns cycle through all combinations.
func choose(names []string, f int, turn uint64) (out []string) {
	turn %= choices(len(names), f)
	for i, name := range names {
		if f == 0 {
			break
		}
		with := choices(len(names)-i-1, f-1) // number of combinations that include this name
		if turn < with {
			out = append(out, name)
			f--
		} else {
			turn -= with
		}
	}
	return out
}

// choices returns the binomial coefficient "n choose k".
func choices(n, k int) uint64 {
	if k > n {
		return 0
	}
	c := uint64(1)
	for i := range uint64(k) {
		c = c * (uint64(n) - i) / (i + 1)
	}
	return c
}

// elections returns this member's current observation.
func (r *Raft) elections() elections {
	s := elections{term: r.term(), final: r.app.Last().Height, leader: r.leader()}
	index := r.raft.AppliedIndex()
	last, known := r.termAt(index) // a new leader always commits an entry of its own term
	s.waits = r.delivered().Height > s.final || index == 0 || known && last < s.term
	return s
}

// runRotation updates the excluded members once per heartbeat. It starts by excluding RaftConfig.Outgoing.
func (r *Raft) runRotation(ctx context.Context) {
	every := time.NewTicker(r.cfg.Heartbeat)
	defer every.Stop()
	t := rotation{out: r.cfg.Outgoing, until: time.Now().Add(outgoingFor * r.cfg.Heartbeat)}
	for {
		select {
		case <-every.C:
		case <-ctx.Done():
			return
		}
		names, quorum := r.now()
		names = slices.Sorted(slices.Values(names))
		next := t.step(time.Now(), r.cfg.Heartbeat, r.elections(), names, len(names)-quorum)
		if !slices.Equal(next.out, t.out) {
			r.transport.exclude(next.out)
			if len(next.out) > 0 {
				r.cfg.Log.Warn("repeated elections and no final blocks; excluding members in rotation", "now", next.out)
			} else {
				r.cfg.Log.Info("no member is excluded any more")
			}
		}
		t = next
	}
}
