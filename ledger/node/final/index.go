package final

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"maps"
	"path"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/internal/pebbledb"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/commit"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/state"
)

// index is a Pebble database with the records of the final state.
type index struct{ db *pebble.DB }

// Most keys are hashes, so each compaction rewrites all existing data. These settings delay compaction until there is
// much to merge. The extra tables cost little, because the state's filter avoids reads for unpublished keys and other
// reads are rare. With a million certificates, this writes half as much as Pebble's defaults.
const (
	memTable    = 16 << 20  // memtable size in bytes
	youngTables = 20        // level 0 tables that trigger a compaction
	baseLevel   = 256 << 20 // size in bytes of the level that they are compacted into
)

// These settings keep each table's index in one block, so a lookup takes two reads. With Pebble's defaults the index
// has two levels, and a million certificates are spread over a hundred tables, so most lookups open a different table.
const (
	mergedTable = 64 << 20  // size in bytes of a compacted table
	tableIndex  = 512 << 10 // index block size in bytes; a table needs about 300 KiB
)

// indexCache is the size of Pebble's block cache in bytes. OCSP lookups are random, so it must hold the tables' index
// and filter blocks, each of which takes as long to read as a hundred lookups. Those have about 8 MiB for each million
// certificates. Pebble also charges the memtables to the cache.
const indexCache = 192 << 20

func openIndex(fsys vfs.FS, dir string, log *slog.Logger) (*index, error) {
	cache := pebble.NewCache(indexCache)
	defer cache.Unref() // the database holds its own reference
	o := &pebble.Options{
		Cache:                 cache,
		FS:                    fsys,
		MemTableSize:          memTable,
		FormatMajorVersion:    pebble.FormatNewest,
		L0CompactionThreshold: youngTables,
		L0StopWritesThreshold: 2 * youngTables,
		LBaseMaxBytes:         baseLevel,
	}
	for i := range o.Levels {
		o.Levels[i].FilterPolicy = bloom.FilterPolicy(10)
		o.Levels[i].IndexBlockSize = tableIndex
		if i > 0 {
			o.TargetFileSizes[i] = mergedTable // level 0 keeps the default
		}
	}
	// Neighbouring publications repeat their owner, endorser and times, so compression saves a seventh of the space.
	// Pebble leaves the other blocks uncompressed, because they are mostly hashes. OCSP reads only those.
	o.ApplyCompressionSettings(func() pebble.DBCompressionSettings { return pebble.DBCompressionFastest })
	db, err := pebbledb.Open(path.Join(dir, layout.Index), o, log)
	if err != nil {
		return nil, fmt.Errorf("opening the index: %w", err)
	}
	return &index{db}, nil
}

