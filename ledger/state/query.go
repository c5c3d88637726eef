package state

import (
	"iter"
	"strings"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/contract"
	"github.com/quorate-pki/quorate/ledger/record"
)

// A Scanner is a Store that can also list the records with a prefix whose keys sort after a given key.
type Scanner interface {
	Store
	Scan(kind record.Kind, prefix, after []byte) iter.Seq2[record.Record, error]
}

// On returns a copy of a final state that reads from a snapshot of its store. The copy shares nothing mutable with s,
// so another goroutine can run dry runs and queries on it.
func (s *State) On(snapshot Store) *State {
	return &State{records: &layer{store: snapshot}, registry: s.registry,
		chunks: s.chunks, frontier: s.frontier, channel: s.channel}
}

// Frozen is a copy of a state that need not be final. It is safe for concurrent use.
type Frozen struct{ top *State }

// Freeze returns a copy of s that stays the same when s or its parents are detached. It copies no records.
func (s *State) Freeze() Frozen {
	top := s.On(nil)
	top.records = s.records.freeze()
	return Frozen{top}
}

// On returns the frozen state for use by one goroutine. The snapshot must show the store as it was at Freeze.
func (f Frozen) On(snapshot Store) *State {
	s := f.top.On(snapshot)
	s.records.parent = f.top.records
	return s
}

// Query runs a query of a contract on a snapshot of the final state s. It is safe to call from any goroutine. A
// *reason.Error is the contract's outcome. Any other error means that the store failed.
func Query(
	s *State, snapshot Scanner, q contract.Query, now ledger.Millis, facts Facts,
) (result []byte, next string, err error) {
	h := &queryHost{snapshot: snapshot, host: host{st: s.On(snapshot), limit: contract.MaxQueryWork,
		context: contract.Context{Contract: q.Contract, Time: now.Time()}}}
	code, err := h.code(facts)
	if err != nil {
		return nil, "", err
	}
	result, next, err = code.Query(h, q.Name, q.Arguments, q.Page)
	if h.failure != nil {
		return nil, "", h.failure
	}
	if refusal := h.refusal(err); refusal != nil {
		return nil, "", refusal
	}
	return result, next, nil
}

// Declaration returns the declaration of a contract in a snapshot of the final state s. Its errors are those of Query.
func Declaration(s *State, snapshot Store, name string, facts Facts) (*contract.Declaration, error) {
	h := &host{st: s.On(snapshot), context: contract.Context{Contract: name}}
	code, err := h.code(facts)
	if err != nil {
		return nil, err
	}
	return code.Declaration(), nil
}

// code opens and loads the host's contract.
func (h *host) code(facts Facts) (contract.Contract, error) {
	rec, refusal := h.open()
	if h.failure != nil {
		return nil, h.failure
	}
	if refusal != nil {
		return nil, refusal
	}
	code, refusal := h.load(rec, facts)
	if h.failure != nil {
		return nil, h.failure
	}
	if refusal != nil {
		return nil, refusal
	}
	return code, nil
}

type queryHost struct {
	host
	snapshot Scanner
}

// Scan implements contract.QueryHost. A deleted key is skipped, but still costs a read.
func (h *queryHost) Scan(prefix, after string) iter.Seq2[string, []byte] {
	return func(yield func(string, []byte) bool) {
		name := h.context.Contract
		if !h.Charge(contract.ReadWork) || after > prefix && !strings.HasPrefix(after, prefix) {
			return
		}
		for rec, err := range h.snapshot.Scan(record.KindValue, record.ContractKey(name, []byte(prefix)),
			record.ContractKey(name, []byte(after))) {
			if h.failed(err) {
				return
			}
			var v record.Value
			if h.failed(ledger.Decode(rec.Value, &v)) {
				return
			}
			if !h.Charge(contract.ReadWork) {
				return
			}
			if len(v.Value) > 0 && !yield(string(rec.Key[len(name)+1:]), v.Value) {
				return
			}
		}
	}
}
