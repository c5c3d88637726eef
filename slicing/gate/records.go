package gate

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"

	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/internal/pebbledb"
	"github.com/quorate-pki/quorate/slicing"
)

const (
	maxIdle     = 90 * 24 * time.Hour // after which a record without requests is removed
	maxBrief    = time.Hour           // the same for an authentication
	sweepPeriod = time.Hour
)

const (
	keySize      = 2 + 20 // bytes in a key
	memTableSize = 8 << 20
	cacheSize    = 32 << 20 // Pebble charges its memtables to the cache, and the filters must fit beside them.
)

// A key is the letter of a table and the hash of an address, which may name a subscriber. The table 'r' maps the key of
// a resource to its record. In the table 'c', the key of each callback is followed by the key of its resource.
// The table 'n' does the same for the names of sessions. restarts.go has the table 's'.
type key string

// resourceKey takes the direction of the request that created the resource.
func resourceKey(outbound bool, address string) key { return keyOf("r", outbound, address) }

// callbackKey takes the direction of the callback.
func callbackKey(outbound bool, address string) key { return keyOf("c", outbound, address) }

func keyOf(table string, outbound bool, address string) key {
	sum := sha256.Sum256([]byte(address))
	direction := "<"
	if outbound {
		direction = ">"
	}
	return key(table + direction + string(sum[:keySize-2]))
}

type record struct {
	slicing.Resource
	Callbacks [][]byte `json:"callbacks,omitempty"` // their keys
	Name      []byte   `json:"name,omitempty"`      // the key of a session's slicing.Request.SessionName
	SMF       *smf     `json:"smf,omitempty"`       // nil unless it is a session whose SMF has named itself
	Replaced  bool     `json:"replaced,omitempty"`  // the SMF has dropped the session; only its callbacks still pass
	Created   int64    `json:"created"`             // Unix nanoseconds; a producer may use an address again
	Used      int64    `json:"used"`                // Unix seconds, to within a day

	key key // empty until the producer has answered
}

// indexes returns the keys under which each finds the record.
func (r *record) indexes() [][]byte {
	if r.Name == nil {
		return r.Callbacks
	}
	return append(slices.Clip(r.Callbacks), r.Name)
}

// records holds the resources that partners have created here, and those that the operator has created there.
type records struct {
	db *pebble.DB

	mu      sync.Mutex // also orders the writes
	counts  map[slicing.Network]uint64
	pending map[key]*record // by callback, because a producer may call back before it answers
}

func openRecords(dir string, log *slog.Logger) (*records, error) {
	if err := durable.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	// The Bloom filters cover only the first key of an index entry, so that a lookup skips the tables that lack it.
	// ImmediateSuccessor does not fit this Split. Pebble needs it only for range keys and NextPrefix, which are not
	// used.
	byFirstKey := *pebble.DefaultComparer
	byFirstKey.Name = "quorate.gate"
	byFirstKey.Split = func(k []byte) int { return min(len(k), keySize) }
	options := &pebble.Options{FormatMajorVersion: pebble.FormatNewest, Comparer: &byFirstKey,
		MemTableSize: memTableSize, CacheSize: cacheSize}
	options.ApplyCompressionSettings(func() pebble.DBCompressionSettings { return pebble.DBCompressionNone })
	options.Levels[0].FilterPolicy = bloom.FilterPolicy(10)
	db, err := pebbledb.Open(dir, options, log)
	if err != nil {
		return nil, err
	}
	s := &records{db: db, counts: map[slicing.Network]uint64{}, pending: map[key]*record{}}
	err = s.each("r", func(r *record) bool {
		s.counts[r.Partner]++
		return true
	})
	if err != nil {
		return nil, errors.Join(err, db.Close())
	}
	return s, nil
}

func (s *records) usage() map[slicing.Network]uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.counts)
}

// get returns nil if there is no record.
func (s *records) get(k key) (*record, error) {
	value, closer, err := s.db.Get([]byte(k))
	if errors.Is(err, pebble.ErrNotFound) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	defer closer.Close()
	r := &record{key: k}
	return r, json.Unmarshal(value, r)
}

