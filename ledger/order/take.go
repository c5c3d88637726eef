package order

import (
	"cmp"
	"errors"
	"maps"
	"slices"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/contract"
)

const (
	// These limit the cost of the invalid transactions that the leader checks for one block. An account gets half of
	// its organisation's limit, so that a stolen key cannot keep the admins out of the block.
	accountWaste = 8 * blockCost
	orgWaste     = 2 * accountWaste
)

// While transactions are left behind, the blocks go through a cycle. A block's place in it says what comes first.
const (
	longestWaitFirst = iota
	fairOrderFirst   // The first block has this place. It always has room for a transaction that was carried over.
	urgedFirst
	smallLanesFirst
	heavyKeysFirst // The cycle skips this place while the heavyKeyLane is empty.
	cycleLength
)

// A [Check] returns these errors for a transaction that the queue must discard.
var (
	// ErrExpired means that Item.Expires has passed, which took no work to find out.
	ErrExpired = errors.New("the transaction has expired")
	// ErrInvalid means that the transaction would get no log entry for any other reason.
	ErrInvalid = errors.New("the transaction has become invalid")
)

// A Check validates a queued transaction for the block that is being assembled. It returns the transaction's sender,
// which may have changed, for example because its key has lost its rights.
type Check func(Item) (Sender, error)

// A Source removes and returns the transactions of the next block, as [Queue.Take] does.
type Source func(Check) ([]Item, error)

// Take removes and returns the transactions of the next block. It calls check for each, without holding the queue's
// lock. It fails only if check returns an error other than [ErrExpired] and [ErrInvalid].
//
// A discarded transaction uses no turn. But an account or an organisation with too many invalid ones gets no further
// turn in this block, so the block can be empty although the queue is not.
//
// The block ends at the first valid transaction that does not fit. That one has had its turn, and is carried over to
// the next block. A trickle of small transactions could otherwise keep a large one waiting for hundreds of nearly empty
// blocks.
//
// While transactions are left behind, the blocks form cycles of four or five. One block of a cycle begins with an extra
// turn for the valid transaction that has waited longest. Nothing that arrives later can overtake it, and nothing in
// its block can make it invalid. In another, one of the transactions from [Queue.Urge] gets a turn of the same kind.
// One or two more begin with the small transactions for which the members wait.
func (q *Queue) Take(check Check) ([]Item, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	b := &filling{queue: q, check: check, orgs: map[string]uint64{}, accounts: map[Sender]uint64{}}
	q.blocks++
	if q.blocks%cycleLength == heavyKeysFirst && len(q.small[heavyKeyLane].waiting) == 0 {
		q.blocks++
	}
	switch q.blocks % cycleLength {
	case longestWaitFirst:
		if err := b.giveExtraTurn(); err != nil {
			return nil, err
		}
	case urgedFirst:
		if err := b.giveUrgedTurn(); err != nil {
			return nil, err
		}
	case smallLanesFirst:
		if err := b.giveLaneTurn(&q.small[deviceLane], deviceShare); err != nil {
			return nil, err
		}
		clear(b.orgs) // The devices' invalid transactions must not keep their vendor out of the other lane.
		if err := b.giveLaneTurn(&q.small[registeredLane], blockCost); err != nil {
			return nil, err
		}
	case heavyKeysFirst:
		if err := b.giveLaneTurn(&q.small[heavyKeyLane], blockCost); err != nil {
			return nil, err
		}
	}
	if err := b.giveTurns(); err != nil {
		return nil, err
	}
	if len(q.leaves) == 0 {
		q.blocks = 0
		q.small = [lanes]smallLane{}
	}
	return b.items, nil
}

// A filling is a block that Take is filling. The callers of its methods must hold the queue's lock.
type filling struct {
	queue *Queue
	check Check

	items               []Item
	bytes, weight, work uint64
	cost                uint64

	// These have the cost of the transactions that were checked in vain.
	orgs     map[string]uint64
	accounts map[Sender]uint64
}

// giveExtraTurn adds the oldest valid transaction of the longest-waiting key of the longest-waiting account. The wait
// of an account or a key restarts with its extra turn, so they all get one in rotation.
func (b *filling) giveExtraTurn() error {
	q := b.queue
	byWait := slices.SortedFunc(maps.Values(q.leaves), func(x, y *flow) int {
		byAccount := cmp.Compare(max(x.since, x.account().since), max(y.since, y.account().since))
		byKey := cmp.Compare(max(x.since, x.parent.since), max(y.since, y.parent.since))
		return cmp.Or(byAccount, byKey, cmp.Compare(x.since, y.since))
	})
	for _, leaf := range byWait {
		if q.leaves[leaf.item.ID] != leaf || b.passesOver(leaf.item.Sender) {
			continue
		}
		valid, err := b.validate(leaf)
		if err != nil {
			return err
		}
		if valid {
			q.events++
			leaf.account().since = q.events
			leaf.parent.since = q.events
			b.add(leaf.item)
			return nil
		}
	}
	return nil
}

