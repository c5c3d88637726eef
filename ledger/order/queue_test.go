package order

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/contract"
)

// items makes transactions with distinct ids.
type items struct {
	count uint64
	zeros []byte
}

// shapes are the ways to take a large part of a block, and the smallest transaction.
var shapes = []string{"bytes", "weight", "work", "half", "tiny"}

// of returns a transaction of a shape, from a sender such as "acme/line/key1".
func (x *items) of(sender, shape string) Item {
	if x.zeros == nil {
		x.zeros = make([]byte, blockBytes)
	}
	x.count++
	name := strings.Split(sender, "/")
	it := Item{Raw: x.zeros[:300], Weight: 2, Sender: Sender{Org: name[0], Account: name[1], Key: name[2]}}
	it.Device = strings.HasPrefix(it.Account, "holder")
	binary.BigEndian.PutUint64(it.ID[:], x.count)
	switch shape {
	case "bytes":
		it.Raw = x.zeros
	case "half":
		it.Raw = x.zeros[:blockBytes/2+1]
	case "quarter":
		it.Raw = x.zeros[:blockBytes/4]
	case "weight":
		it.Weight = ledger.MaxBlockWeight
	case "work":
		it.Work = contract.MaxBlockWork
	case "ML-DSA revocation":
		it.Raw = x.zeros[:7800]
		it.Revokes = true
	case "RSA revocation":
		it.Weight = 32
		it.Revokes = true
	case "revocation":
		it.Revokes = true
	}
	return it
}

// takeValid takes a block from a queue whose transactions are all valid.
func (q *Queue) takeValid() []Item {
	block, _ := q.Take(func(it Item) (Sender, error) { return it.Sender, nil })
	return block
}

// blocksUntil takes blocks until one has the transaction id, and returns their number. It calls refill before each.
func blocksUntil(q *Queue, id ledger.Hash, refill func()) int {
	for blocks := 1; blocks < 1000; blocks++ {
		refill()
		if slices.ContainsFunc(q.takeValid(), func(it Item) bool { return it.ID == id }) {
			return blocks
		}
	}
	return 1000
}

// TestFloodDelaysNobodyElse keeps the queue full with junk of each shape, which also claims to revoke. Whether the
// victim is another organisation, another account or another key, its transaction is in one of the next blocks.
func TestFloodDelaysNobodyElse(t *testing.T) {
	for _, x := range []struct {
		victim string
		flood  func(i int) string
	}{
		{"other/line/key", func(i int) string { return fmt.Sprintf("acme/account%d/key%d", i%50, i) }},
		{"acme/admins/key", func(i int) string { return fmt.Sprintf("acme/line/key%d", i) }},
		{"acme/line/key", func(int) string { return "acme/line/stolen" }},
	} {
		for _, junk := range shapes {
			for _, shape := range []string{"tiny", "bytes"} {
				var q Queue
				var made items
				flood := func() {
					for full := false; !full; {
						it := made.of(x.flood(int(made.count)), junk)
						it.Revokes = true
						full = len(q.Add(it)) > 0
					}
				}
				flood()
				q.takeValid()
				flood()
				it := made.of(x.victim, shape)
				q.Add(it)
				if blocks := blocksUntil(&q, it.ID, flood); blocks > 4 { // One block may go to an extra turn.
					t.Errorf("%s, %s, during a flood of %s: block %d", x.victim, shape, junk, blocks)
				}
			}
		}
	}
}

// TestLargeTransactionGetsItsTurn has a trickle of small transactions, behind each of which the large one does not fit.
func TestLargeTransactionGetsItsTurn(t *testing.T) {
	var q Queue
	var made items
	large := made.of("other/line/key", "bytes")
	q.Add(large)
	blocks := blocksUntil(&q, large.ID, func() { q.Add(made.of("acme/line/key", "tiny")) })
	if blocks > 2 {
		t.Errorf("the large transaction is in block %d", blocks)
	}
}

// TestSharesCountCost checks that a sender of small transactions gets whole blocks between another's large ones.
func TestSharesCountCost(t *testing.T) {
	for _, shape := range []string{"bytes", "weight", "work"} {
		var q Queue
		var made items
		for range 20 {
			q.Add(made.of("acme/line/key", shape))
		}
		var last Item
		for range 1000 {
			last = made.of("other/line/key", "tiny")
			q.Add(last)
		}
		if blocks := blocksUntil(&q, last.ID, func() {}); blocks > 12 {
			t.Errorf("four blocks of small transactions take %d blocks during a flood of %s", blocks, shape)
		}
	}
}

func TestOrderWithinAKey(t *testing.T) {
	var q Queue
	var made items
	var all []Item
	for _, shape := range []string{"half", "revocation", "tiny", "revocation"} {
		all = append(all, made.of("acme/line/key", shape))
		q.Add(all[len(all)-1])
		q.Add(all[0]) // A duplicate changes nothing.
	}
	want := []Item{all[1], all[3], all[0], all[2]}
	if got := q.takeValid(); !slices.EqualFunc(got, want, func(a, b Item) bool { return a.ID == b.ID }) {
		t.Errorf("the block has %d transactions, or another order", len(got))
	}
}