// each calls visit until it returns false: for all records if the prefix is "r", or else for those of a callback or a
// name.
func (s *records) each(prefix key, visit func(*record) bool) error {
	s.mu.Lock()
	pending := s.pending[prefix]
	s.mu.Unlock()
	if pending != nil && !visit(pending) {
		return nil
	}
	it, err := s.db.NewIter(&pebble.IterOptions{LowerBound: []byte(prefix), UpperBound: []byte(prefix + "\xff"),
		UseL6Filters: true})
	if err != nil {
		return err
	}
	seek := it.SeekPrefixGE
	if prefix == "r" {
		seek = it.SeekGE
	}
	for ok := seek([]byte(prefix)); ok; ok = it.Next() {
		r := &record{key: key(it.Key())}
		if prefix == "r" {
			err = json.Unmarshal(it.Value(), r)
		} else {
			r, err = s.get(r.key[len(prefix):])
		}
		if err != nil || r != nil && !visit(r) {
			break
		}
	}
	return errors.Join(err, it.Close())
}

// reserve counts a record that is being created, and makes its callbacks known. The caller calls done when the record
// is stored or given up. Done is nil if the partner has reached the limit.
func (s *records) reserve(r *record, limit uint64) (done func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.counts[r.Partner] >= limit {
		return nil
	}
	s.counts[r.Partner]++
	for _, callback := range r.Callbacks {
		s.pending[key(callback)] = r
	}
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.counts[r.Partner]--
		for _, callback := range r.Callbacks {
			if s.pending[key(callback)] == r {
				delete(s.pending, key(callback))
			}
		}
	}
}

// replace stores next under a key, or deletes the key's record if next is nil. If expected is not nil, it does nothing
// unless that is still the key's record. The change is durable only after sync.
func (s *records) replace(k key, expected, next *record) (err error) {
	var value []byte
	if next != nil {
		if value, err = json.Marshal(next); err != nil {
			return err
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	old, err := s.get(k)
	if err != nil {
		return err
	}
	if expected != nil && (old == nil || old.Created != expected.Created) {
		return nil
	}
	b := s.db.NewBatch() // its methods fail only if it has an index
	defer b.Close()
	if old != nil {
		_ = b.Delete([]byte(k), nil)
		for _, callback := range old.indexes() {
			_ = b.Delete(slices.Concat(callback, []byte(k)), nil)
		}
	}
	if next != nil {
		_ = b.Set([]byte(k), value, nil)
		for _, callback := range next.indexes() {
			_ = b.Set(slices.Concat(callback, []byte(k)), nil, nil)
		}
	}
	if err := b.Commit(pebble.NoSync); err != nil {
		return fmt.Errorf("writing a record: %w", err)
	}
	if old != nil {
		s.counts[old.Partner]--
	}
	if next != nil {
		s.counts[next.Partner]++
	}
	return nil
}

// replaceDurably is like replace, but returns only when the change is on the disk.
func (s *records) replaceDurably(k key, expected, next *record) error {
	if err := s.replace(k, expected, next); err != nil {
		return err
	}
	return s.sync()
}

// sync makes all earlier changes durable. Concurrent calls share one write to the disk.
func (s *records) sync() error { return s.db.LogData(nil, pebble.Sync) }

// removeIf removes those records of a prefix for which stale returns true.
func (s *records) removeIf(ctx context.Context, prefix key, stale func(*record) bool) (err error) {
	errEach := s.each(prefix, func(r *record) bool {
		if r.key != "" && stale(r) {
			err = s.replace(r.key, r, nil)
		}
		return err == nil && ctx.Err() == nil
	})
	return errors.Join(err, errEach, s.sync()) // The removals before a failure must be durable too.
}

// sweep removes the records whose release the gate has not seen.
func (s *records) sweep(ctx context.Context, now time.Time) error {
	return s.removeIf(ctx, "r", func(r *record) bool {
		idle := now.Sub(time.Unix(r.Used, 0))
		return idle > maxIdle || r.Brief && idle > maxBrief
	})
}
