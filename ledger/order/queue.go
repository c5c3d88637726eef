package order

import (
	"cmp"
	"container/list"
	"slices"
	"sync"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/contract"
)

// These constants limit what one block takes from a queue.
const (
	// blockBytes fits the largest transaction. It leaves 32 KiB of a block for the header and, in the first block of a
	// log, the opening.
	blockBytes = ledger.MaxSubmission
	// One transaction can remove the signing rights of all later ones in its block, which then produce no log entry. A
	// block with more than ledger.MaxUnlogged of those has no effect, so an honest leader never includes more
	// transactions than that.
	blockTxs = ledger.MaxUnlogged
)

const (
	blockCost = 1 << 20         // the cost of a transaction that fills a block
	queueCost = 128 * blockCost // the capacity of a queue: at most 60 MiB, or 32,768 transactions
)

// A Sender names the three shares that a transaction counts against. Two accounts are the same only if their
// organisations are the same too.
type Sender struct {
	Org, Account, Key string
	Device            bool // The account is one of devices. An organisation has only five others.
}

// An Item is a transaction that a member has checked, with what a [Queue] must know about it.
type Item struct {
	ID  ledger.Hash
	Raw []byte // the submission, of at most ledger.MaxSubmission bytes
	Sender
	Weight  uint64 // signature weight, at most ledger.MaxBlockWeight
	Work    uint64 // declared contract work, at most contract.MaxBlockWork
	Revokes bool   // It has a revocation, which need not take effect.

	Expires ledger.Millis // 0 if only the state can tell whether it has expired
	// OldestAt names the member that sends the transaction, if it is its account's oldest of its lane in that
	// member's [Backlog].
	OldestAt string
}

// cost returns the largest of the item's shares of a block's four limits.
func (it *Item) cost() uint64 {
	return max(uint64(len(it.Raw))*blockCost/blockBytes, it.Weight*blockCost/ledger.MaxBlockWeight,
		it.Work*blockCost/contract.MaxBlockWork, blockCost/blockTxs)
}

// A Queue shares blocks fairly between organisations, then between an organisation's accounts, and then between an
// account's keys. A backlog therefore delays only its own sender, and more keys gain an organisation nothing. The zero
// value is an empty queue. It is safe for concurrent use.
//
// Each level uses self-clocked fair queueing (Golestani, 1994): the next transaction is the one that would finish first
// if all were served at the same time. So a small transaction overtakes large ones, and a large one still gets its
// turn. A key's revocations go before its other transactions, which keep their order of arrival.
//
// [Queue.Take] has the rules for transactions that become invalid while they wait.
type Queue struct {
	mu      sync.Mutex
	root    flow
	leaves  map[ledger.Hash]*flow
	carried *flow  // the transaction that did not fit into the last block; its sender has paid for it
	events  uint64 // counts arrivals and extra turns, and so dates them
	blocks  uint64 // counts the places in the cycle of Take, since the queue was last empty

	urged []urged // at most one for each member, in the order in which the members get their turns

	small [lanes]smallLane // The element for largeLane stays empty.
}

// An urged is the transaction with which a member has last asked for another leader.
type urged struct {
	member string
	item   Item
}

// A flow is a node of the queue's tree: the root, an organisation, an account, a key or a transaction.
type flow struct {
	name     string
	parent   *flow
	item     *Item   // set only for a transaction
	children []*flow // by finish, then by arrival
	byName   map[string]*flow
	size     uint64 // the cost of all its transactions

	// These are virtual times, which count cost.
	clock         uint64 // the latest finish of a child that was served
	start, finish uint64 // of the flow's next transaction, on its parent's clock

	arrivals, arrival uint64 // These count the insertions of children, and so break ties.

	// since is the value of Queue.events when a transaction arrived, or when an account or key last had an extra turn.
	since uint64

	byAge    list.List              // an account's transactions, the oldest first
	place    *list.Element          // a transaction's element in that list
	oldestAt map[string]ledger.Hash // an account's oldest large transaction at each member
}

// Add adds a transaction, unless the queue has its id already. If the queue is then over its capacity, Add evicts
// transactions and returns their ids, which may include the new one. It evicts an account's oldest transaction only if
// no account has two.
func (q *Queue) Add(it Item) (dropped []ledger.Hash) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.insert(it)
	for q.root.size > queueCost {
		id := q.victim().item.ID
		q.remove(id)
		dropped = append(dropped, id)
	}
	return dropped
}

// Remove removes a transaction, if the queue has it. Its sender does not pay for it.
func (q *Queue) Remove(id ledger.Hash) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.remove(id)
}

// Urge records the transaction with which a member has asked for another leader, in place of that member's previous
// one. [Queue.Take] gives it a turn however many accounts are waiting, and even if it has been evicted.
//
// The turns follow the order in which the transactions were first urged. Every member sees that order, so a new leader
// continues where the last one stopped. With a fixed place for each member, one could come last at every leader.
func (q *Queue) Urge(member string, it Item) {
	q.mu.Lock()
	defer q.mu.Unlock()
	i := slices.IndexFunc(q.urged, func(u urged) bool { return u.member == member })
	if i >= 0 && q.urged[i].item.ID == it.ID {
		return
	}
	if i >= 0 {
		q.urged = slices.Delete(q.urged, i, i+1)
	}
	q.urged = append(q.urged, urged{member, it})
}

