package final

import (
	"context"
	"fmt"
	"iter"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/tilestore"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// A View is a consistent read-only snapshot of the final state at one checkpoint. It keeps its store open.
type View struct {
	Head ledger.Head
	*frozen
}

// frozen is the state of a view. The post-quantum view shares it with a view that has the same tree.
type frozen struct {
	State  *state.State // use only its immutable parts: the channel and the chunk tree
	snap   *pebble.Snapshot
	tiles  *tilestore.Store
	prover *tlog.Prover // shared by the store's views
	refs   atomic.Int64
	open   *sync.WaitGroup // the store's count of open views

	mu      sync.Mutex
	seekers map[section][]*pebble.Iterator // idle iterators on snap, by the section that each last read
}

// section is one eighth of the key space of a record kind. An iterator that is reused within a section usually stays in
// the same table. Opening another table takes a fifth of a lookup's time.
type section struct {
	kind   record.Kind
	eighth byte
}

func sectionOf(kind record.Kind, key []byte) section {
	if len(key) == 0 {
		return section{kind: kind}
	}
	return section{kind, key[0] >> 5}
}

// maxSeekers is the number of idle iterators that a view keeps per section. Each pins some index blocks in memory, and
// compacted tables on disk, until the view's last reader releases it.
const maxSeekers = 4

// NewView returns a view of the index as it is now, which must hold the state st. Readers do not see the view, and its
// head is zero. Only the store's writer may call NewView, and it must release the result.
func (s *Store) NewView(st *state.State) *View {
	s.open.Add(1)
	v := &View{frozen: &frozen{State: st, snap: s.index.db.NewSnapshot(), tiles: s.tiles, prover: &s.prover,
		open: &s.open, seekers: make(map[section][]*pebble.Iterator)}}
	v.refs.Store(1)
	return v
}

// Retain adds a reference to a view that still has one.
func (v *View) Retain() { v.refs.Add(1) }

// Under returns the same state under another checkpoint, of the same tree or of an earlier one. The two views share
// their references.
func (v *View) Under(head ledger.Head) *View { return &View{head, v.frozen} }

// Get implements state.Store. Unlike Record, it keeps no iterator.
func (v *View) Get(key []byte) ([]byte, error) { return get(v.snap, key) }

// Release drops a reference to the view. The last one closes the snapshot.
func (v *View) Release() {
	if v.refs.Add(-1) == 0 {
		for _, idle := range v.seekers {
			for _, it := range idle {
				_ = it.Close() // any error was reported when the iterator was used
			}
		}
		v.snap.Close() // only frees memory, so it cannot fail
		v.open.Done()
	}
}

// Record is a record.Getter. It reuses iterators, because the snapshot's Get creates one for each call. With a
// million certificates, this cuts the lookup time by more than a third.
func (v *View) Record(kind record.Kind, key []byte) ([]byte, error) {
	near := sectionOf(kind, key)
	it, err := v.seeker(near)
	if err != nil {
		return nil, err
	}
	value, err := seekValue(it, state.Key(kind, key))
	if err != nil {
		_ = it.Close() // returns the same error
		return nil, fmt.Errorf("reading a record of kind %c from the index: %w", kind, err)
	}
	v.keep(near, it)
	return value, nil
}

// seekValue returns a copy of a key's value, or nil if the key is absent.
func seekValue(it *pebble.Iterator, key []byte) ([]byte, error) {
	found := it.SeekPrefixGE(key) // with Pebble's default comparer, the prefix is the whole key
	if err := it.Error(); err != nil {
		return nil, err
	}
	if !found {
		return nil, nil
	}
	value, err := it.ValueAndErr()
	if err != nil {
		return nil, err
	}
	return append([]byte{}, value...), nil
}

func (v *View) seeker(near section) (*pebble.Iterator, error) {
	v.mu.Lock()
	if idle := v.seekers[near]; len(idle) > 0 {
		it := idle[len(idle)-1]
		v.seekers[near] = idle[:len(idle)-1]
		v.mu.Unlock()
		return it, nil
	}
	v.mu.Unlock()
	// Pebble ignores the last level's filters by default, as it expects the key to be there. Many keys are in newer
	// tables or nowhere, and the filter then saves the read of a data block.
	return v.snap.NewIter(&pebble.IterOptions{UseL6Filters: true})
}

func (v *View) keep(near section, it *pebble.Iterator) {
	v.mu.Lock()
	full := len(v.seekers[near]) == maxSeekers
	if !full {
		v.seekers[near] = append(v.seekers[near], it)
	}
	v.mu.Unlock()
	if full {
		_ = it.Close() // the iterator had no error
	}
}

// Scanner returns the view's records for contract code.
func (v *View) Scanner(ctx context.Context) state.Scanner { return scanner{ctx, v} }

// scanner adapts a view to state.Scanner. Its reads fail once the context has ended, which stops the contract.
type scanner struct {
	ctx  context.Context
	view *View
}

// Get implements state.Scanner.
func (s scanner) Get(key []byte) ([]byte, error) {
	if err := s.ctx.Err(); err != nil {
		return nil, err
	}
	return s.view.Record(record.Kind(key[0]), key[1:])
}

// Scan implements state.Scanner.
func (s scanner) Scan(kind record.Kind, prefix, after []byte) iter.Seq2[record.Record, error] {
	return func(yield func(record.Record, error) bool) {
		for rec, err := range records(s.view.snap, kind, prefix, after) {
			if err != nil {
				yield(rec, err)
				return
			}
			if !yield(rec, s.ctx.Err()) {
				return
			}
		}
	}
}
