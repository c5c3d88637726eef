package order

import (
	"fmt"
	"testing"
	"time"
)

// This file adds a crowd to TestPromise: more accounts than a queue holds, and than the members can serve in a minute.
// Several organisations can act together, and one vendor has an account for each holder of its devices.

// A crowd describes accounts that each keep sending transactions which fill a block.
type crowd struct {
	accounts, orgs int
	oneMember      bool // They all send to the same member.
}

var crowds = []crowd{{40, 40, false}, {120, 1, true}, {400, 1, false}, {400, 80, false}}

// runCrowd checks that statuses stay fresh, and that the honest clients get their share.
func runCrowd(t *testing.T, seed uint64, members int, c crowd) {
	s := newSimulation(t, seed, members, 0, 0)
	s.crowd = c
	for step := range int(150 * time.Second / simStep) {
		for range 20 {
			account, to := s.rng.IntN(c.accounts), s.anyHonest()
			if c.oneMember {
				to = s.honest[0]
			}
			s.accept(to, s.made.of(fmt.Sprintf("crowd%d/holder%d/key", account%c.orgs, account), "work"))
		}
		s.step(step)
		s.check(seed, 30*time.Second)
	}
}

// A dishonest leader can use a crowd to put off the stale statuses, but only by serving the accounts that have waited
// longer than its victim.
func TestCensorshipShowsInACrowd(t *testing.T) {
	for _, x := range []struct {
		name          string
		ahead, behind int // accounts that have begun to wait before and after the victim
		want          time.Duration
	}{
		{"no crowd", 3, 3, 60 * time.Second},
		{"a crowd behind the victim", 0, 50, 60 * time.Second},
		{"a crowd, and three accounts ahead", 3, 50, (3*29 + 30) * time.Second},
	} {
		var made items
		var all []Item
		start := time.Unix(1e9, 0)
		b := NewBacklog(simPatience)
		for i := range x.ahead + 1 + x.behind {
			all = append(all, made.of(fmt.Sprintf("org%d/line/key", i), "tiny"))
			b.Add(all[i], start)
		}
		ahead := all[:x.ahead]
		waited := time.Duration(0)
		for waited < time.Hour && !b.Review(start.Add(waited)).Stale {
			waited += time.Second
			if len(ahead) > 0 && waited%(29*time.Second) == 0 {
				b.Remove(ahead[0].ID)
				ahead = ahead[1:]
			}
		}
		if waited != x.want {
			t.Errorf("%s: statuses go stale after %v, want %v", x.name, waited, x.want)
		}
	}
}