// giveUrgedTurn adds the first valid transaction that a member has urged. It checks at most one for each member, so the
// limits on invalid transactions need not apply.
func (b *filling) giveUrgedTurn() error {
	q := b.queue
	for left := len(q.urged); left > 0 && len(q.urged) > 0; left-- {
		it := q.urged[0].item
		q.urged = slices.Delete(q.urged, 0, 1)
		sender, err := b.checkUnlocked(it)
		if errors.Is(err, ErrExpired) || errors.Is(err, ErrInvalid) {
			continue
		}
		if err != nil {
			return err
		}
		it.Sender = sender
		b.add(&it)
		return nil
	}
	return nil
}

// giveTurns fills the rest of the block in the queue's fair order.
func (b *filling) giveTurns() error {
	q := b.queue
	for len(b.items) < blockTxs {
		leaf := b.next()
		if leaf == nil {
			return nil
		}
		valid, err := b.validate(leaf)
		if err != nil {
			return err
		}
		if !valid {
			continue
		}
		// A transaction pays before it is carried over. Otherwise one that then expires would end a block for free.
		if leaf != q.carried {
			leaf.charge()
		}
		if !b.fits(leaf.item) {
			q.carried = leaf
			return nil
		}
		b.add(leaf.item)
	}
	return nil
}

// next returns the transaction whose turn it is, or nil if there is none.
func (b *filling) next() *flow {
	if b.queue.carried != nil {
		return b.queue.carried
	}
	for _, org := range b.queue.root.children {
		for _, account := range org.children {
			if !b.passesOver(Sender{Org: org.name, Account: account.name}) {
				return account.next()
			}
		}
	}
	return nil
}

// passesOver reports whether a sender has had too many invalid transactions for this block.
func (b *filling) passesOver(s Sender) bool {
	return b.orgs[s.Org] >= orgWaste || b.accounts[s.account()] >= accountWaste
}

// validate reports whether a transaction may go into the block now. If not, it has discarded the transaction, or moved
// it to its new sender. It releases the queue's lock during the check.
func (b *filling) validate(leaf *flow) (bool, error) {
	q := b.queue
	it := *leaf.item
	sender, err := b.checkUnlocked(it)
	switch {
	case errors.Is(err, ErrExpired):
		q.remove(it.ID)
		return false, nil
	case errors.Is(err, ErrInvalid):
		q.remove(it.ID)
	case err != nil:
		return false, err
	case q.leaves[it.ID] != leaf: // It was evicted during the check.
	case sender != it.Sender:
		moved := it
		moved.Sender = sender
		moved.OldestAt = ""
		q.remove(it.ID)
		q.insert(moved)
	default:
		return true, nil
	}
	b.waste(it)
	return false, nil
}

// waste records that a transaction was checked in vain.
func (b *filling) waste(it Item) {
	b.orgs[it.Org] += it.cost()
	b.accounts[it.account()] += it.cost()
}

func (b *filling) checkUnlocked(it Item) (Sender, error) {
	b.queue.mu.Unlock()
	defer b.queue.mu.Lock()
	return b.check(it)
}

func (b *filling) fits(it *Item) bool {
	if len(b.items) == 0 {
		return true
	}
	return b.bytes+uint64(len(it.Raw)) <= blockBytes && b.weight+it.Weight <= ledger.MaxBlockWeight &&
		b.work+it.Work <= contract.MaxBlockWork
}

// add moves a transaction from the queue to the block.
func (b *filling) add(it *Item) {
	b.queue.remove(it.ID)
	b.queue.small[it.lane()].served(it)
	b.items = append(b.items, *it)
	b.bytes += uint64(len(it.Raw))
	b.weight += it.Weight
	b.work += it.Work
	b.cost += it.cost()
}

// drain removes and returns all transactions in the queue's fair order.
func (q *Queue) drain() (items []Item) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for len(q.leaves) > 0 {
		leaf := q.root.next()
		leaf.charge()
		q.remove(leaf.item.ID)
		items = append(items, *leaf.item)
	}
	return items
}
