package node

import (
	"bytes"
	"sync"

	"github.com/quorate-pki/quorate/ledger"
)

// parseCache keeps the most recently parsed blocks and transactions. A block is parsed for validation and again for
// delivery. The leader parses a transaction on arrival, and again to build its block. The cache is safe for
// concurrent use.
type parseCache struct {
	blocks      recent[ledger.Block]
	submissions recent[ledger.Parsed]
}

// block parses a block or returns the cached result, which the caller must not modify.
func (p *parseCache) block(raw []byte) (*ledger.Block, error) {
	return p.blocks.parse(raw, ledger.ParseBlock)
}

// submission parses a transaction for the ledger or returns the cached result, which the caller must not modify.
func (p *parseCache) submission(raw []byte) (*ledger.Parsed, error) {
	return p.submissions.parse(raw, func(raw []byte) (*ledger.Parsed, error) {
		return ledger.ParseSubmission(raw, ledger.ForLedger)
	})
}

// recent is a ring buffer of parse results.
type recent[T any] struct {
	mu   sync.Mutex
	kept [keptParsed]struct {
		raw []byte
		out *T
	}
	next int
}

// keptParsed is the size of the ring. It holds at most 4 MiB of input, plus the parsed forms.
const keptParsed = 8

func (r *recent[T]) parse(raw []byte, by func([]byte) (*T, error)) (*T, error) {
	r.mu.Lock()
	for _, k := range r.kept {
		if k.out != nil && bytes.Equal(k.raw, raw) {
			r.mu.Unlock()
			return k.out, nil
		}
	}
	r.mu.Unlock()
	out, err := by(raw)
	if err != nil {
		return nil, err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.kept[r.next].raw = raw
	r.kept[r.next].out = out
	r.next = (r.next + 1) % keptParsed
	return out, nil
}
