package ordertest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/order"
)

// App is a fake order.App that executes nothing. It signs headers, records every block, and treats a block as final
// once Lag more blocks follow it. Clone simulates a crash.
type App struct {
	C   *ledgertest.Consortium
	Lag int

	Peer    *App // source for Fetch; optional
	Fetched int  // number of successful calls of Fetch
	// Before, if set, is called at the start of Assemble, Validate, Deliver and Fetch. It may block or return an error.
	Before func(ctx context.Context, call string) error

	mu        sync.Mutex
	changed   chan struct{} // closed and replaced at every delivery
	last      order.Ordered
	delivered map[uint64]order.Ordered // by height, across restarts
	order     []uint64                 // heights delivered since the last restart, in order
	txs       map[ledger.Hash]bool     // ids of delivered transactions
	taken     [][][]byte               // arguments of Assemble
	signed    map[[2]uint64]ledger.Hash
	running   map[string]int // calls in progress, by name
	violation error
}

// NewApp returns an App at genesis.
func NewApp(c *ledgertest.Consortium) *App {
	g, err := ledger.ParseBlock(c.Genesis)
	if err != nil {
		panic(err)
	}
	return &App{
		C:         c,
		running:   map[string]int{},
		changed:   make(chan struct{}),
		last:      order.Ordered{Ref: order.Ref{Hash: g.Hash}},
		delivered: map[uint64]order.Ordered{},
		txs:       map[ledger.Hash]bool{},
		signed:    map[[2]uint64]ledger.Hash{},
	}
}

// Clone returns the app as it would be after a crash at this moment. The clone keeps the final height. It also keeps
// the record of delivered and signed blocks, to check the restarted engine against it.
func (a *App) Clone() *App {
	a.mu.Lock()
	defer a.mu.Unlock()
	return &App{
		C:         a.C,
		Lag:       a.Lag,
		running:   map[string]int{},
		changed:   make(chan struct{}),
		last:      a.last,
		delivered: maps.Clone(a.delivered),
		txs:       maps.Clone(a.txs),
		signed:    maps.Clone(a.signed),
		violation: a.violation,
	}
}

func (a *App) enter(ctx context.Context, call string) (leave func(), err error) {
	a.mu.Lock()
	a.running[call]++
	if call != "validate" && a.running[call] > 1 {
		a.fault("two concurrent calls of %s", call)
	}
	a.mu.Unlock()
	if a.Before != nil {
		err = a.Before(ctx, call)
	}
	return func() {
		a.mu.Lock()
		a.running[call]--
		a.mu.Unlock()
	}, err
}

// fault records the engine's first contract violation. The caller must hold a.mu.
func (a *App) fault(format string, args ...any) {
	if a.violation == nil {
		a.violation = fmt.Errorf(format, args...)
	}
}

// Check returns the engine's first contract violation, or nil.
func (a *App) Check() error {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.violation
}

// Running returns the number of calls in progress.
func (a *App) Running() (n int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, k := range a.running {
		n += k
	}
	return n
}

// Last implements order.App.
func (a *App) Last() order.Ordered {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.last
}

// Fit implements order.App.
func (a *App) Fit(context.Context) error { return nil }

