package state

import (
	"context"
	"encoding/binary"
	"fmt"
	"iter"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// Loader is a Store that can iterate over its records in key order.
type Loader interface {
	Store
	Records(kind record.Kind, prefix []byte) iter.Seq2[record.Record, error]
}

// Load reads the final state from a store. It loads the registry into memory, and rebuilds the filter and the status
// tree. frontier is the right edge of the Merkle tree at the store's size.
func Load(store Loader, frontier tlog.Frontier) (*State, error) {
	s, err := LoadWithoutFilter(store, frontier)
	if err != nil {
		return nil, err
	}
	if err := s.LoadFilter(context.Background(), store); err != nil {
		return nil, fmt.Errorf("loading the state: %w", err)
	}
	return s, nil
}

// LoadWithoutFilter is like Load, but skips the only step that reads a record for every certificate. The state gives
// the same answers, but reads the store more often until [State.LoadFilter] has finished.
func LoadWithoutFilter(store Loader, frontier tlog.Frontier) (*State, error) {
	s := Empty(store)
	s.frontier = frontier
	s.records.filter.partial = true
	if ok, err := s.records.get(record.KindChannel, nil, &s.channel); err != nil || !ok {
		return nil, fmt.Errorf("loading the state: no channel record (%v)", err)
	}
	if s.channel.Size != frontier.Size() {
		return nil, fmt.Errorf("loading the state: the records cover %d log entries, but the tiles cover %d",
			s.channel.Size, frontier.Size())
	}
	if err := s.loadMemberSets(store); err != nil {
		return nil, fmt.Errorf("loading the state: the member sets: %w", err)
	}
	if err := s.registry.loadRecords(store); err != nil {
		return nil, fmt.Errorf("loading the state: %w", err)
	}
	if err := s.loadAdmission(); err != nil {
		return nil, fmt.Errorf("loading the state: %w", err)
	}
	if err := s.loadChunks(store); err != nil {
		return nil, fmt.Errorf("loading the state: %w", err)
	}
	return s, nil
}

// loadRecords reads the organisations, namespaces, keys, CAs, pending proposals, admission rules and crashes.
func (r *registry) loadRecords(store Loader) error {
	err := load(store, record.KindOrg, len(ledger.OrgID{}), func(k []byte, v *record.Org) {
		r.orgs[ledger.OrgID(k)] = v
	})
	if err != nil {
		return err
	}
	err = load(store, record.KindNamespace, len(ledger.OrgID{}), func(k []byte, v *record.GrantedNamespace) {
		r.add(ledger.OrgID(k), v)
	})
	if err != nil {
		return err
	}
	err = load(store, record.KindRegistry, len(ledger.Hash{}), func(k []byte, v *record.RegisteredKey) {
		r.keys[ledger.Hash(k)] = v
	})
	if err != nil {
		return err
	}
	err = load(store, record.KindCA, len(ledger.Hash{}), func(k []byte, v *record.CA) {
		r.putCA(ledger.Hash(k), v)
	})
	if err != nil {
		return err
	}
	err = load(store, record.KindProposal, 8, func(k []byte, v *record.Proposal) {
		if v.State.Live() {
			r.proposals[binary.BigEndian.Uint64(k)] = v
		}
	})
	if err != nil {
		return err
	}
	if err := r.loadRules(store); err != nil {
		return err
	}
	return r.loadCrashes(store)
}

func load[T any](store Loader, kind record.Kind, size int, add func(key []byte, v *T)) error {
	for rec, err := range store.Records(kind, nil) {
		if err != nil {
			return err
		}
		if len(rec.Key) != size {
			return fmt.Errorf("a %q record with a key of %d bytes", kind, len(rec.Key))
		}
		v := new(T)
		if err := ledger.Decode(rec.Value, v); err != nil {
			return fmt.Errorf("a %q record: %w", kind, err)
		}
		add(rec.Key, v)
	}
	return nil
}

// LoadFilter reads the store's keys into the filter that s shares with the states that follow it. It may run while
// another goroutine uses those states and writes their records, if the store allows that.
func (s *State) LoadFilter(ctx context.Context, store Loader) error {
	stored := NewFilter()
	for _, kind := range []record.Kind{
		record.KindKey, record.KindDevice, record.KindCertID, record.KindUnprovenKey, record.KindOperatorDER,
		record.KindAdvance,
	} {
		for rec, err := range store.Records(kind, nil) {
			if err != nil {
				return err
			}
			if err := ctx.Err(); err != nil {
				return err
			}
			if !filtered(kind, rec.Key) {
				continue
			}
			if len(rec.Key) != len(ledger.Hash{}) {
				return fmt.Errorf("a %q record with a key of %d bytes", kind, len(rec.Key))
			}
			stored.insert(rec.Key)
		}
	}
	s.records.filter.stored.Store(stored)
	return nil
}

// loadChunks rebuilds the status tree. Chunks that were never written are all zeros.
func (s *State) loadChunks(store Loader) error {
	// The last epoch covers all entries before itself.
	n := ledger.Chunks(s.channel.Size - 1)
	var zero ledger.Chunk
	hashes := make([]ledger.Hash, n)
	for i := range hashes {
		hashes[i] = tlog.LeafHash(zero[:])
	}
	for rec, err := range store.Records(record.KindChunk, nil) {
		if err != nil {
			return err
		}
		if len(rec.Key) != 8 || len(rec.Value) != ledger.ChunkSize || binary.BigEndian.Uint64(rec.Key) >= n {
			return fmt.Errorf("status chunk %x does not belong to a log of %d entries", rec.Key, s.channel.Size)
		}
		hashes[binary.BigEndian.Uint64(rec.Key)] = tlog.LeafHash(rec.Value)
	}
	s.chunks = tlog.NewChunkTree(hashes)
	return nil
}