// TestFullQueueDropsRevocationsLast fills the queue with one key's transactions, of which every other one revokes.
func TestFullQueueDropsRevocationsLast(t *testing.T) {
	var q Queue
	var made items
	revokes := map[ledger.Hash]bool{}
	for i := range 256 {
		it := made.of("acme/line/key", "work")
		it.Revokes = i%2 == 0
		revokes[it.ID] = it.Revokes
		if dropped := q.Add(it); i >= 128 && (len(dropped) != 1 || revokes[dropped[0]]) {
			t.Fatalf("transaction %d has displaced %x", i, dropped)
		}
	}
}

// TestQueueAtRandom checks that every block is within the limits, and that each transaction leaves exactly once.
func TestQueueAtRandom(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	var q Queue
	var made items
	queued := map[ledger.Hash]bool{}
	leave := func(id ledger.Hash) {
		if !queued[id] {
			t.Fatalf("transaction %x is not in the queue", id[:8])
		}
		delete(queued, id)
	}
	for round := 0; round < 300 || len(queued) > 0; round++ {
		for i := rng.IntN(400); round < 300 && i > 0; i-- {
			it := made.of(fmt.Sprintf("o%d/a%d/k%d", rng.IntN(3), rng.IntN(3), rng.IntN(3)),
				shapes[min(rng.IntN(200), 4)])
			queued[it.ID] = true
			for _, id := range q.Add(it) {
				leave(id)
			}
			if queued[it.ID] && rng.IntN(10) == 0 {
				q.Remove(it.ID)
				leave(it.ID)
			}
		}
		var bytes, weight, work uint64
		block := q.takeValid()
		for _, it := range block {
			leave(it.ID)
			bytes, weight, work = bytes+uint64(len(it.Raw)), weight+it.Weight, work+it.Work
		}
		if len(block) > ledger.MaxUnlogged || bytes > ledger.MaxSubmission || weight > ledger.MaxBlockWeight ||
			work > contract.MaxBlockWork || len(block) == 0 && len(queued) > 0 || q.root.size > queueCost {
			t.Fatalf("a block has %d transactions, %d bytes, weight %d and work %d", len(block), bytes, weight, work)
		}
	}
	if q.root.size != 0 || len(q.root.byName) != 0 || len(q.leaves) != 0 {
		t.Errorf("an empty queue keeps %d organisations and %d transactions", len(q.root.byName), len(q.leaves))
	}
}

// TestDiscardsUseNoTurn puts junk before a key's valid transaction, which must still be in the first block. Expired
// junk has no limit.
func TestDiscardsUseNoTurn(t *testing.T) {
	for why, count := range map[error]int{ErrExpired: 200, ErrInvalid: 15} {
		var q Queue
		var made items
		for range count {
			q.Add(made.of("acme/line/key", "half"))
		}
		valid := made.of("acme/line/key", "tiny")
		q.Add(valid)
		q.Add(made.of("other/line/key", "bytes"))
		block, err := q.Take(func(it Item) (Sender, error) {
			if it.Org == "acme" && it.ID != valid.ID {
				return Sender{}, why
			}
			return it.Sender, nil
		})
		if err != nil || len(block) != 1 || block[0].ID != valid.ID {
			t.Errorf("%v: the first block lacks the valid transaction (%v)", why, err)
		}
	}
}

// TestChecksAreBounded adds another invalid transaction during each check, which also needs the queue's lock.
func TestChecksAreBounded(t *testing.T) {
	for _, x := range []struct {
		accounts, checks int
		victim           string
	}{{1, 16, "acme/admins/key"}, {50, 32, "other/line/key"}} {
		var q Queue
		var made items
		checks := 0
		q.Add(made.of("acme/account0/key", "half"))
		q.Add(made.of(x.victim, "bytes"))
		block, err := q.Take(func(it Item) (Sender, error) {
			if !strings.HasPrefix(it.Account, "account") {
				return it.Sender, nil
			}
			checks++
			if checks < 1000 {
				q.Add(made.of(fmt.Sprintf("acme/account%d/key%d", checks%x.accounts, checks), "half"))
			}
			return Sender{}, ErrInvalid
		})
		if err != nil || len(block) != 1 || checks != x.checks {
			t.Errorf("%+v: %d checks gave %d transactions (%v)", x, checks, len(block), err)
		}
	}
}

// TestEndingABlockCostsATurn has a vendor end each block early, with a small transaction and a large one that expires
// before the next block. Another vendor must still get half of the blocks.
func TestEndingABlockCostsATurn(t *testing.T) {
	var q Queue
	var made items
	for range 100 {
		q.Add(made.of("other/line/key", "bytes"))
	}
	got := 0
	for range 100 {
		large := made.of("acme/line/key", "bytes")
		q.Add(made.of("acme/line/key", "revocation"))
		q.Add(large)
		block, _ := q.Take(func(it Item) (Sender, error) {
			if it.Org == "acme" && !it.Revokes && it.ID != large.ID {
				return Sender{}, ErrExpired
			}
			return it.Sender, nil
		})
		if block[0].Org == "other" {
			got++
		}
	}
	if got < 45 {
		t.Errorf("the other vendor has %d of 100 blocks", got)
	}
}