// get returns a copy of a value, or nil if the key is absent.
func get(r pebble.Reader, key []byte) ([]byte, error) {
	v, closer, err := r.Get(key)
	if errors.Is(err, pebble.ErrNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return append([]byte{}, v...), closer.Close()
}

// Get implements state.Store.
func (s *index) Get(key []byte) ([]byte, error) { return get(s.db, key) }

// Records implements state.Loader.
func (s *index) Records(kind record.Kind, prefix []byte) iter.Seq2[record.Record, error] {
	return records(s.db, kind, prefix, nil)
}

func records(r pebble.Reader, kind record.Kind, prefix, past []byte) iter.Seq2[record.Record, error] {
	return func(yield func(record.Record, error) bool) {
		if past == nil && isFullKey(kind, len(prefix)) {
			// The prefix is a complete key, so at most one record matches. Get takes half the time of an iterator.
			v, err := get(r, state.Key(kind, prefix))
			if err != nil || v != nil {
				yield(record.Record{Key: bytes.Clone(prefix), Value: v}, err)
			}
			return
		}
		low := state.Key(kind, prefix)
		high := after(state.Key(kind, prefix))
		if past != nil {
			// Start at the smallest key greater than past.
			low = slices.MaxFunc([][]byte{low, append(state.Key(kind, past), 0)}, bytes.Compare)
		}
		it, err := r.NewIter(&pebble.IterOptions{LowerBound: low, UpperBound: high})
		if err != nil {
			yield(record.Record{}, err)
			return
		}
		defer it.Close()
		for ok := it.First(); ok; ok = it.Next() {
			v, err := it.ValueAndErr()
			if !yield(record.Record{Key: append([]byte{}, it.Key()[1:]...), Value: append([]byte{}, v...)}, err) {
				return
			}
		}
		if err := it.Error(); err != nil {
			yield(record.Record{}, err)
		}
	}
}

// isFullKey reports whether a prefix of n bytes is a complete key of the given kind. CertID keys have two lengths, but
// both contain a hash, so one can be a prefix of another only through a 256-bit collision.
func isFullKey(kind record.Kind, n int) bool {
	return n > 0 && (n == keySizes[kind] || kind == record.KindCertID && n == len(ledger.Hash{}))
}

// keySizes gives the key length in bytes for each kind of record with fixed-length keys.
var keySizes = map[record.Kind]int{
	record.KindKey:         32,
	record.KindPublication: 8,
	record.KindDevice:      32,
	record.KindCertID:      33,
	record.KindTx:          32,
	record.KindAdvance:     32,
	record.KindBatch:       20,
	record.KindOperator:    8,
	record.KindOperatorDER: 32,
	record.KindUnprovenKey: 32,
	record.KindUnprovenDER: 32,
	record.KindOrg:         16,
	record.KindNamespace:   16,
	record.KindRegistry:    32,
	record.KindChunk:       8,
	record.KindCA:          32,
	record.KindHeight:      8,
}

// after returns the smallest key greater than all keys that begin with prefix, or nil if there is none.
func after(prefix []byte) []byte {
	out := append([]byte{}, prefix...)
	for i := len(out) - 1; i >= 0; i-- {
		out[i]++
		if out[i] != 0 {
			return out[:i+1]
		}
	}
	return nil
}

// final reads the Final record. It returns nil if the index was never initialised.
func (s *index) final() (*layout.Final, error) {
	raw, err := s.Get([]byte(layout.FinalKey))
	if err != nil {
		return nil, err
	}
	if raw == nil {
		return nil, nil
	}
	return layout.ParseFinal(raw)
}

// commit durably writes the blocks' records and the Final record in one batch.
func (s *index) commit(blocks []*commit.Pending, f *layout.Final) error {
	b := s.db.NewBatch()
	defer b.Close()
	for _, p := range blocks {
		writes := p.State.Writes()
		// Inserting into the memtable is faster in key order.
		for _, k := range slices.Sorted(maps.Keys(writes)) {
			if err := b.Set([]byte(k), writes[k], nil); err != nil {
				return err
			}
		}
	}
	if err := s.noteRekeys(b, blocks); err != nil {
		return fmt.Errorf("storing refused rekeys: %w", err)
	}
	if err := noteChangedChunks(b, blocks, f.Size); err != nil {
		return fmt.Errorf("listing the changed status chunks: %w", err)
	}
	if err := b.Set([]byte(layout.FinalKey), ledger.Encode(f), nil); err != nil {
		return err
	}
	return b.Commit(pebble.Sync)
}

// merge compacts all tables into one level, so that a lookup reads only one table. A restore leaves many overlapping
// tables, and Pebble does not compact them until there are new writes. It takes about 4 µs per certificate.
func (s *index) merge(ctx context.Context) error {
	// Compact covers only the levels that have tables when it begins. If Pebble's own first compaction is running then,
	// two levels remain. The second call merges them, and otherwise has nothing to do.
	for range 2 {
		if err := s.db.Compact(ctx, []byte{0}, []byte{0xff}, true); err != nil {
			return fmt.Errorf("merging the index: %w", err)
		}
	}
	return nil
}
