package order

import (
	"cmp"
	"errors"
	"maps"
	"slices"
)

// An honest leader can need more than a minute for a crowd of large transactions, so a member must excuse a long wait
// among them. A dishonest leader must not be able to hide a revocation behind that excuse. Small transactions therefore
// have lanes of their own, in which only a crowd of the same lane can delay them.

// A lane is a class of transactions. A member measures an account's wait in each lane separately.
type lane int

const (
	largeLane lane = iota
	// deviceLane has the devices' transactions of the least cost. It is separate because anybody who has bought devices
	// can give them many holders, and so many accounts.
	deviceLane
	// heavyKeyLane has the devices' other transactions up to heavyKeyCost. In the deviceLane, far fewer of them would
	// make a crowd.
	heavyKeyLane
	// registeredLane has the other keys' transactions up to smallCost.
	registeredLane
	lanes // the number of lanes
)

const (
	// smallCost is enough for a transaction with ledger.MaxOperations revocations.
	smallCost = blockCost / 4
	// heavyKeyCost is enough for a device's own revocation with any key, such as ML-DSA-87 or RSA with 8,192 bits.
	heavyKeyCost = blockCost / 32
	// deviceShare is how much of a block the deviceLane gets in its turn. The registeredLane gets the rest.
	deviceShare = blockCost / 4
)

func (it *Item) lane() lane {
	switch {
	case it.Device && it.cost() == blockCost/blockTxs:
		return deviceLane
	case it.Device && it.cost() <= heavyKeyCost:
		return heavyKeyLane
	case !it.Device && it.cost() <= smallCost:
		return registeredLane
	}
	return largeLane
}

// crowdCost returns the least cost that the leader serves in crowdSize turns of a small lane, if enough is waiting.
func (l lane) crowdCost() uint64 {
	switch l {
	case deviceLane:
		return crowdSize * deviceShare
	case heavyKeyLane:
		return crowdSize * (blockCost - heavyKeyCost)
	}
	return crowdSize * (blockCost - deviceShare - smallCost)
}

// A smallLane holds the small transactions by which the members measure their waits. A flood that fills the queue
// cannot evict them here. The zero value is an empty lane.
type smallLane struct {
	waiting  map[waiter]smallWait
	size     map[string]uint64 // the cost of each member's transactions
	arrivals uint64
}

// A waiter is an account at one member.
type waiter struct {
	member  string
	account Sender
}

type smallWait struct {
	Item
	arrival uint64
}

func (w smallWait) compare(v smallWait) int { return cmp.Compare(w.arrival, v.arrival) }

// add records a transaction for its account and the member in Item.OldestAt. It takes no more from a member than
// makes a crowd, because that member excuses the wait of the rest.
func (l *smallLane) add(it Item) {
	if l.waiting == nil {
		l.waiting = map[waiter]smallWait{}
		l.size = map[string]uint64{}
	}
	who := waiter{it.OldestAt, it.account()}
	if l.waiting[who].ID == it.ID {
		return
	}
	l.remove(who)
	if l.size[who.member] >= it.lane().crowdCost() {
		return
	}
	l.arrivals++
	l.waiting[who] = smallWait{it, l.arrivals}
	l.size[who.member] += it.cost()
}

func (l *smallLane) remove(who waiter) {
	w, ok := l.waiting[who]
	if !ok {
		return
	}
	l.size[who.member] -= w.cost()
	delete(l.waiting, who)
}

// served removes a transaction that is in a block. The others of its account go to the end of the lane. They keep their
// order, because one key could otherwise take all of the account's turns.
func (l *smallLane) served(it *Item) {
	var others []smallWait
	for member := range l.size {
		who := waiter{member, it.account()}
		if w, ok := l.waiting[who]; ok && w.ID != it.ID {
			others = append(others, w)
		}
		l.remove(who)
	}
	slices.SortFunc(others, smallWait.compare)
	for _, w := range others {
		l.add(w.Item)
	}
}

// giveLaneTurn adds one valid transaction of each account in a small lane, in the order of their arrival, until the
// next would raise the block's cost above limit.
func (b *filling) giveLaneTurn(l *smallLane, limit uint64) error {
	byArrival := slices.SortedFunc(maps.Values(l.waiting), smallWait.compare)
	for _, w := range byArrival {
		who := waiter{w.OldestAt, w.account()}
		if l.waiting[who].arrival != w.arrival || b.passesOver(w.Sender) {
			continue
		}
		if b.cost+w.cost() > limit || !b.fits(&w.Item) {
			return nil
		}
		l.remove(who)
		sender, err := b.checkUnlocked(w.Item)
		switch {
		case errors.Is(err, ErrExpired):
		case errors.Is(err, ErrInvalid):
			b.waste(w.Item)
		case err != nil:
			return err
		case sender != w.Sender:
			b.waste(w.Item)
		default:
			b.add(&w.Item)
		}
	}
	return nil
}