func TestFullQueueDropsFromTheLargest(t *testing.T) {
	var q Queue
	var made items
	for _, sender := range slices.Repeat([]string{"other/line/key", "acme/admins/key", "acme/line/key"}, 3) {
		q.Add(made.of(sender, "work"))
	}
	for range 200 {
		junk := made.of("acme/line/stolen", "work")
		if dropped := q.Add(junk); len(dropped) > 0 && dropped[0] != junk.ID {
			t.Fatal("the flood has displaced another transaction")
		}
	}
}

// TestFullQueueKeepsTheOldest fills the queue from ever more accounts, until each has only one transaction.
func TestFullQueueKeepsTheOldest(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	var q Queue
	var made items
	var queued []Item // the oldest first
	lastResort := false
	for i := range 2000 {
		it := made.of(fmt.Sprintf("o%d/a%d/k%d", rng.IntN(3), rng.IntN(1+i/20), rng.IntN(3)), "work")
		it.Revokes = rng.IntN(2) == 0
		queued = append(queued, it)
		for _, id := range q.Add(it) {
			oldest := map[Sender]ledger.Hash{}
			for _, other := range slices.Backward(queued) {
				oldest[other.account()] = other.ID
			}
			at := slices.IndexFunc(queued, func(other Item) bool { return other.ID == id })
			if len(oldest) == len(queued) {
				lastResort = true
			} else if oldest[queued[at].account()] == id {
				t.Fatalf("the oldest of %v is evicted, although an account has two", queued[at].Sender)
			}
			queued = slices.Delete(queued, at, at+1)
		}
		if len(queued) > 128 {
			t.Fatalf("the queue holds %d blocks", len(queued))
		}
	}
	if !lastResort {
		t.Error("some account always had two transactions")
	}
}

// TestFullQueueKeepsAMembersOldest adds a transaction behind all the others of its key, where a full queue evicts
// first. The transaction must stay if a member measures the account's wait by it.
func TestFullQueueKeepsAMembersOldest(t *testing.T) {
	for _, x := range []struct {
		oldestAt string
		evicted  bool
	}{
		{"", true},
		{"ca-b", false},
	} {
		var q Queue
		var made items
		for range 128 {
			q.Add(made.of("acme/line/key", "work"))
		}
		last := made.of("acme/line/key", "work")
		last.OldestAt = x.oldestAt
		dropped := q.Add(last)
		if len(dropped) != 1 {
			t.Fatalf("oldest at %q: the queue evicts %d transactions, want 1", x.oldestAt, len(dropped))
		}
		if evicted := dropped[0] == last.ID; evicted != x.evicted {
			t.Errorf("oldest at %q: evicted is %v, want %v", x.oldestAt, evicted, x.evicted)
		}
	}
}

// TestWaitRestartsWithItsTransaction checks that a row of transactions that expire one after another adds up to no long
// wait, and that an expiry does not make stale statuses fresh.
func TestWaitRestartsWithItsTransaction(t *testing.T) {
	var made items
	at := func(seconds int) time.Time { return time.Unix(int64(1e9+seconds), 0) }
	b := NewBacklog(10 * time.Second)
	for range 3 {
		b.Add(made.of("acme/line/key", "tiny"), at(0))
	}
	b.Remove(b.Review(at(59)).Overdue.ID)
	if b.Review(at(60)).Stale || b.Review(at(119)).Stale {
		t.Error("the wait has not restarted")
	}
	b.Remove(b.Review(at(120)).Overdue.ID)
	if !b.Review(at(121)).Stale {
		t.Error("statuses are fresh, although nothing has become final")
	}
}

func TestBacklogReview(t *testing.T) {
	var made items
	at := func(seconds int) time.Time { return time.Unix(int64(1e9+seconds), 0) }
	b := NewBacklog(10 * time.Second)
	check := func(seconds int, overdue *Item, stale bool) {
		t.Helper()
		r := b.Review(at(seconds))
		if r.Stale != stale || (r.Overdue == nil) != (overdue == nil) || overdue != nil && r.Overdue.ID != overdue.ID {
			t.Errorf("after %d s: overdue %v, stale %v", seconds, r.Overdue != nil, r.Stale)
		}
	}
	busy, censored := made.of("acme/line/key", "tiny"), made.of("acme/admins/key", "tiny")
	b.Add(busy, at(0))
	check(9, nil, false)
	b.Add(busy, at(9)) // Sending it again does not restart the wait.
	b.Served(Item{Sender: Sender{Org: "acme", Account: "line", Key: "another key"}}, at(9))
	check(10, &busy, false)
	b.Add(censored, at(10))
	b.Served(busy, at(65))
	check(69, &censored, false)
	check(70, &censored, true)
	b.Remove(censored.ID)
	check(124, &busy, false)
	check(125, &busy, true)
}
