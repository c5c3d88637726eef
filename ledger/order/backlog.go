package order

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/quorate-pki/quorate/ledger"
)

const (
	// staleAfter is the multiple of the patience for which an account may wait before statuses must go stale.
	staleAfter = 6

	// crowdSize is the number of busy accounts from which an honest leader may need longer than that to serve them all.
	// It still serves each member's longest wait, which the member names in its requests. So a wait in a crowd makes
	// statuses stale only once it has also been the longest for longestFor times the patience. The wait of a small
	// transaction is in a crowd only if its own lane has enough for crowdSize turns.
	crowdSize  = 16
	longestFor = 3
)

// A Backlog holds the transactions that one member has accepted, until they are final or invalid. It measures how long
// they wait. It has the capacity of a [Queue], and drops the same transactions when it is full. It is safe for
// concurrent use.
type Backlog struct {
	patience time.Duration

	mu       sync.Mutex
	queue    Queue
	held     map[ledger.Hash]*held
	arrivals uint64
	served   map[track]time.Time // when each wait last restarted
	turns    map[turn]time.Time  // when each was last seen in a final block
	reviewed []Wait              // the result of the last review
	crowded  [lanes]time.Time    // when a review last found a crowd in each lane
	longest  time.Time           // since when reviewed[0] has been the longest wait
	stale    bool                // the result of the last review
}

// A track is an account's transactions in one lane.
type track struct {
	account Sender
	lane    lane
}

func (it *Item) track() track { return track{it.account(), it.lane()} }

// A turn is the room that a transaction takes in a block.
type turn struct {
	track
	cost uint64
}

type held struct {
	Item
	since   time.Time
	arrival uint64
}

// NewBacklog returns an empty backlog. A transaction is overdue once it has been held for the time patience.
func NewBacklog(patience time.Duration) *Backlog {
	return &Backlog{
		patience: patience,
		held:     map[ledger.Hash]*held{},
		served:   map[track]time.Time{},
		turns:    map[turn]time.Time{},
	}
}

// account returns the sender without its key.
func (s Sender) account() Sender { return Sender{Org: s.Org, Account: s.Account} }

// Add holds a transaction, and returns the ids that it has dropped to make room, which may include the new one. Adding
// a transaction again does not restart its wait.
func (b *Backlog) Add(it Item, now time.Time) (dropped []ledger.Hash) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.held[it.ID] != nil {
		return nil
	}
	b.arrivals++
	b.held[it.ID] = &held{Item: it, since: now, arrival: b.arrivals}
	dropped = b.queue.Add(it)
	for _, id := range dropped {
		delete(b.held, id)
	}
	return dropped
}

// Remove forgets a transaction that is final or invalid.
func (b *Backlog) Remove(id ledger.Hash) {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.held, id)
	b.queue.Remove(id)
}

// Has reports whether the backlog holds a transaction.
func (b *Backlog) Has(id ledger.Hash) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.held[id] != nil
}

// Served records that a final block has given a turn to a valid transaction, whichever member accepted it. That
// restarts the waits of its account.
func (b *Backlog) Served(it Item, now time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for l := range lanes {
		b.served[track{it.account(), l}] = now
	}
	b.turns[turn{it.track(), it.cost()}] = now
}

// oldestFirst returns the held transactions in their order of arrival. The caller must hold b.mu.
func (b *Backlog) oldestFirst() []*held {
	return slices.SortedFunc(maps.Values(b.held), func(x, y *held) int { return cmp.Compare(x.arrival, y.arrival) })
}

// Since returns the transactions that have been held since the given time or longer, in the order for sending. Each
// account's oldest in each lane comes first, with the name of this member in Item.OldestAt. The others follow in a fair
// order.
func (b *Backlog) Since(t time.Time, member string) []Item {
	b.mu.Lock()
	all := b.oldestFirst()
	b.mu.Unlock()
	var oldest, others Queue
	seen := map[track]bool{}
	for _, h := range all {
		it := h.Item
		switch {
		case h.since.After(t):
		case seen[it.track()]:
			others.Add(it)
		default:
			it.OldestAt = member
			oldest.Add(it)
		}
		seen[it.track()] = true
	}
	return append(oldest.drain(), others.drain()...)
}

