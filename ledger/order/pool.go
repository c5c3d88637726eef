package order

import (
	"context"
	"crypto/sha256"
	"slices"
	"sort"
	"sync"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/contract"
)

// Lane says how urgent a transaction is.
type Lane int

const (
	Normal Lane = iota
	Urgent      // revocations: drained first, never crowded out by publications
)

// What one block takes from the pool.
const (
	blockBytes = ledger.MaxSubmission // one must fit; the rest, 32 KiB, is for the header, and for the opening that the first block of a log brings
	// A transaction may take the right to sign from any number behind it, which then leave no leaf. No more are in a
	// block than may do that: else one that an honest leader made in good faith would have no effect.
	blockTxs = ledger.MaxLeafless
)

// maxBacklog is the contract work that one submitter may have waiting. A small transaction can declare the work of a
// whole block, so the limits in bytes would allow a backlog of hours.
const maxBacklog = 64 * contract.MaxBlockWork

// PoolConfig bounds a Pool.
type PoolConfig struct {
	Bytes     int                                           // in all, per lane; default 64 MiB
	Submitter int                                           // per submitter and lane; default 16 MiB
	Classify  func(tx []byte) (submitter string, lane Lane) // required; cheap, total
	Work      func(tx []byte) uint64                        // the contract work that a transaction declares; nil means none
}

// Pool holds transactions that wait for a block, bounded in bytes. Safe for concurrent use.
//
// Submitters share contract work by start-time fair queueing. Each lane has a clock that counts work. A transaction's
// turn is the clock's value when it arrives, or the end of its submitter's waiting work if that is later. So a backlog of
// calls delays only its own submitter, and transactions without work keep their order of arrival.
type Pool struct {
	cfg     PoolConfig
	mu      sync.Mutex
	lanes   [2]lane
	held    map[[32]byte]bool // SHA-256 of what is held: the same bytes again are free
	yielded bool              // calls were left out of the last block in favour of revocations
	wake    chan struct{}     // one token: something was added
}

type lane struct {
	txs   []pooled // by turn, then by arrival
	bytes int
	by    map[string]int
	clock uint64
	ends  map[string]uint64 // the turn at which a submitter's waiting work ends
}

func newLane() lane { return lane{by: map[string]int{}, ends: map[string]uint64{}} }

type pooled struct {
	tx   []byte
	hash [32]byte
	from string
	work uint64
	turn uint64
}

// NewPool returns an empty pool.
func NewPool(cfg PoolConfig) *Pool {
	if cfg.Bytes == 0 {
		cfg.Bytes = 64 << 20
	}
	if cfg.Submitter == 0 {
		cfg.Submitter = 16 << 20
	}
	p := &Pool{cfg: cfg, held: map[[32]byte]bool{}, wake: make(chan struct{}, 1)}
	for i := range p.lanes {
		p.lanes[i] = newLane()
	}
	return p
}

// Add takes a transaction, or answers ErrBusy or ErrTooLarge. What it holds already it takes again at no cost: sending
// the same bytes once more is always safe.
func (p *Pool) Add(tx []byte) error {
	from, which := p.cfg.Classify(tx)
	if len(tx) > min(p.cfg.Bytes, p.cfg.Submitter) {
		return ErrTooLarge // however long one waits
	}
	hash, work := sha256.Sum256(tx), uint64(0)
	if p.cfg.Work != nil {
		work = p.cfg.Work(tx)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.held[hash] {
		return nil
	}
	l := &p.lanes[which]
	turn := max(l.clock, l.ends[from])
	if l.bytes+len(tx) > p.cfg.Bytes || l.by[from]+len(tx) > p.cfg.Submitter || turn+work-l.clock > maxBacklog {
		return ErrBusy
	}
	p.held[hash] = true
	at := sort.Search(len(l.txs), func(i int) bool { return l.txs[i].turn > turn })
	l.txs = slices.Insert(l.txs, at, pooled{tx, hash, from, work, turn})
	l.ends[from] = turn + work
	l.bytes += len(tx)
	l.by[from] += len(tx)
	select {
	case p.wake <- struct{}{}:
	default:
	}
	return nil
}

// Take waits for transactions and removes up to limit bytes and count of them, urgent ones first, each lane in
// turn. Together they declare no more work than a block may. It returns nil when ctx ends.
func (p *Pool) Take(ctx context.Context, limit, count int) [][]byte {
	for ctx.Err() == nil {
		if txs := p.take(limit, count); len(txs) > 0 {
			return txs
		}
		select {
		case <-ctx.Done():
		case <-p.wake:
		}
	}
	return nil
}

func (p *Pool) take(limit, count int) (out [][]byte) {
	p.mu.Lock()
	defer p.mu.Unlock()
	// A block with a revocation takes no calls, so that it is final sooner. The next block does, so that calls never starve.
	work := uint64(contract.MaxBlockWork)
	if p.yielded = !p.yielded && len(p.lanes[Urgent].txs) > 0; p.yielded {
		work = 0
	}
	for _, which := range []Lane{Urgent, Normal} {
		l := &p.lanes[which]
		for len(l.txs) > 0 && len(out) < count && len(l.txs[0].tx) <= limit && l.txs[0].work <= work {
			t := l.txs[0]
			l.txs[0] = pooled{} // the array behind may live long
			l.txs = l.txs[1:]
			delete(p.held, t.hash)
			l.bytes -= len(t.tx)
			if l.by[t.from] -= len(t.tx); l.by[t.from] == 0 {
				delete(l.by, t.from)
				delete(l.ends, t.from)
			}
			l.clock = max(l.clock, t.turn)
			limit, work = limit-len(t.tx), work-t.work
			out = append(out, t.tx)
		}
		// Later arrivals queue behind the next call, so that a stream of transactions without work cannot starve it.
		if i := slices.IndexFunc(l.txs, func(t pooled) bool { return t.work > 0 }); i >= 0 {
			l.clock = max(l.clock, l.txs[i].turn)
		}
	}
	return out
}

// Clear forgets everything.
func (p *Pool) Clear() {
	p.mu.Lock()
	defer p.mu.Unlock()
	clear(p.held)
	for i := range p.lanes {
		p.lanes[i] = newLane()
	}
}

// Bytes is what the pool holds.
func (p *Pool) Bytes() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.lanes[Normal].bytes + p.lanes[Urgent].bytes
}
