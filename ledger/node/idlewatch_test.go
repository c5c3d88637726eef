package node

import (
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ledger"
)

// TestIdleWatch checks after how many seconds a member deposes the leader, with the default settings.
func TestIdleWatch(t *testing.T) {
	const never = 0
	idle := func(int) leadership { return leadership{leader: "a"} }
	between := func(from, to int, l leadership) func(int) leadership {
		return func(second int) leadership {
			if second >= from && second < to {
				return l
			}
			return idle(second)
		}
	}
	for _, c := range []struct {
		name     string
		at       func(second int) leadership
		tick     time.Duration
		lifetime time.Duration
		want     int // the tick in which the last round begins
	}{
		{"an idle leader", idle, time.Second, time.Hour, 16},
		{"a leader that is briefly gone", between(5, 7, leadership{}), time.Second, time.Hour, 18},
		{"a slow block", between(1, 61, leadership{leader: "a", busy: true}), time.Second, time.Hour, 76},
		{"a member whose loop is slow", idle, time.Minute, time.Hour, idleRounds},
		{"another client's block", between(15, 100, leadership{leader: "a", height: 1}), time.Second, time.Hour, never},
		{"a new leader", between(15, 100, leadership{leader: "b"}), time.Second, time.Hour, never},
		{"a lost quorum", between(5, 6, leadership{leader: "a", apart: true}), time.Second, time.Hour, never},
		{"no leader at first", between(0, 1, leadership{}), time.Second, time.Hour, never},
		{"a transaction that soon expires", idle, time.Second, 10 * time.Second, never},
	} {
		w, now := &idleWatch{round: 2 * time.Second}, time.Unix(1000, 0)
		w.tick(now, c.at(0))
		tx := &ledger.Parsed{Envelope: &ledger.Envelope{Tx: ledger.Tx{Expires: ledger.MillisOf(now.Add(c.lifetime))}}}
		w.note(overdue{from: "c", tx: tx}, now)
		got := never
		for i := 1; i < 100 && got == never; i++ {
			now = now.Add(c.tick)
			if w.by["c"] != nil && w.note(overdue{from: "c", tx: tx}, now) {
				t.Fatalf("%s: a later transaction replaces the one that waits", c.name)
			}
			for _, x := range w.tick(now, c.at(i)) {
				if x.waited >= idleRounds*w.round {
					got = i
				}
			}
		}
		if got != c.want {
			t.Errorf("%s: deposed in tick %d, want %d", c.name, got, c.want)
		}
	}
}

// TestLeaderTakesWhatCouldDeposeIt reports a transaction to a follower, with a lifetime that just outlasts its wait.
// The leader hears of it a round later, and must still take it.
func TestLeaderTakesWhatCouldDeposeIt(t *testing.T) {
	const round = 2 * time.Second
	now := time.Unix(1000, 0)
	expires := ledger.MillisOf(now.Add((idleRounds-1)*round + time.Second))
	tx := &ledger.Parsed{Envelope: &ledger.Envelope{Tx: ledger.Tx{Expires: expires}}}
	x := overdue{from: "c", tx: tx, waited: round}
	for self, at := range map[string]time.Time{"follower": now, "leader": now.Add(round)} {
		w := &idleWatch{self: self, round: round}
		if w.tick(at, leadership{leader: "leader"}); !w.note(x, at) {
			t.Errorf("the %s ignores the transaction", self)
		}
	}
}
