package state_test

import (
	"errors"
	"flag"
	"sync"
	"testing"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/frozentest"
	"github.com/quorate-pki/quorate/ledger/state"
)

var freeze = flag.String("freeze", "", "store the blocks that the tests apply in this new `file` of frozen blocks")

var recorder = blockRecorder{numbers: map[ledger.Hash]int{}}

// A blockRecorder collects the blocks that the tests apply to their chains, if -freeze is set.
type blockRecorder struct {
	mu      sync.Mutex
	blocks  []frozentest.Block
	numbers map[ledger.Hash]int // of the blocks, by the hash of their header
}

// add records a block, unless another test has applied the same one.
func (r *blockRecorder) add(t testing.TB, b *ledger.Block, crashed []ledger.Hash, x *state.Executed) {
	if *freeze == "" {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.numbers[b.Hash] != 0 {
		return
	}
	var opening []byte
	if b.Opening != nil {
		opening = b.Opening.Raw
	}
	r.blocks = append(r.blocks, frozentest.Block{
		Name:    t.Name(),
		Parent:  r.numbers[b.Header.Previous],
		Refuse:  crashed,
		Outcome: frozentest.OutcomeOf(x),
		Raw:     ledger.EncodeBlock(b.Signed, opening, b.Txs),
	})
	r.numbers[b.Hash] = len(r.blocks)
}

func (r *blockRecorder) write(path string) error {
	if len(r.blocks) == 0 {
		return errors.New("the selected tests applied no block, so there is nothing to freeze")
	}
	return frozentest.Write(path, r.blocks)
}
