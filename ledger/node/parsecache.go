package node

import (
	"bytes"
	"sync"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/order"
	"github.com/quorate-pki/quorate/reason"
)

// parseCache keeps the most recently parsed blocks and transactions. A block is parsed for validation and again for
// delivery. The leader parses a transaction on arrival, to choose its lane, and to build its block. The cache is safe
// for concurrent use.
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
		return parseSubmission(raw, ledger.ForLedger)
	})
}

// parseSubmission parses a transaction from a client or a peer. It rejects one that carries something else instead of a
// certificate, such as a private key, because the orderer stores even the operations that execution refuses.
func parseSubmission(raw []byte, purpose ledger.Purpose) (*ledger.Parsed, error) {
	tx, err := ledger.ParseSubmission(raw, purpose)
	if err != nil {
		return nil, err
	}
	if err := ledger.CheckCertificates(tx.Bodies, profile.CheckShape); err != nil {
		return nil, err
	}
	if err := checkCalls(tx); err != nil {
		return nil, err
	}
	return tx, nil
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
	r.kept[r.next].raw, r.kept[r.next].out = raw, out
	r.next = (r.next + 1) % keptParsed
	return out, nil
}

// classify returns a transaction's submitter, identified by its first key, and its lane in the pool. Revocations go to
// the urgent lane. The node has parsed every accepted transaction before, so parsing cannot fail for one.
func (p *parseCache) classify(raw []byte) (string, order.Lane) {
	tx, err := p.submission(raw)
	if err != nil {
		return "", order.Normal
	}
	lane := order.Normal
	if urgent(tx) {
		lane = order.Urgent
	}
	return string(tx.Tx.Signers[0][:]), lane
}

// work returns the work that a transaction declares.
func (p *parseCache) work(raw []byte) uint64 {
	tx, err := p.submission(raw)
	if err != nil {
		return 0
	}
	return tx.Tx.TotalWork()
}

// weight returns a transaction's signature weight.
func (p *parseCache) weight(raw []byte) uint64 {
	tx, err := p.submission(raw)
	if err != nil {
		return 0
	}
	return tx.Weight()
}

// checkCalls rejects a transaction with a work limit that would enter the urgent lane, where it would delay
// revocations.
func checkCalls(tx *ledger.Parsed) error {
	if tx.Tx.Work > 0 && (ledger.Revokes(tx) || urgent(tx)) {
		return reason.New(reason.Malformed,
			"a transaction with a work limit cannot revoke or only change statuses; send those separately")
	}
	return nil
}
