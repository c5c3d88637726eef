package order

import (
	"context"
	"crypto/sha256"
	"sync"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/contract"
)

// Lane is the priority of a transaction in the pool.
type Lane int

const (
	Normal Lane = iota
	Urgent      // for revocations; drained first, and has its own capacity
)

// These constants limit what one block takes from the pool.
const (
	// blockBytes fits the largest transaction. It leaves 32 KiB of a block for the header and, in the first block of a
	// log, the opening.
	blockBytes = ledger.MaxSubmission
	// One transaction can remove the signing rights of all later ones in its block, which then produce no log entry. A
	// block with more than ledger.MaxUnlogged of those has no effect, so an honest leader never includes more
	// transactions than that.
	blockTxs = ledger.MaxUnlogged
)

// workPerWeight is the contract work that takes the same share of a block as one unit of signature weight.
const workPerWeight = contract.MaxBlockWork / ledger.MaxBlockWeight

// maxBacklog is the cost that one submitter may have waiting. A small transaction can declare the work or the weight of
// a whole block, so the limits in bytes would allow a backlog of hours.
const maxBacklog = 64 * contract.MaxBlockWork

// PoolConfig configures a Pool.
type PoolConfig struct {
	Bytes     int                                           // capacity per lane; default 64 MiB
	Submitter int                                           // bytes per submitter and lane; default 16 MiB
	Classify  func(tx []byte) (submitter string, lane Lane) // required; must be fast and accept any input
	// the contract work that a transaction declares; nil means none
	Work func(tx []byte) uint64
	// Weight returns a transaction's signature weight, at most ledger.MaxBlockWeight. nil means none.
	Weight func(tx []byte) uint64
	// Account names the party that a transaction's submitter belongs to, usually an organisation. It must be fast and
	// accept any input. If it is nil, each submitter has its own account.
	Account func(tx []byte) string
	// Pause is called before a block is filled while calls are waiting. It may block until a block can be proposed. If
	// it returns a channel, blocks take no calls until that is closed. It may be nil.
	Pause func(ctx context.Context) <-chan struct{}
}

// Pool holds the transactions that wait for a block. Its size in bytes is bounded. It is safe for concurrent use.
//
// Accounts share contract work and signature weight by start-time fair queueing, and the submitters of an account share
// its part in the same way. So a backlog delays only its own submitter, and more keys gain an organisation nothing. The
// transactions of one submitter in one lane keep their order of arrival.
//
// An account can add to a lane only while it holds no more bytes than are still free. A few busy accounts therefore
// leave room for the others.
type Pool struct {
	cfg     PoolConfig
	mu      sync.Mutex
	lanes   [2]lane
	pooled  map[[32]byte]bool // SHA-256 of each pooled transaction, to ignore duplicates
	arrived uint64            // the number of transactions that were ever added
	work    uint64            // the contract work of the pooled transactions
	yielded bool              // calls were left out of the last block in favour of revocations
	crowded bool              // the urgent lane left too little weight in the last block for any other transaction
	wake    chan struct{}     // signals that a transaction was added
}

// NewPool returns an empty pool.
func NewPool(cfg PoolConfig) *Pool {
	if cfg.Bytes == 0 {
		cfg.Bytes = 64 << 20
	}
	if cfg.Submitter == 0 {
		cfg.Submitter = 16 << 20
	}
	p := &Pool{cfg: cfg, pooled: map[[32]byte]bool{}, wake: make(chan struct{}, 1)}
	for i := range p.lanes {
		p.lanes[i] = newLane()
	}
	return p
}

// Add adds a transaction, or returns ErrBusy or ErrTooLarge. Adding a transaction that is already in the pool does
// nothing, so resubmitting is always safe.
func (p *Pool) Add(tx []byte) error {
	from, which := p.cfg.Classify(tx)
	if len(tx) > min(p.cfg.Bytes, p.cfg.Submitter) {
		return ErrTooLarge // it would not fit even into an empty pool
	}
	t := pooled{tx: tx, hash: sha256.Sum256(tx), from: from}
	if p.cfg.Work != nil {
		t.work = p.cfg.Work(tx)
	}
	if p.cfg.Weight != nil {
		t.weight = p.cfg.Weight(tx)
	}
	name := from
	if p.cfg.Account != nil {
		name = p.cfg.Account(tx)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.pooled[t.hash] {
		return nil
	}
	p.arrived++
	t.arrival = p.arrived
	if !p.lanes[which].add(name, t, &p.cfg) {
		return ErrBusy
	}
	p.pooled[t.hash], p.work = true, p.work+t.work
	select {
	case p.wake <- struct{}{}:
	default:
	}
	return nil
}

// Take waits for transactions, then removes and returns at most count of them with at most limit bytes. Urgent ones
// come first. Together they have no more contract work and signature weight than a block allows. Take returns nil when
// ctx ends.
func (p *Pool) Take(ctx context.Context, limit, count int) [][]byte {
	for ctx.Err() == nil {
		p.mu.Lock()
		calls := p.work > 0
		p.mu.Unlock()
		var pause <-chan struct{}
		if calls && p.cfg.Pause != nil {
			pause = p.cfg.Pause(ctx)
		}
		if txs := p.take(limit, count, pause != nil); len(txs) > 0 {
			return txs
		}
		select {
		case <-pause:
		case <-ctx.Done():
		case <-p.wake:
		}
	}
	return nil
}

func (p *Pool) take(limit, count int, paused bool) [][]byte {
	p.mu.Lock()
	defer p.mu.Unlock()
	b := draft{bytes: limit, work: contract.MaxBlockWork, weight: ledger.MaxBlockWeight}
	// A block with a revocation takes no calls, so that it is final sooner. The next block does, so that calls never
	// starve.
	if p.yielded = paused || !p.yielded && len(p.lanes[Urgent].accounts) > 0; p.yielded {
		b.work = 0
	}
	urgent, normal := &p.lanes[Urgent], &p.lanes[Normal]
	if p.crowded { // Anybody can send revocations that declare much weight, and they must not starve the normal lane.
		p.fill(&b, normal, 1)
	}
	p.fill(&b, urgent, count)
	before := len(b.txs)
	p.fill(&b, normal, count)
	next := normal.next()
	p.crowded = !p.crowded && len(b.txs) == before && next != nil && next.txs[0].weight > b.weight
	urgent.advanceClocks()
	normal.advanceClocks()
	return b.txs
}

// A draft holds the transactions that were taken for a block, and the room that is left in it.
type draft struct {
	txs          [][]byte
	bytes        int
	work, weight uint64
}

// fill moves transactions from a lane to b, until b has count of them or the next one does not fit.
func (p *Pool) fill(b *draft, l *lane, count int) {
	for len(b.txs) < count {
		a := l.next()
		if a == nil || len(a.txs[0].tx) > b.bytes || a.txs[0].work > b.work || a.txs[0].weight > b.weight {
			return
		}
		t := l.remove(a)
		delete(p.pooled, t.hash)
		p.work -= t.work
		b.txs, b.bytes, b.work, b.weight = append(b.txs, t.tx), b.bytes-len(t.tx), b.work-t.work, b.weight-t.weight
	}
}

// Clear removes all transactions.
func (p *Pool) Clear() {
	p.mu.Lock()
	defer p.mu.Unlock()
	clear(p.pooled)
	p.work = 0
	for i := range p.lanes {
		p.lanes[i] = newLane()
	}
}

// Bytes returns the total size of the pooled transactions.
func (p *Pool) Bytes() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.lanes[Normal].bytes + p.lanes[Urgent].bytes
}
