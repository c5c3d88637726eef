package node

import (
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/state"
)

// view is a consistent read-only snapshot of the final state at one checkpoint.
type view struct {
	head ledger.Head
	*frozen
}

// frozen is the state of a view. The post-quantum view shares it with a view that has the same tree.
type frozen struct {
	state *state.State // use only its immutable parts: the channel and the chunk tree
	snap  *pebble.Snapshot
	refs  atomic.Int64
	open  *sync.WaitGroup // the node's count of open views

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

// newView returns a view of the store's current contents, with one reference.
func newView(open *sync.WaitGroup, s *store, st *state.State, head ledger.Head) *view {
	open.Add(1)
	v := &view{head, &frozen{state: st, snap: s.db.NewSnapshot(), open: open, seekers: make(map[section][]*pebble.Iterator)}}
	v.refs.Store(1)
	return v
}

// release drops a reference to the view. The last one closes the snapshot.
func (v *view) release() {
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

// record is a record.Getter. It reuses iterators, because the snapshot's Get creates one for each call. With a
// million certificates, this cuts the lookup time by more than a third.
func (v *view) record(kind record.Kind, key []byte) ([]byte, error) {
	near := sectionOf(kind, key)
	it, err := v.seeker(near)
	if err != nil {
		return nil, err
	}
	var value []byte
	found := it.SeekPrefixGE(state.Key(kind, key)) // with Pebble's default comparer, the prefix is the whole key
	if err = it.Error(); found && err == nil {
		value, err = it.ValueAndErr()
		value = append([]byte{}, value...)
	}
	if err != nil {
		_ = it.Close() // returns the same error
		return nil, fmt.Errorf("reading a record of kind %c from the index: %w", kind, err)
	}
	v.keep(near, it)
	return value, nil
}

func (v *view) seeker(near section) (*pebble.Iterator, error) {
	v.mu.Lock()
	if idle := v.seekers[near]; len(idle) > 0 {
		it := idle[len(idle)-1]
		v.seekers[near] = idle[:len(idle)-1]
		v.mu.Unlock()
		return it, nil
	}
	v.mu.Unlock()
	return v.snap.NewIter(nil)
}

func (v *view) keep(near section, it *pebble.Iterator) {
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
