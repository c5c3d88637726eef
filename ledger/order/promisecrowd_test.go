package order

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
)

// This file adds a crowd to TestPromise: more accounts than a queue holds, and than the members can serve in a minute.
// Several organisations can act together, and one vendor has an account for each holder of its devices.

// A crowd describes accounts that each keep sending transactions of one shape.
type crowd struct {
	accounts, orgs int
	kind           string // "holder" for accounts of devices
	shape          string // With "mixed", the accounts are spread over the three lanes that devices can use.
	oneMember      bool   // They all send to the same member.
	junk           fate   // of a vendor that helps the crowd, or empty
}

var crowds = []crowd{
	{40, 40, "holder", "work", false, ""},
	{120, 1, "holder", "work", true, ""},
	{400, 1, "holder", "work", false, ""},
	{400, 80, "holder", "work", false, ""},
	{400, 80, "line", "quarter", false, ""},
	{120, 1, "holder", "work", true, spoiled},
	{100, 1, "holder", "work", false, invalid},
	{600, 1, "holder", "mixed", true, ""},
	{1200, 1, "holder", "mixed", false, invalid},
	{1200, 80, "holder", "mixed", false, spoiled},
}

// runCrowd checks that statuses stay fresh, and that the honest clients get their share.
func runCrowd(t *testing.T, seed uint64, members int, c crowd) {
	s := newSimulation(t, seed, members, 0, 0)
	s.crowd = c
	s.vendor = vendor{trick: trick{c.junk, "work", 20, 1, 1}, sent: map[ledger.Hash]time.Time{}}
	for step := range int(150 * time.Second / simStep) {
		for range 20 {
			account, to := s.rng.IntN(c.accounts), s.anyHonest()
			if c.oneMember {
				to = s.honest[0]
			}
			shape := c.shape
			if shape == "mixed" {
				shape = []string{"work", "RSA revocation", "tiny"}[account%3]
			}
			s.accept(to, s.made.of(fmt.Sprintf("crowd%d/%s%d/key", account%c.orgs, c.kind, account), shape))
		}
		s.step(step)
		s.check(seed, 30*time.Second)
	}
}

// TestPromiseAgainstACensor searches for a crowd behind which a dishonest leader can hide a revocation. The leader
// has the keys of five organisations, and devices with 400 holders, which may be of the victim's own make. Eighty
// further organisations are busy. The leader serves everybody but the victim, in any order and at any pace.
func TestPromiseAgainstACensor(t *testing.T) {
	first := ledgertest.Seed(t)
	seeds := uint64(30)
	if testtier.Long() {
		seeds = 300
	}
	censored := 0
	for seed := first; seed < first+seeds; seed++ {
		if runCensor(t, seed) {
			censored++
		}
	}
	if censored < int(seeds/2) {
		t.Errorf("the member has kept only %d of %d revocations", censored, seeds)
	}
}

// runCensor reports false if the member has answered "busy" to the victim.
func runCensor(t *testing.T, seed uint64) bool {
	rng := rand.New(rand.NewPCG(seed, 0))
	pick := func(choices ...string) string { return choices[rng.IntN(len(choices))] }
	var made items
	now := time.Unix(1e9, 0)
	b := NewBacklog(simPatience)
	send := func(sender, shape string) Item {
		it := made.of(sender, shape)
		b.Add(it, now)
		return it
	}
	join := func() {
		switch rng.IntN(3) {
		case 0:
			send(fmt.Sprintf("ally%d/kind%d/key", rng.IntN(5), rng.IntN(5)), pick("tiny", "quarter", "work"))
		case 1:
			sender := fmt.Sprintf("%s/holder%d/key", pick("ally0", "acme"), rng.IntN(400))
			send(sender, pick("tiny", "RSA revocation", "quarter", "work"))
		case 2:
			send(fmt.Sprintf("other%d/line/key", rng.IntN(80)), pick("tiny", "half"))
		}
	}
	for range 20 + rng.IntN(400) {
		join()
	}
	sender := pick("acme/admins/key", "acme/line/key", "acme/holder/key")
	if rng.IntN(2) == 0 {
		send(sender, "bytes")
	}
	shape := "revocation"
	if sender == "acme/holder/key" {
		shape = pick(shape, "ML-DSA revocation", "RSA revocation")
	} else {
		shape = pick(shape, "quarter")
	}
	victim := send(sender, shape)

	pace := 1 + rng.IntN(29)
	for second := 1; second <= 60; second++ {
		for i, w := range b.Review(now).Waits {
			due := i == 0 && second%pace == 0 || second == 59 && rng.IntN(2) == 0
			if due && w.Sender != victim.Sender {
				b.Remove(w.ID)
				b.Served(w.Item, now)
				join()
			}
		}
		now = now.Add(time.Second)
	}
	if !b.Has(victim.ID) {
		return false
	}
	// Nothing but the victim's own wait may raise the alarm, or the leader could end it by serving somebody else.
	for r := b.Review(now); r.Stale; r = b.Review(now) {
		if r.Overdue.Sender == victim.Sender {
			return true
		}
		b.Remove(r.Overdue.ID)
		b.Served(*r.Overdue, now)
	}
	t.Fatalf("seed %d: a %s of %s has waited for a minute, and statuses are fresh", seed, shape, sender)
	return true
}

