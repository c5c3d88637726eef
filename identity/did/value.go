package did

import (
	"slices"

	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/reason"
)

// value returns the value that a contract's key has in the requested version, or nil if it has none. It also returns
// the writes that made this version and the next. The role of their proofs is the contract's name.
func (r *resolution) value(contract, key string) (value []byte, writes []*entry, err error) {
	writes, err = r.entries(contract, func(x *index) ([]uint64, error) { return x.writes(contract, key, r.includes) })
	if err != nil {
		return nil, nil, err
	}
	var current *entry
	for _, e := range writes {
		if e.Write == nil || e.Write.Contract != contract || string(e.Write.Key) != key {
			return nil, nil, unproved("entry %d is not a write to %s in the contract %s", e.index, key, contract)
		}
		if r.includes(e) {
			current = e
		}
	}
	if current == nil {
		return nil, writes, nil
	}
	replacement, err := r.lastChange(current)
	if err != nil {
		return nil, nil, err
	}
	if replacement != nil && r.includes(replacement) {
		return nil, nil, unproved("entry %d has replaced the value in entry %d", replacement.index, current.index)
	}
	return current.Write.Value, writes, nil
}

// maxWritesBack is how many of a key's newest writes a node searches for an earlier version.
const maxWritesBack = 1000

// writes finds the last write to a key that belongs to the requested version, and the write after it.
func (x *index) writes(contract, key string, includes func(*entry) bool) ([]uint64, error) {
	var rec record.Value
	found, err := x.get.Into(record.KindValue, record.ContractKey(contract, []byte(key)), &rec)
	if err != nil {
		return nil, err
	}
	if !found {
		return nil, nil
	}
	var next []uint64
	at := rec.LogIndex
	for range maxWritesBack {
		e, err := x.entry(at)
		if err != nil {
			return nil, err
		}
		if includes(e) {
			return slices.Insert(next, 0, at), nil
		}
		next = []uint64{at}
		at = e.Write.Previous
		if at == 0 {
			return next, nil
		}
	}
	return nil, reason.New(reason.DIDNotFound, "the version is more than %d updates old", maxWritesBack)
}