// Assemble implements order.App.
func (a *App) Assemble(ctx context.Context, prev order.Ref, view uint64, from order.Source) ([]byte, order.Ref, error) {
	txs := Take(from)
	leave, err := a.enter(ctx, "assemble")
	defer leave()
	if err != nil {
		return nil, order.Ref{}, err
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.taken = append(a.taken, txs)
	var in []*ledger.Parsed
	for _, raw := range txs {
		p, err := ledger.ParseSubmission(raw, ledger.ForLedger)
		if err != nil {
			return nil, order.Ref{}, err
		}
		if !a.txs[p.ID] {
			in = append(in, p)
		}
	}
	if len(in) == 0 {
		return nil, order.Ref{}, order.ErrNothing
	}
	h := &ledger.Header{
		Version:  ledger.HeaderVersion,
		Channel:  a.C.Channel,
		Height:   prev.Height + 1,
		View:     view,
		Previous: prev.Hash,
		Payload:  ledger.PayloadHash(nil, in),
		Time:     ledger.MillisOf(ledgertest.Start) + ledger.Millis(prev.Height) + 1,
	}
	s := ledger.SignHeader(h, a.C.Key("ca-a/block"))
	// Signing two headers for the same height and view is equivocation.
	if old, ok := a.signed[[2]uint64{h.Height, view}]; ok && old != s.Hash() {
		a.fault("two headers for height %d of view %d", h.Height, view)
	}
	a.signed[[2]uint64{h.Height, view}] = s.Hash()
	return ledger.EncodeBlock(s, nil, in), order.Ref{Height: h.Height, Hash: s.Hash(), View: view}, nil
}

// Validate implements order.App.
func (a *App) Validate(ctx context.Context, view uint64, block []byte) error {
	leave, err := a.enter(ctx, "validate")
	defer leave()
	if err != nil {
		return err
	}
	b, err := ledger.ParseBlock(block)
	if err == nil && b.Header.View != view {
		err = fmt.Errorf("a block of view %d in view %d", b.Header.View, view)
	}
	return err
}

// Deliver implements order.App.
func (a *App) Deliver(ctx context.Context, o order.Ordered) (order.Members, error) {
	leave, err := a.enter(ctx, "deliver")
	defer leave()
	if err != nil {
		return order.Members{}, err
	}
	b, err := ledger.ParseBlock(o.Block)
	if err != nil {
		return order.Members{}, err
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	next := a.last.Height + 1
	prev := a.last.Hash
	if n := len(a.order); n > 0 {
		next, prev = a.order[n-1]+1, a.delivered[a.order[n-1]].Hash
	}
	old, again := a.delivered[o.Height]
	switch {
	case o.Height != next || b.Header.Height != o.Height:
		a.fault("height %d was delivered, want %d", o.Height, next)
	case o.Hash != b.Hash || o.View != b.Header.View || b.Header.Previous != prev:
		a.fault("the block at height %d does not match its reference or its predecessor", o.Height)
	case again && !bytes.Equal(old.Block, o.Block):
		a.fault("height %d was redelivered with different bytes", o.Height)
	}
	a.delivered[o.Height] = o
	a.order = append(a.order, o.Height)
	for _, tx := range b.Txs {
		a.txs[tx.ID] = true
	}
	if o.Height > uint64(a.Lag) && o.Height-uint64(a.Lag) > a.last.Height {
		a.last = a.delivered[o.Height-uint64(a.Lag)]
	}
	close(a.changed)
	a.changed = make(chan struct{})
	return order.Members{Set: a.C.Set}, nil
}

// Pending implements order.App.
func (a *App) Pending(context.Context) (out []order.Ordered, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, h := range a.order {
		if h > a.last.Height {
			out = append(out, a.delivered[h])
		}
	}
	return out, nil
}

// Fetch implements order.App. It copies the final blocks of a.Peer.
func (a *App) Fetch(ctx context.Context, atLeast uint64) (order.Ordered, error) {
	leave, err := a.enter(ctx, "fetch")
	defer leave()
	if err != nil {
		return order.Ordered{}, err
	}
	if a.Peer == nil {
		<-ctx.Done() // nobody to fetch from
		return order.Ordered{}, ctx.Err()
	}
	var last order.Ordered
	var delivered map[uint64]order.Ordered
	for {
		a.Peer.mu.Lock()
		changed := a.Peer.changed
		last, delivered = a.Peer.last, maps.Clone(a.Peer.delivered)
		a.Peer.mu.Unlock()
		if last.Height >= atLeast {
			break
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return order.Ordered{}, ctx.Err()
		}
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.Fetched++
	a.last, a.order = last, nil
	for h, o := range delivered {
		if h > last.Height {
			continue
		}
		a.delivered[h] = o
		b, err := ledger.ParseBlock(o.Block)
		if err != nil {
			return order.Ordered{}, err
		}
		for _, tx := range b.Txs {
			a.txs[tx.ID] = true
		}
	}
	close(a.changed)
	a.changed = make(chan struct{})
	return last, nil
}

// Delivered returns all delivered or fetched blocks, by height.
func (a *App) Delivered() map[uint64][]byte {
	a.mu.Lock()
	defer a.mu.Unlock()
	out := map[uint64][]byte{}
	for h, o := range a.delivered {
		out[h] = o.Block
	}
	return out
}

// Wait waits until the condition is true. It returns early on a contract violation or when ctx ends.
func (a *App) Wait(ctx context.Context, condition func(*App) bool) error {
	for {
		a.mu.Lock()
		ok, changed, violation := condition(a), a.changed, a.violation
		a.mu.Unlock()
		if violation != nil || ok {
			return violation
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// Seen returns a condition for Wait that is true once all the transactions have been delivered.
func Seen(ids ...ledger.Hash) func(*App) bool {
	return func(a *App) bool {
		return !slices.ContainsFunc(ids, func(id ledger.Hash) bool { return !a.txs[id] })
	}
}

// Tx returns a small transaction like those that Suite submits, and its id.
func Tx(c *ledgertest.Consortium, nonce uint64) (order.Item, ledger.Hash) {
	it := Item(c.Tx(ledgertest.Start, ledgertest.TxOptions{Nonce: nonce}, [][]byte{
		ledgertest.Change(ledger.StatusChange{Action: ledger.Revoke, Scope: ledger.ScopeKey}),
	}, "acme-cells/admin-1"))
	return it, it.ID
}

// Item describes a well-formed submission for a queue. All such items have the same sender.
func Item(raw []byte) order.Item {
	p, err := ledger.ParseSubmission(raw, ledger.ForLedger)
	if err != nil {
		panic(err)
	}
	return order.Item{ID: p.ID, Raw: raw, Weight: p.Weight()}
}

// Take returns the transactions of a source's next block, without checking them.
func Take(from order.Source) (txs [][]byte) {
	// A source fails only if its check does.
	items, _ := from(func(it order.Item) (order.Sender, error) { return it.Sender, nil })
	for _, it := range items {
		txs = append(txs, it.Raw)
	}
	return txs
}

// Source returns a source whose block has those of the given transactions that pass the check, in the same order.
func Source(txs ...[]byte) order.Source {
	return func(check order.Check) (block []order.Item, _ error) {
		for _, raw := range txs {
			it := Item(raw)
			_, err := check(it)
			if errors.Is(err, order.ErrInvalid) {
				continue
			}
			if err != nil {
				return nil, err
			}
			block = append(block, it)
		}
		return block, nil
	}
}
