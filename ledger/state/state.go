// Package state implements the ledger's rules and the state that they operate on.
//
// [Execute] validates a block's transactions and produces log entries. [Fold] applies existing log entries without
// validating them. The state is a function of the log alone, so a node that executed a block and a node that applied
// its entries from tiles store the same bytes. Package ledger defines the terms used here.
//
// The package is deterministic. It uses the block's time instead of a clock, and does not depend on randomness, map
// order or floating point. Its only I/O is reading from a [Store], and a store failure is always an error, never a
// refusal. It must not import crypto/x509 or encoding/asn1, because the input that they accept changes between Go
// releases.
//
// Many functions return both a *reason.Error and an error. The first is a refusal, on which all members agree. The
// second is a local failure, after which execution must stop. If both are nil, the check has passed. The same holds for
// an *outcome and an error.
//
// A transaction that calls a contract declares a work limit in its envelope. The queue, the block and the daily quota
// can thus count it without running anything. The call runs on a host that buffers its writes. An accepted call leaves
// its own entry and one entry for each key that it wrote, so [Fold] runs no contract code. [Revalidate] executes the
// call again, and compares the entries.
package state

import (
	"encoding/binary"
	"errors"
	"slices"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// Store gives read access to the final state on disk. Get returns nil for a record that does not exist. An error means
// that the store failed and execution must stop. A Store is used by one goroutine, and must not be written during a
// call into this package.
type Store interface {
	Get(key []byte) ([]byte, error)
}

// State is the ledger's state after a block. It consists of the final records in a Store, overlaid with the writes of
// blocks that are not yet final. Once Execute or Fold has returned a State, only Detach and ResetClock change it. It is
// not safe for concurrent use, because all States on one Store share a Filter.
type State struct {
	records  *layer
	registry *registry
	chunks   *tlog.ChunkTree
	frontier tlog.Frontier
	channel  record.Channel

	clockReset bool // ResetClock was called on this state; a child does not inherit it
}

// Empty returns the state before genesis.
func Empty(store Store) *State {
	return &State{records: &layer{store: store, filter: NewFilter()}, registry: newRegistry(),
		chunks: tlog.NewChunkTree(nil)}
}

// next returns a writable child state, sized for the given number of operations.
func (s *State) next(operations int) *State {
	return &State{records: s.records.child(operations), registry: s.registry,
		chunks: s.chunks, frontier: s.frontier.Clone(), channel: s.channel}
}

// Detach drops the link to the parent state. The caller must first have written the parent's writes to the store.
func (s *State) Detach() { s.records.parent = nil }

// Writes returns the records that this state's block wrote, by store key. The caller must not modify them.
func (s *State) Writes() map[string][]byte { return s.records.writes }

// Channel returns the channel's record.
func (s *State) Channel() record.Channel { return s.channel }

// Size returns the number of log entries.
func (s *State) Size() uint64 { return s.frontier.Size() }

// Root returns the Merkle root of the log.
func (s *State) Root() ledger.Hash { return s.frontier.Root() }

// Chunks returns the Merkle tree over the status chunks as of the last epoch.
func (s *State) Chunks() *tlog.ChunkTree { return s.chunks }

// Members returns the member set for the next height. The caller must not modify it.
func (s *State) Members() (*ledger.MemberSet, error) {
	if len(s.registry.sets) == 0 {
		return nil, errors.New("the channel has no genesis block")
	}
	return s.registry.newestSet().MemberSet, nil
}

// Electors returns the member set whose quorum makes this state final. It differs from Members only if this state's
// block changed the member set.
func (s *State) Electors() (*ledger.MemberSet, error) { return s.MembersAt(s.channel.Height) }

// MembersAt returns the member set for a height, which may be at most the next height.
func (s *State) MembersAt(height uint64) (*ledger.MemberSet, error) {
	for _, m := range slices.Backward(s.registry.sets) {
		if m.From <= height {
			return m.MemberSet, nil
		}
	}
	return nil, errors.New("the channel has no genesis block")
}

// MemberLinks returns the member set documents from number from on, each with the signatures that link it to its
// predecessor.
func (s *State) MemberLinks(from uint64) (out []ledger.MemberSetLink) {
	for _, m := range s.registry.sets {
		if m.Number >= from {
			out = append(out, m.Link())
		}
	}
	return out
}

// Key returns the store key of a record.
func Key(kind record.Kind, key []byte) []byte {
	b := make([]byte, 0, 1+len(key))
	return append(append(b, byte(kind)), key...)
}

// Uint64Key returns the key of a numbered record. It is big-endian, so that keys sort numerically.
func Uint64Key(n uint64) []byte { return binary.BigEndian.AppendUint64(nil, n) }

// Chunk returns status chunk n. A chunk that was never written is all zeros.
func (s *State) Chunk(n uint64) (ledger.Chunk, error) { return s.records.chunk(n) }

// Key returns the key record with the given id, with bulk revocations applied, or nil if there is none. A key id
// finds only a proven record.
func (s *State) Key(id ledger.Hash) (*record.Key, error) {
	if !s.records.filter.MayHave(id[:]) {
		return nil, nil // fast path that avoids the allocations below
	}
	k, err := record.ReadKey(s.records.raw, id)
	if err != nil {
		return nil, err
	}
	if k == nil {
		return nil, nil
	}
	if err := k.ApplyBulkRevocations(s.bulkRevocations); err != nil {
		return nil, err
	}
	return k, nil
}

// Applied returns the record of a transaction, or nil if the transaction is not in the log.
func (s *State) Applied(id ledger.Hash) (*record.Tx, error) {
	var r record.Tx
	ok, err := s.records.get(record.KindTx, id[:], &r)
	if err != nil {
		return nil, err
	}
	if !ok {
		return nil, nil
	}
	return &r, nil
}

// CA returns the registered CA whose certificate has the given SHA-256, or nil. The caller must not modify it.
func (s *State) CA(id ledger.Hash) *record.CA { return s.registry.cas[id] }

// Registered reports whether a key id belongs to a registered line, service, admin or governance key.
func (s *State) Registered(id ledger.Hash) bool { return s.registry.signer(id) != nil }

// ResponsibleFor returns the organisation that is responsible for a key: the owner of the device that has proved the
// key, the only organisation that has published it without proof, or the owner of a registered key. It returns zero if
// there is none. If several organisations have published the key without proof, nothing shows which of them has it.
func (s *State) ResponsibleFor(id ledger.Hash) (ledger.OrgID, error) {
	registered := s.registry.signer(id)
	if registered != nil && !registered.Unproven {
		return registered.Owner, nil
	}
	k, err := s.Key(id)
	if err != nil {
		return ledger.OrgID{}, err
	}
	if k != nil {
		return k.Owner, nil
	}
	u, err := s.records.unprovenKey(id)
	if err != nil {
		return ledger.OrgID{}, err
	}
	switch {
	case registered != nil && len(u.Users) == 0:
		return registered.Owner, nil
	case registered == nil && len(u.Users) == 1:
		return u.Users[0].Owner, nil
	}
	return ledger.OrgID{}, nil
}

// Entitled reports whether a key is registered and can be used in the next block. It is false for a line key that is
// bulk-revoked or outside its validity period, and for any key of an inactive organisation that is not repairing.
// Almost all operations of such keys are refused, and no quota limits refusals.
func (s *State) Entitled(id ledger.Hash) bool {
	k := s.registry.signer(id)
	if k == nil {
		return false
	}
	if k.Role == record.KeyRoleGovernance {
		return true
	}
	if !s.registry.mayGrant(k.Owner) {
		return false
	}
	// The next block's time is unknown, but it is later than the last block's.
	return k.Line == nil || !s.registry.needsCountersignature(k) && k.Line.InForce(s.channel.Time+1)
}
