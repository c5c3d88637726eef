package state

import (
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/contract"
)

// MayHaveAll makes the filter of a state, and of all states that share it, match every key. This is the worst possible
// filter.
func MayHaveAll(s *State) {
	var all filterBlock
	for i := range all {
		all[i] = ^uint64(0)
	}
	s.records.filter.parts = []filterPart{{blocks: []filterBlock{all}, limit: 1}}
}

// CanHalt answers as the host of a contract does.
func CanHalt(s *State, organisation string, start, end int64) bool {
	return (&host{st: s, limit: 1 << 40}).CanHalt(organisation, start, end)
}

// AskHost passes a key id and a certificate to each function of a contract's host that takes one, and treats the id as
// that of a call's signer. It returns the host's failure.
func AskHost(s *State, name, organisation string, id ledger.Hash, der []byte) error {
	h := &host{st: s, limit: 1 << 40, context: contract.Context{Contract: name, Time: s.channel.Time.Time()}}
	h.Device(id)
	h.Certificate(der)
	h.Roles(id, "sensor", organisation)
	h.isBare(id)
	h.signer(h.signsAs(id, organisation), &ledger.Call{Contract: name})
	return h.failure
}

// Ways lists each way in which the table of handlers lets an operation take effect: "NAME" in a transaction, and
// "NAME by vote" in a proposal. An operation that has neither is listed as "NAME in genesis".
func Ways() (ways []string) {
	for op, h := range handlers {
		if h.validate != nil {
			ways = append(ways, op.String())
		}
		if h.enact != nil {
			ways = append(ways, op.String()+" by vote")
		}
		if h.validate == nil && h.enact == nil {
			ways = append(ways, op.String()+" in genesis")
		}
	}
	return ways
}
