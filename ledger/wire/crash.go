package wire

import (
	"encoding/hex"
	"fmt"

	"github.com/quorate-pki/quorate/ledger"
)

// Halt describes a block that a node no longer executes, because it crashed twice in that block. All ids are hex.
type Halt struct {
	Height      uint64   `json:"height"`
	Block       string   `json:"block"`                 // hash of the block's header
	Transaction string   `json:"transaction,omitempty"` // the one that was running; absent if none was
	Signers     []string `json:"signers,omitempty"`     // its key ids; absent until the node has the block again
	Refused     []string `json:"refused,omitempty"`     // transactions that an earlier statement refuses
}

// String returns the sentence with which a node reports the halt.
func (h *Halt) String() string {
	if h.Transaction == "" {
		return fmt.Sprintf("halted: the node crashed twice at height %d, outside any transaction", h.Height)
	}
	return fmt.Sprintf("halted: the node crashed twice at height %d, in transaction %s", h.Height, h.Transaction)
}

// HexIDs returns key ids or transaction ids in hex.
func HexIDs(ids []ledger.Hash) (out []string) {
	for _, id := range ids {
		out = append(out, hex.EncodeToString(id[:]))
	}
	return out
}