// A Wait is an account's oldest transaction in one lane, and the time for which it has been held while none of the
// account's transactions became final.
//
// The wait restarts when that transaction leaves the backlog, because a leader with a full queue need not have kept the
// account's other transactions. A wait that has already made statuses stale goes on.
type Wait struct {
	Item
	For time.Duration

	arrival uint64
}

// A Review is what a member concludes from its backlog.
type Review struct {
	Held  int    // the number of transactions
	Waits []Wait // one for each account and lane, the longest first
	// Overdue is the transaction with which the member must ask for another leader, or nil. It belongs to Worst, if
	// that wait is itself too long, so that the other members see the same wait.
	Overdue *Item
	Stale   bool // An account has waited so long that a member with peers must stop the time in its cosignatures.
	Worst   Wait // the longest wait that makes statuses stale, or else the longest of all
}

// Review measures the waits at the time now.
func (b *Backlog) Review(now time.Time) Review {
	b.mu.Lock()
	defer b.mu.Unlock()
	all := b.oldestFirst()
	r := Review{Held: len(all), Waits: b.measure(all, now)}
	b.findCrowds(r.Waits, now)
	if len(r.Waits) == 0 || len(b.reviewed) == 0 || r.Waits[0].track() != b.reviewed[0].track() {
		b.longest = now
	}
	b.reviewed = r.Waits
	b.stale = false
	if len(all) == 0 {
		return r
	}

	r.Worst = r.Waits[0]
	for i, w := range r.Waits {
		inCrowd := now.Sub(b.crowded[w.lane()]) <= w.For
		urged := i == 0 && now.Sub(b.longest) >= longestFor*b.patience
		if w.For >= staleAfter*b.patience && (!inCrowd || urged) {
			r.Worst = w
			r.Stale = true
			break
		}
	}
	b.stale = r.Stale
	switch {
	case r.Worst.For >= b.patience:
		r.Overdue = &r.Worst.Item
	case now.Sub(all[0].since) >= b.patience:
		r.Overdue = &all[0].Item
	}
	return r
}

// measure returns the waits, the longest first, for the result of oldestFirst. The caller must hold b.mu.
func (b *Backlog) measure(all []*held, now time.Time) []Wait {
	for _, w := range b.reviewed {
		h := b.held[w.ID]
		goesOn := b.stale && w.For >= staleAfter*b.patience
		if !goesOn && (h == nil || h.arrival != w.arrival) {
			b.served[w.track()] = now
		}
	}
	var waits []Wait
	waiting := map[track]time.Time{}
	for _, h := range all {
		if _, seen := waiting[h.track()]; seen {
			continue
		}
		restarted := b.served[h.track()]
		waiting[h.track()] = restarted
		waits = append(waits, Wait{h.Item, min(now.Sub(h.since), now.Sub(restarted)), h.arrival})
	}
	b.served = waiting
	slices.SortStableFunc(waits, func(x, y Wait) int { return cmp.Compare(y.For, x.For) })
	return waits
}

// findCrowds records which lanes have a crowd at the time now. The caller must hold b.mu.
func (b *Backlog) findCrowds(waits []Wait, now time.Time) {
	largest := map[track]uint64{}
	for _, w := range waits {
		largest[w.track()] = w.cost()
	}
	// An account that sends to other members shows only when it is served.
	for t, at := range b.turns {
		if now.Sub(at).Abs() >= staleAfter*b.patience {
			delete(b.turns, t)
			continue
		}
		largest[t.track] = max(largest[t.track], t.cost)
	}
	busy := map[Sender]bool{}
	var load [lanes]uint64
	for s, cost := range largest {
		busy[s.account] = true
		load[s.lane] += cost
	}
	if len(busy) >= crowdSize {
		b.crowded[largeLane] = now
	}
	for _, l := range []lane{deviceLane, heavyKeyLane, registeredLane} {
		if load[l] >= l.crowdCost() {
			b.crowded[l] = now
		}
	}
}
