package order

import (
	"fmt"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ledger"
)

// This file adds a vendor to TestPromise, whose transactions are valid when a member accepts them and change while they
// wait. It tries to keep one of its own valid transactions out of every block, which would make all statuses stale.

// A fate is what happens to a transaction after a member has accepted it.
type fate string

const (
	expires      fate = "expires at once"
	expiresLater fate = "expires after one block"
	invalid      fate = "becomes invalid"          // for example, its key is revoked or its allowance is used up
	spoiled      fate = "is spoiled in its block"  // Any earlier transaction of the block makes it invalid.
	moves        fate = "moves to another account" // for example, its device is transferred
)

var fates = []fate{expires, expiresLater, invalid, spoiled, moves}

// vendorSenders have the vendor's valid transactions, which are the probes from the index ownProbe on. Only the first
// key sends junk.
var vendorSenders = []string{"vendor/line/key0", "vendor/line/honest", "vendor/admins/key"}

const ownProbe = 3

// A trick describes the junk that the vendor sends to the leader after each block. All of it claims to revoke.
type trick struct {
	fate     fate // empty if there is no vendor
	shape    string
	count    int
	keys     int
	accounts int
}

type vendor struct {
	trick
	sent    map[ledger.Hash]time.Time // when each piece of junk was accepted
	changed int                       // how often the leader has met junk that had changed
	served  int                       // how many valid transactions of the first key are final
	filled  bool                      // The leader has had to drop a transaction.
}

// runVendors simulates several amounts of junk with one fate. The larger ones fill the queue after every block.
func runVendors(t *testing.T, seed uint64, members int, f fate) {
	changed, filled := 0, false
	for _, x := range []trick{
		{f, "half", 3, 1, 1}, {f, "work", 20, 1, 1}, {f, "work", 140, 1, 1}, {f, "half", 40, 1000, 1},
		{f, "work", 140, 3, 3},
	} {
		s := newSimulation(t, seed, members, 0, 0)
		s.vendor = vendor{trick: x, sent: map[ledger.Hash]time.Time{}}
		for step := range int(80 * time.Second / simStep) {
			s.step(step)
			s.check(seed, 30*time.Second)
		}
		if s.vendor.served == 0 {
			t.Fatalf("seed %d: no valid transaction of the vendor's key is final during %+v", seed, x)
		}
		changed += s.vendor.changed
		filled = filled || s.vendor.filled
	}
	if changed == 0 || !filled {
		t.Errorf("seed %d: %d transactions have changed, and a full queue is %t", seed, changed, filled)
	}
}

// runVendor acts right after each block. Its junk reaches the leader before the valid transactions, which any member
// may have accepted.
func (s *simulation) runVendor(leader *simMember) {
	v := &s.vendor
	if v.fate == "" {
		return
	}
	for i, sender := range vendorSenders {
		if s.probes[ownProbe+i] == nil {
			shapes := []string{"tiny", "bytes"}
			if s.crowd.accounts > 0 {
				shapes[1] = "quarter" // A large one may wait for the whole crowd.
			}
			it := s.made.of(sender, shapes[s.rng.IntN(2)])
			p := &probe{Item: it, at: s.anyHonest(), since: s.now}
			s.probes[ownProbe+i] = p
			s.recheck(p.at)
			p.at.backlog.Add(it, s.clock(p.at))
		}
	}
	s.accept(leader, s.made.of("vendor/busy/key", "half"))
	s.accept(leader, s.made.of("vendor/trickle/key", "tiny"))
	for range v.count {
		account := []string{"line", "devices", "weak"}[s.rng.IntN(v.accounts)]
		junk := s.made.of(fmt.Sprintf("vendor/%s/key%d", account, s.rng.IntN(v.keys)), v.shape)
		junk.Revokes = true
		v.sent[junk.ID] = s.now
		s.accept(leader, junk)
		v.filled = v.filled || !leader.backlog.Has(junk.ID)
	}
	// A member may answer "busy" to the account that floods it. It then no longer waits for that transaction.
	for i, p := range s.probes {
		if p != nil && p.Account == "line" && !p.at.backlog.Has(p.ID) {
			s.probes[i] = nil
		}
	}
}

// validate is the model of the ledger's rules. It returns a transaction's present sender, or why it is invalid.
func (s *simulation) validate(it Item) (Sender, error) {
	sent, junk := s.vendor.sent[it.ID]
	switch fate := s.vendor.fate; {
	case s.final[it.ID]:
		return Sender{}, ErrInvalid
	case !junk:
	case fate == invalid:
		return Sender{}, ErrInvalid
	case fate == moves:
		it.Account = "moved"
	case fate == expires, s.now.Sub(sent) > simStep:
		return Sender{}, ErrExpired
	}
	return it.Sender, nil
}

// recheck removes the invalid transactions from a member's backlog, and files the others under their present sender.
func (s *simulation) recheck(m *simMember) {
	if s.vendor.fate == "" {
		return
	}
	for _, h := range m.backlog.oldestFirst() {
		it := h.Item
		sender, err := s.validate(it)
		if sender != it.Sender {
			m.backlog.Remove(it.ID)
		}
		if err == nil {
			it.Sender = sender
			m.backlog.Add(it, s.clock(m))
		}
	}
}

// assemble takes a block from the leader's queue.
func (s *simulation) assemble(m *simMember) []Item {
	block, err := m.queue.Take(func(it Item) (Sender, error) {
		sender, err := s.validate(it)
		if sender != it.Sender && !s.final[it.ID] && s.vendor.fate != spoiled {
			s.vendor.changed++
		}
		if err != nil {
			m.backlog.Remove(it.ID)
		}
		return sender, err
	})
	if err != nil {
		s.t.Fatal(err)
	}
	return block
}

// execute returns the transactions of a block that get a log entry, with the senders that they count for.
func (s *simulation) execute(block []Item) (logged []Item) {
	for i, it := range block {
		sender, err := s.validate(it)
		if err != nil {
			s.t.Fatalf("a block has a transaction of %v: %v", it.Sender, err)
		}
		if _, junk := s.vendor.sent[it.ID]; junk && s.vendor.fate == spoiled && i > 0 {
			s.vendor.changed++
			for _, m := range s.honest {
				m.backlog.Served(it, s.clock(m))
			}
			continue
		}
		it.Sender = sender
		logged = append(logged, it)
	}
	return logged
}