// Clear removes all transactions. The members' requests stay, because they are meant for any leader.
func (q *Queue) Clear() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.root = flow{}
	q.leaves = nil
	q.carried = nil
	q.blocks = 0
	q.small = [lanes]smallLane{}
}

// Len returns the number of transactions.
func (q *Queue) Len() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.leaves)
}

// The callers of the following methods must hold the queue's lock.

// insert is like Add, but ignores the capacity.
func (q *Queue) insert(it Item) {
	if q.leaves == nil {
		q.leaves = map[ledger.Hash]*flow{}
	}
	leaf := q.leaves[it.ID]
	if leaf == nil {
		q.events++
		leaf = &flow{parent: q.root.child(it.Org).child(it.Account).child(it.Key), item: &it, since: q.events}
		if !it.Revokes {
			leaf.finish = 1
		}
		leaf.place = leaf.account().byAge.PushBack(leaf)
		q.leaves[it.ID] = leaf
		for f := leaf; f != nil; f = f.parent {
			f.size += it.cost()
			f.reorder()
		}
	}
	if it.OldestAt == "" {
		return
	}
	if it.lane() != largeLane {
		q.small[it.lane()].add(it)
		return
	}
	account := leaf.account()
	if account.oldestAt == nil {
		account.oldestAt = map[string]ledger.Hash{}
	}
	account.oldestAt[it.OldestAt] = it.ID
}

func (q *Queue) remove(id ledger.Hash) {
	leaf := q.leaves[id]
	if leaf == nil {
		return
	}
	if leaf == q.carried {
		q.carried = nil
	}
	delete(q.leaves, id)
	leaf.account().byAge.Remove(leaf.place)
	for f := leaf; f != nil; f = f.parent {
		f.size -= leaf.item.cost()
		f.reorder()
	}
}

// victim returns the transaction that a full queue evicts. It picks the largest organisation, then its largest account,
// then that account's largest key, and returns the transaction that this key would get last. It passes over the
// transactions by which a member measures an account's wait, for as long as it has a choice.
func (q *Queue) victim() *flow {
	hasTwo := func(account *flow) bool { return account.byAge.Len() > 1 }
	org := q.root.largest(func(org *flow) bool { return slices.ContainsFunc(org.children, hasTwo) })
	if org == nil {
		all := func(*flow) bool { return true }
		return q.root.largest(all).largest(all).next()
	}
	account := org.largest(hasTwo)
	key := account.largest(func(key *flow) bool { return key.lastSpare() != nil })
	if key == nil {
		return account.byAge.Back().Value.(*flow)
	}
	return key.lastSpare()
}

// lastSpare returns a key's last transaction that is not its account's oldest, or nil if there is none.
func (f *flow) lastSpare() *flow {
	for _, leaf := range slices.Backward(f.children) {
		if !leaf.isOldest() {
			return leaf
		}
	}
	return nil
}

// isOldest reports whether a transaction is its account's oldest, in this queue or at some member.
func (f *flow) isOldest() bool {
	for _, id := range f.account().oldestAt {
		if id == f.item.ID {
			return true
		}
	}
	return f.place == f.account().byAge.Front()
}

// account returns the account of a transaction.
func (f *flow) account() *flow { return f.parent.parent }

// charge makes a transaction use the turn of its key, its account and its organisation.
func (f *flow) charge() {
	for payer := f.parent; payer.parent != nil; payer = payer.parent {
		// A sender that has been passed over for its invalid transactions must not save up its share meanwhile.
		if payer.start+blockCost < payer.parent.clock {
			payer.start = payer.parent.clock - blockCost
		}
		payer.start += f.item.cost()
		payer.parent.clock = max(payer.parent.clock, payer.start)
	}
}

// child returns the child with a name. A new child starts now, so a sender cannot save up its share.
func (f *flow) child(name string) *flow {
	if f.byName == nil {
		f.byName = map[string]*flow{}
	}
	if f.byName[name] == nil {
		f.byName[name] = &flow{name: name, parent: f, start: f.clock}
	}
	return f.byName[name]
}

// next returns the transaction whose turn it is within f, which must not be empty.
func (f *flow) next() *flow {
	for f.item == nil {
		f = f.children[0]
	}
	return f
}

// largest returns the largest eligible child, or nil if there is none.
func (f *flow) largest(eligible func(*flow) bool) *flow {
	var found *flow
	for _, child := range f.children {
		if (found == nil || child.size > found.size) && eligible(child) {
			found = child
		}
	}
	return found
}

func (f *flow) compare(g *flow) int {
	return cmp.Or(cmp.Compare(f.finish, g.finish), cmp.Compare(f.arrival, g.arrival))
}

// reorder moves f to its place among its siblings after a change, or removes it if it is empty.
func (f *flow) reorder() {
	p := f.parent
	if p == nil {
		return
	}
	if i, found := slices.BinarySearchFunc(p.children, f, (*flow).compare); found {
		p.children = slices.Delete(p.children, i, i+1)
	}
	if f.size == 0 {
		delete(p.byName, f.name)
		return
	}
	if f.item == nil {
		f.finish = f.start + f.next().item.cost()
	}
	p.arrivals++
	f.arrival = p.arrivals
	at, _ := slices.BinarySearchFunc(p.children, f, (*flow).compare)
	p.children = slices.Insert(p.children, at, f)
}
