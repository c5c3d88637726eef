package state

import (
	"fmt"
	"maps"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
)

// A layer holds the records that one block, or a fork within it, has written. A read falls through its parents to the
// store. A layer knows nothing of the registry or of who may write what.
type layer struct {
	parent *layer
	store  Store
	filter *Filter                  // shared by all layers on the store
	writes map[string][]byte        // by store key
	counts map[string]*record.Usage // usage records changed by the block in progress; nil once it ends
	before map[string]record.Usage  // usage records that the block in progress has read; nil once it ends
}

// child returns a writable layer on top of l, sized for the given number of operations.
func (l *layer) child(operations int) *layer {
	const each = 5 // A publication writes its own record and those of its key, device, CertID and TBS hash.
	return &layer{parent: l, store: l.store, filter: l.filter,
		writes: make(map[string][]byte, each*operations+8), counts: map[string]*record.Usage{},
		before: map[string]record.Usage{}}
}

// adopt takes over the writes of a child, which must not be used afterwards.
func (l *layer) adopt(child *layer) {
	if len(l.writes) == 0 {
		l.writes = child.writes // This avoids a copy, because a full block is usually one transaction.
	} else {
		maps.Copy(l.writes, child.writes)
	}
	maps.Copy(l.counts, child.counts)
}

// freeze returns a read-only copy of l and its parents. It shares their records, but not the links between them.
func (l *layer) freeze() *layer {
	if l == nil {
		return nil
	}
	return &layer{parent: l.parent.freeze(), writes: l.writes}
}

// filtered reports whether the Filter covers a record. It covers those that publications look up and rarely find.
func filtered(kind record.Kind, key []byte) bool {
	switch kind {
	case record.KindKey, record.KindDevice, record.KindUnprovenKey, record.KindOperatorDER, record.KindAdvance:
		return true
	case record.KindCertID:
		return len(key) == len(ledger.Hash{}) // only the keys from record.SerialKey
	}
	return false
}

// get decodes a record into v, and reports whether the record exists.
func (l *layer) get(kind record.Kind, key []byte, v any) (bool, error) {
	return record.Getter(l.raw).Into(kind, key, v)
}

// raw returns an encoded record, or nil if it does not exist.
func (l *layer) raw(kind record.Kind, key []byte) ([]byte, error) {
	if filtered(kind, key) && !l.filter.MayHave(key) {
		return nil, nil
	}
	k := Key(kind, key)
	for in := l; in != nil; in = in.parent {
		if v, ok := in.writes[string(k)]; ok {
			return v, nil
		}
	}
	v, err := l.store.Get(k)
	if err != nil {
		return nil, fmt.Errorf("reading a %q record: %w", kind, err)
	}
	return v, nil
}

// put encodes a record and writes it to this layer.
func (l *layer) put(kind record.Kind, key []byte, v any) {
	l.write(kind, key, ledger.Encode(v))
}

// write writes an encoded record to this layer.
func (l *layer) write(kind record.Kind, key, v []byte) {
	if filtered(kind, key) && l.filter != nil { // a dry run on a snapshot has no filter
		l.filter.Add(key)
	}
	var k [1 + 2*len(ledger.Hash{})]byte // large enough for most keys, which avoids an allocation
	l.writes[string(append(append(k[:0], byte(kind)), key...))] = v
}

// chunk returns status chunk n. A chunk that was never written is all zeros.
func (l *layer) chunk(n uint64) (c ledger.Chunk, err error) {
	raw, err := l.raw(record.KindChunk, Uint64Key(n))
	if err != nil {
		return c, err
	}
	if raw != nil && len(raw) != ledger.ChunkSize {
		return c, fmt.Errorf("status chunk %d has %d bytes", n, len(raw))
	}
	copy(c[:], raw)
	return c, nil
}

func (l *layer) setStatus(index uint64, st ledger.Status) error {
	return l.setStatuses(index, index+1, st)
}

// setStatuses sets the status of the entries in [first, end), which must lie in one chunk.
func (l *layer) setStatuses(first, end uint64, st ledger.Status) error {
	n := first / ledger.ChunkEntries
	key := Key(record.KindChunk, Uint64Key(n))
	own := l.writes[string(key)] // this layer's copy is not shared yet, so it can be modified
	if own == nil {
		c, err := l.chunk(n)
		if err != nil {
			return err
		}
		own = c[:]
		l.writes[string(key)] = own
	}
	for index := first; index < end; index++ {
		(*ledger.Chunk)(own).Set(index, st)
	}
	return nil
}
