package state

import (
	"math"
	"slices"

	"github.com/quorate-pki/quorate/ledger/contract"
	"github.com/quorate-pki/quorate/ledger/record"
)

// CanHalt implements contract.Host.
//
// A member set counts from the block that announces it until the first block of its successor. The two overlap, because
// the old set can delay that block by withholding its cosignatures from the one before.
func (h *host) CanHalt(organisation string, start, end int64) bool {
	if !h.Charge(contract.ReadWork) || start >= end {
		return false
	}
	sets := h.st.registry.sets
	for i, set := range slices.Backward(sets) {
		if uint64(len(set.Members)) > set.Quorum || set.ByName(organisation) == nil {
			continue
		}
		if i+1 < len(sets) && h.blockTime(sets[i+1].From) < start {
			return false
		}
		if i == 0 || h.blockTime(set.From-1) < end {
			return true
		}
	}
	return false
}

// blockTime returns the time of a block in seconds since 1970. A block that is not complete yet is later than any time.
func (h *host) blockTime(height uint64) int64 {
	if !h.Charge(contract.ReadWork) {
		return math.MaxInt64
	}
	var block record.Block
	if found, err := h.st.records.get(record.KindHeight, Uint64Key(height), &block); h.failed(err) || !found {
		return math.MaxInt64
	}
	return int64(block.Time / 1000)
}