// The largest transaction of revocations must fit the lane that no crowd of large transactions can delay.
func TestRevocationsAreSmall(t *testing.T) {
	index := uint64(1 << 40)
	date := ledger.Millis(1 << 42)
	body := ledgertest.Change(ledger.StatusChange{Action: ledger.Revoke, Scope: ledger.ScopeCertificate,
		LogIndex: &index, Reason: 1, Invalidity: &date})
	const framing = 2
	it := Item{Raw: make([]byte, ledger.MaxEnvelope+ledger.MaxOperations*(framing+len(body)))}
	if it.lane() != registeredLane {
		t.Errorf("a transaction of %d bytes is not small", len(it.Raw))
	}
}

// A device's own revocation must be in a small lane with every kind of key.
func TestDevicesRevocationsAreSmall(t *testing.T) {
	const framing = 1024 // more than the transaction needs beside the key and the signature
	for _, a := range profile.Algorithms() {
		it := Item{
			Raw:    make([]byte, framing+profile.MaxSPKI+a.SignatureSize),
			Weight: profile.COSEWeight(a.COSE, make([]byte, a.SignatureSize)),
			Sender: Sender{Device: true},
		}
		if it.lane() == largeLane {
			t.Errorf("a revocation that is signed with %s is not small", a.Name)
		}
	}
}

// A large transaction has no better claim than those of a crowd. Its censorship shows once the accounts that have
// waited longer are served.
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
			all = append(all, made.of(fmt.Sprintf("org%d/line/key", i), "work"))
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

// A vendor's devices fill their lane with invalid transactions at every member. The vendor's own revocation has been
// evicted from the queue, and must still get its turn. So must that of a device with a heavy key.
func TestLanesAreSeparate(t *testing.T) {
	wantLaneTurn(t, "acme/admins/key", "revocation")
	wantLaneTurn(t, "acme/holder0/key", "ML-DSA revocation")
}

func wantLaneTurn(t *testing.T, victim, shape string) {
	var made items
	var q Queue
	for range cycleLength {
		q.Add(made.of("other/line/key", "work"))
	}
	waitFor := func(sender, shape string, member int) Item {
		it := made.of(sender, shape)
		it.OldestAt = fmt.Sprint("m", member)
		q.Add(it)
		q.Remove(it.ID)
		return it
	}
	for member := range ledger.MaxMembers {
		for holder := range 400 {
			waitFor(fmt.Sprintf("acme/holder%d/key", holder), "revocation", member)
		}
	}
	revocation := waitFor(victim, shape, 0)
	check := func(it Item) (Sender, error) {
		if it.Device && it.ID != revocation.ID {
			return Sender{}, ErrInvalid
		}
		return it.Sender, nil
	}
	for range cycleLength {
		block, err := q.Take(check)
		if err != nil {
			t.Fatal(err)
		}
		if block[0].ID == revocation.ID {
			return
		}
	}
	t.Errorf("the %s of %s is in none of %d blocks", shape, victim, cycleLength)
}

// Each member urges another transaction as soon as its last one is final. However often the leader changes, all of
// them must have had a turn after as many cycles as there are members.
func TestUrgedTurnsOutlastLeaders(t *testing.T) {
	const members = ledger.MaxMembers
	for term := 1; term <= members; term++ { // the number of turns that each leader gives
		var made items
		queues := make([]Queue, members)
		urgedBy := map[ledger.Hash]int{}
		urge := func(member int) {
			it := made.of(fmt.Sprintf("org%d/line/key", member), "work")
			urgedBy[it.ID] = member
			for i := range queues {
				queues[i].Urge(fmt.Sprint("m", member), it)
			}
		}
		for member := range members {
			urge(member)
		}
		served := map[int]bool{}
		for turn := range members {
			leader := &queues[turn/term]
			leader.blocks = urgedFirst - 1
			block, err := leader.Take(func(it Item) (Sender, error) { return it.Sender, nil })
			if err != nil {
				t.Fatal(err)
			}
			member := urgedBy[block[0].ID]
			served[member] = true
			urge(member)
		}
		if len(served) != members {
			t.Errorf("with %d turns for each leader, only %d of %d members got one", term, len(served), members)
		}
	}
}
