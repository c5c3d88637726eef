package audit

import (
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"syscall"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/internal/pebbledb"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/state"
)

// index stores the copy's records. It has the same state records as a node, and the auditor's own records.
type index struct{ db *pebble.DB }

var _ state.Loader = (*index)(nil)

func openIndex(fsys vfs.FS, dir string) (*index, error) {
	if err := durable.RefuseRoot(dir); err != nil {
		return nil, err
	}
	options := &pebble.Options{FS: fsys, FormatMajorVersion: pebble.FormatNewest}
	db, err := pebbledb.Open(dir, options, slog.New(slog.DiscardHandler))
	if errors.Is(err, syscall.EAGAIN) { // Another process holds the lock.
		return nil, errors.New("another quorate audit process is using the copy; stop it first")
	}
	if err != nil {
		return nil, fmt.Errorf("opening the copy's index: %w", err)
	}
	return &index{db}, nil
}

// Get implements state.Store.
func (x *index) Get(key []byte) ([]byte, error) {
	v, closer, err := x.db.Get(key)
	if errors.Is(err, pebble.ErrNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("reading the copy's index: %w", err)
	}
	return append([]byte{}, v...), closer.Close()
}

// record returns a state record, or nil if there is none.
func (x *index) record(kind record.Kind, key []byte) ([]byte, error) {
	return x.Get(state.Key(kind, key))
}

// Records implements state.Loader.
func (x *index) Records(kind record.Kind, prefix []byte) iter.Seq2[record.Record, error] {
	return x.walk(state.Key(kind, prefix), state.Key(kind+1, nil), len(prefix))
}

// walk iterates over the records with keys in [from, to), and strips the first byte of each key. It stops at the first
// key that differs from the key from in its first 1+matching bytes.
func (x *index) walk(from, to []byte, matching int) iter.Seq2[record.Record, error] {
	return func(yield func(record.Record, error) bool) {
		it, err := x.db.NewIter(&pebble.IterOptions{LowerBound: from, UpperBound: to})
		if err != nil {
			yield(record.Record{}, err)
			return
		}
		defer it.Close()
		for ok := it.First(); ok; ok = it.Next() {
			if k := it.Key(); len(k) < 1+matching || string(k[:1+matching]) != string(from[:1+matching]) {
				break
			}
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

// write makes records durable atomically.
func (x *index) write(parts ...map[string][]byte) error {
	b := x.db.NewBatch()
	defer b.Close()
	for _, records := range parts {
		for k, v := range records {
			if err := b.Set([]byte(k), v, nil); err != nil {
				return fmt.Errorf("writing the copy's index: %w", err)
			}
		}
	}
	return b.Commit(pebble.Sync)
}
