package ledgertest

import (
	"bytes"
	"iter"
	"maps"
	"slices"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
)

// MemStore is an in-memory replacement for a node's index. The zero value is an empty store.
type MemStore struct{ records map[string][]byte }

// Get implements state.Store.
func (s *MemStore) Get(key []byte) ([]byte, error) { return s.records[string(key)], nil }

// Put stores the records that a block wrote.
func (s *MemStore) Put(writes map[string][]byte) {
	if s.records == nil {
		s.records = map[string][]byte{}
	}
	maps.Copy(s.records, writes)
}

// Delete removes a record, to create a state that no valid log produces.
func (s *MemStore) Delete(kind record.Kind, key []byte) {
	delete(s.records, string(kind)+string(key))
}

// All iterates over all records, with the keys that a node's index uses.
func (s *MemStore) All() iter.Seq2[string, []byte] { return maps.All(s.records) }

// Clone returns an independent copy.
func (s *MemStore) Clone() *MemStore { return &MemStore{maps.Clone(s.records)} }

// Records implements state.Loader.
func (s *MemStore) Records(kind record.Kind, prefix []byte) iter.Seq2[record.Record, error] {
	return func(yield func(record.Record, error) bool) {
		for _, k := range slices.Sorted(maps.Keys(s.records)) {
			if k[0] == byte(kind) && bytes.HasPrefix([]byte(k[1:]), prefix) &&
				!yield(record.Record{Key: []byte(k[1:]), Value: s.records[k]}, nil) {
				return
			}
		}
	}
}

// Sum returns a hash of all records. Equal states have equal hashes.
func (s *MemStore) Sum() ledger.Hash {
	var b []byte
	for _, k := range slices.Sorted(maps.Keys(s.records)) {
		b = append(b, ledger.Encode([][]byte{[]byte(k), s.records[k]})...)
	}
	return ledger.Sum(b)
}
