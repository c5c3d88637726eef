package order

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/quorate-pki/quorate/ledger"
)

// A dishonest member can stop the ledger without leaving proof. As the leader it can order only junk. As a follower it
// can start elections endlessly, or act as the leader of terms in which it was not elected. One rule covers all that.
//
// A member asks for another leader while a transaction in its Backlog is overdue. While such Requests continue, the
// Rotation excludes f members at a time, where f is the number that may be dishonest. The turns follow the wall clock,
// so all members exclude the same ones, and one of the turns excludes every dishonest member. Nothing counts a leader's
// time in office, because Raft follows any higher term, and so an attacker can lead in short bursts.

// These times are in heartbeats.
const (
	turnFor       = 20   // enough for an election, and for sending the backlogs to the new leader
	handOverFor   = 2    // an excluded leader has this long to hand over before the others refuse its messages
	leaderlessFor = 5    // without a leader or a new term for this long, a member excludes nobody
	excludedFor   = 3600 // the last exclusion stays for this long
)

// Requests records the members' requests for another leader. It is safe for concurrent use.
type Requests struct {
	patience time.Duration

	mu   sync.Mutex
	last map[string]request // by the member that signed it
}

// A request has the date that its member gave it, and the local time at which it was taken.
type request struct{ date, taken time.Time }

// NewRequests returns an empty record. The argument is that of [NewBacklog].
func NewRequests(patience time.Duration) *Requests {
	return &Requests{patience: patience, last: map[string]request{}}
}

// Take reports whether a member's request counts, and must therefore be passed on. It takes at most one from each
// member in half of the patience. The date keeps others from replaying an old request.
func (r *Requests) Take(member string, date, now time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	last := r.last[member]
	if last.date.Sub(now).Milliseconds() > 2*int64(ledger.MaxTimeAhead) {
		last = request{} // It was taken while the clocks of both members were ahead.
	}
	if !date.After(last.date) || now.Sub(last.taken).Abs() < r.patience/2 ||
		now.Sub(date).Abs().Milliseconds() > 2*int64(ledger.MaxTimeAhead) {
		return false
	}
	r.last[member] = request{date, now}
	return true
}

// Ask reports whether this member's next request is due, and then takes it. It waits a little longer than Take demands,
// so that the others take every request although their delays vary.
func (r *Requests) Ask(self string, now time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	due := now.Sub(r.last[self].taken).Abs() >= r.patience*6/10
	if due {
		r.last[self] = request{now, now}
	}
	return due
}

// Continue reports whether any member has asked within the patience.
func (r *Requests) Continue(now time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, last := range r.last {
		if now.Sub(last.taken).Abs() < r.patience {
			return true
		}
	}
	return false
}

// An observation is what a member sees at one heartbeat.
type observation struct {
	members   []string // in the same order at every member
	faults    int      // how many of them may be dishonest
	term      uint64
	leader    string // empty if there is none
	requested bool   // requests for another leader continue
}

// A rotation decides which members may not lead.
type rotation struct {
	beat time.Duration

	out         []string  // the excluded members
	from, until time.Time // when their exclusion begins and ends
	turn        uint64    // the last turn that chose them
	next        time.Time // no new turn begins before this time
	term        uint64
	active      time.Time // when there last was a leader, a new term or a new turn
}

// open begins a new log after the given number of sealed ones. Nobody knows who stalled the last log, and the attacker
// chooses at which time the next one opens. So the first turn follows the log's number and not the clock, and one of
// every few logs begins without any dishonest member.
func (t *rotation) open(now time.Time, s observation, sealed uint64) {
	t.out = choose(s.members, s.faults, sealed)
	t.active = now
	t.next = now.Add(turnFor * t.beat)
	t.until = now.Add(excludedFor * t.beat)
}

// step updates the exclusion. It is called about once per heartbeat.
func (t *rotation) step(now time.Time, s observation) {
	if s.leader != "" || s.term != t.term {
		t.term = s.term
		t.active = now
	}
	switch turn := uint64(now.UnixNano() / int64(turnFor*t.beat)); {
	case len(s.members) == 1:
		t.out = nil
	case s.requested && turn != t.turn && !now.Before(t.next):
		t.out = choose(s.members, max(s.faults, 1), turn)
		t.turn = turn
		t.active = now
		t.from = now.Add(handOverFor * t.beat)
		t.until = now.Add(excludedFor * t.beat)
	// The excluded members may be needed, because another is down or the members' clocks disagree about the turn.
	case now.Sub(t.active) >= leaderlessFor*t.beat, now.After(t.until):
		t.out = nil
	}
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

// observe returns this member's current observation.
func (r *Raft) observe() observation {
	names, quorum := r.cfg.Now()
	return observation{members: slices.Sorted(slices.Values(names)), faults: len(names) - quorum, term: r.life.term(),
		leader: r.life.leader(), requested: r.cfg.Requested != nil && r.cfg.Requested()}
}

// runRotation updates the excluded members once per heartbeat, until ctx ends.
func (r *Raft) runRotation(ctx context.Context) {
	every := time.NewTicker(r.cfg.Heartbeat)
	defer every.Stop()
	for {
		select {
		case <-every.C:
		case <-ctx.Done():
			return
		}
		before := r.rotation.out
		r.rotation.step(time.Now(), r.observe())
		if out := r.rotation.out; !slices.Equal(out, before) {
			r.transport.exclude(out, r.rotation.from)
			signal(r.proposer.excluded)
			r.cfg.Log.Info("the members that may not lead have changed", "excluded", out)
		}
	}
}

// signal wakes the receiver of a channel that has room for one value, unless a signal is already pending.
func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
