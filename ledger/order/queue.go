package order

import (
	"cmp"
	"slices"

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
type Sender struct{ Org, Account, Key string }

// An Item is a transaction that a member has checked, with what a [Queue] must know about it.
type Item struct {
	ID  ledger.Hash
	Raw []byte // the submission, of at most ledger.MaxSubmission bytes
	Sender
	Weight  uint64 // signature weight, at most ledger.MaxBlockWeight
	Work    uint64 // declared contract work, at most contract.MaxBlockWork
	Revokes bool   // It has a revocation, which need not take effect.
}

// cost returns the largest of the item's shares of a block's four limits.
func (it *Item) cost() uint64 {
	return max(uint64(len(it.Raw))*blockCost/blockBytes, it.Weight*blockCost/ledger.MaxBlockWeight,
		it.Work*blockCost/contract.MaxBlockWork, blockCost/blockTxs)
}

// A Queue shares blocks fairly between organisations, then between an organisation's accounts, and then between an
// account's keys. A backlog therefore delays only its own sender, and more keys gain an organisation nothing. The zero
// value is an empty queue. It is not safe for concurrent use.
//
// Each level uses self-clocked fair queueing (Golestani, 1994): the next transaction is the one that would finish first
// if all were served at the same time. So a small transaction overtakes large ones, and a large one still gets its
// turn. A key's revocations go before its other transactions, which keep their order of arrival.
type Queue struct {
	root   flow
	leaves map[ledger.Hash]*flow
	opener ledger.Hash // the transaction that did not fit into the last block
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
}

// Add adds a transaction, unless the queue has its id already. If the queue is then over its capacity, Add drops
// transactions and returns their ids, which may include the new one. It picks the largest organisation, then its
// largest account, then that account's largest key, and drops the transaction that this key would get last.
func (q *Queue) Add(it Item) (dropped []ledger.Hash) {
	if q.leaves[it.ID] != nil {
		return nil
	}
	if q.leaves == nil {
		q.leaves = map[ledger.Hash]*flow{}
	}
	leaf := &flow{parent: q.root.child(it.Org).child(it.Account).child(it.Key), item: &it}
	if !it.Revokes {
		leaf.finish = 1
	}
	q.leaves[it.ID] = leaf
	for f := leaf; f != nil; f = f.parent {
		f.size += it.cost()
		f.reorder()
	}
	for q.root.size > queueCost {
		key := q.root.largest().largest().largest()
		last := key.children[len(key.children)-1].item.ID
		q.Remove(last)
		dropped = append(dropped, last)
	}
	return dropped
}

// Remove removes a transaction, if the queue has it. Its sender does not pay for it.
func (q *Queue) Remove(id ledger.Hash) {
	leaf := q.leaves[id]
	delete(q.leaves, id)
	for f := leaf; f != nil; f = f.parent {
		f.size -= leaf.item.cost()
		f.reorder()
	}
}

// Take removes and returns the transactions of the next block. The block ends at the first transaction that does not
// fit, and that one opens the next block. A trickle of small transactions could otherwise keep a large one waiting for
// hundreds of nearly empty blocks.
func (q *Queue) Take() (block []Item) {
	var bytes, weight, work uint64
	for len(q.leaves) > 0 && len(block) < blockTxs {
		leaf := cmp.Or(q.leaves[q.opener], q.root.next())
		it := leaf.item
		bytes, weight, work = bytes+uint64(len(it.Raw)), weight+it.Weight, work+it.Work
		if len(block) > 0 && (bytes > blockBytes || weight > ledger.MaxBlockWeight || work > contract.MaxBlockWork) {
			q.opener = it.ID
			break
		}
		for f := leaf.parent; f.parent != nil; f = f.parent {
			f.start += it.cost()
			f.parent.clock = max(f.parent.clock, f.start)
		}
		q.Remove(it.ID)
		block, q.opener = append(block, *it), ledger.Hash{}
	}
	return block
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

func (f *flow) largest() *flow {
	return slices.MaxFunc(f.children, func(a, b *flow) int { return cmp.Compare(a.size, b.size) })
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
