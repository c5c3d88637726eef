package order

import (
	"math"
	"slices"
	"sort"
)

// A lane is a fair queue of accounts, each of which is a fair queue of submitters. The lane and each account have a
// clock that counts cost. A turn is the clock's value at arrival, or the end of the party's earlier costs if that is
// later.
type lane struct {
	accounts map[string]*account // those with waiting transactions
	bytes    int
	clock    uint64
}

func newLane() lane { return lane{accounts: map[string]*account{}} }

// An account holds the waiting transactions of one party.
type account struct {
	name  string
	txs   []pooled // by turn, then by arrival
	bytes int
	end   uint64 // on the lane's clock, the end of the costs that were taken from the account
	clock uint64
	by    map[string]backlog // by submitter
}

// A backlog is what one submitter has waiting.
type backlog struct {
	bytes int
	end   uint64 // on the account's clock
}

type pooled struct {
	tx      []byte
	hash    [32]byte
	from    string
	work    uint64
	weight  uint64
	arrival uint64 // its position in the order of arrival
	since   uint64 // the lane's clock at its arrival
	turn    uint64 // on the account's clock
}

// cost returns the transaction's share of a block's execution, in units of contract work.
func (t *pooled) cost() uint64 { return t.work + t.weight*workPerWeight }

// add queues a transaction in the named account. It reports false if that would exceed a limit.
func (l *lane) add(name string, t pooled, cfg *PoolConfig) bool {
	a := l.accounts[name]
	if a == nil {
		a = &account{name: name, by: map[string]backlog{}}
	}
	own, free := a.by[t.from], cfg.Bytes-l.bytes
	t.since, t.turn = l.clock, max(a.clock, own.end)
	if max(len(t.tx), a.bytes) > free || own.bytes+len(t.tx) > cfg.Submitter || t.turn+t.cost()-a.clock > maxBacklog {
		return false
	}
	at := sort.Search(len(a.txs), func(i int) bool { return a.txs[i].turn > t.turn })
	a.txs = slices.Insert(a.txs, at, t)
	a.by[t.from] = backlog{bytes: own.bytes + len(t.tx), end: t.turn + t.cost()}
	a.bytes += len(t.tx)
	l.bytes += len(t.tx)
	l.accounts[name] = a
	return true
}

// turn returns the turn of the account's first transaction on the lane's clock.
func (a *account) turn() uint64 { return max(a.end, a.txs[0].since) }

// next returns the account whose turn it is, or nil if the lane is empty.
func (l *lane) next() (first *account) {
	for _, a := range l.accounts {
		if first == nil || a.turn() < first.turn() ||
			a.turn() == first.turn() && a.txs[0].arrival < first.txs[0].arrival {
			first = a
		}
	}
	return first
}

// remove removes and returns an account's first transaction.
func (l *lane) remove(a *account) pooled {
	t, turn := a.txs[0], a.turn()
	a.txs[0] = pooled{} // let the garbage collector free the transaction
	a.txs = a.txs[1:]
	l.clock, a.clock, a.end = max(l.clock, turn), max(a.clock, t.turn), turn+t.cost()
	l.bytes -= len(t.tx)
	a.bytes -= len(t.tx)
	own := a.by[t.from]
	own.bytes -= len(t.tx)
	if a.by[t.from] = own; own.bytes == 0 {
		delete(a.by, t.from)
	}
	if len(a.txs) == 0 {
		delete(l.accounts, a.name)
	}
	return t
}

// advanceClocks makes later arrivals queue behind the next transaction that has a cost, so that a stream of cheaper
// ones cannot starve it.
func (l *lane) advanceClocks() {
	next := uint64(math.MaxUint64)
	for _, a := range l.accounts {
		if i := slices.IndexFunc(a.txs, func(t pooled) bool { return t.cost() > 0 }); i >= 0 {
			a.clock = max(a.clock, a.txs[i].turn)
			next = min(next, max(a.end, a.txs[i].since))
		}
	}
	if next != math.MaxUint64 {
		l.clock = max(l.clock, next)
	}
}
