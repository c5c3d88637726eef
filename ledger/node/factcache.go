package node

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"runtime"
	"sync"
	"sync/atomic"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/contract"
	"github.com/quorate-pki/quorate/ledger/state"
)

// factCache implements state.Facts. It caches the parsing and signature checks that run in parallel when a transaction
// arrives, so that execution need not repeat them. Cached results depend only on the input bytes, never on the state.
// The cache is bounded and safe for concurrent use.
type factCache struct {
	mu       sync.Mutex // guards the fields below
	examined generations[*state.Examined]
	// valid holds verified signatures. The key is the body digest for a self-signed certificate that was evicted from
	// examined, and the result of fact for all others.
	valid generations[struct{}]
	rules ledger.RuleEngine

	contracts *contract.Cache
	wrap      func(state.Facts) state.Facts // see Config.facts
}

const (
	keptExamined   = 1 << 13  // entries per generation, about 25 MiB
	keptBodies     = 16 << 20 // body bytes per generation; the largest bodies are thirty times the usual size
	keptSignatures = 1 << 16
)

func newFactCache(engines state.Engines) *factCache {
	f := &factCache{
		examined:  generations[*state.Examined]{most: keptExamined, room: keptBodies},
		valid:     generations[struct{}]{most: keptSignatures},
		rules:     engines.Rules,
		contracts: engines.Contracts,
	}
	f.examined.onEvict = func(digest ledger.Hash, x *state.Examined) {
		if x.FoundSelfSigned() {
			f.valid.put(digest, struct{}{}, 0)
		}
	}
	return f
}

var _ state.Facts = (*factCache)(nil)

// forState returns the facts with which transactions are checked and blocks are executed.
func (f *factCache) forState() state.Facts {
	if f.wrap != nil {
		return f.wrap(f)
	}
	return f
}

// generations is a bounded map with two generations. Each holds at most most entries, and at most room bytes plus one
// entry.
type generations[V any] struct {
	most, room int
	onEvict    func(ledger.Hash, V) // called for each evicted entry; may be nil
	new, old   map[ledger.Hash]V
	taken      int // bytes in new
}

func (g *generations[V]) get(k ledger.Hash) (V, bool) {
	v, ok := g.new[k]
	if !ok {
		v, ok = g.old[k]
	}
	return v, ok
}

// put adds an entry that is not in the new generation. The entry counts as size bytes.
func (g *generations[V]) put(k ledger.Hash, v V, size int) {
	if g.new == nil || len(g.new) >= g.most || g.taken > g.room {
		if g.old == nil {
			g.old = map[ledger.Hash]V{}
		}
		if g.onEvict != nil {
			for k, v := range g.old {
				g.onEvict(k, v)
			}
		}
		clear(g.old) // reuse the map, which has already grown to full size
		g.new, g.old = g.old, g.new
		g.taken = 0
	}
	g.new[k] = v
	g.taken += size
}

// drop removes an entry. The size must be the one that was passed to put.
func (g *generations[V]) drop(k ledger.Hash, size int) {
	if _, ok := g.new[k]; ok {
		delete(g.new, k)
		g.taken -= size
		return
	}
	delete(g.old, k)
}

// Operation implements state.Facts.
func (f *factCache) Operation(digest ledger.Hash, body []byte) *state.Examined {
	f.mu.Lock()
	x, ok := f.examined.get(digest)
	f.mu.Unlock()
	if ok {
		return x
	}
	// copy the body so that the cache does not retain the whole submission or block
	x = state.Examine(bytes.Clone(body))
	f.mu.Lock()
	defer f.mu.Unlock()
	if before, ok := f.examined.get(digest); ok {
		return before // another goroutine was faster; share its entry so that the signature is checked once
	}
	if _, ok := f.valid.get(digest); ok {
		x.KnownSelfSigned()
	}
	f.examined.put(digest, x, len(body))
	return x
}

func (f *factCache) remember(k ledger.Hash) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.valid.put(k, struct{}{}, 0)
}

// fact returns the cache key of a signature check. It hashes all inputs with their lengths, so different checks have
// different keys. No operation body starts with a kind byte, so the keys also differ from body digests.
func fact(kind byte, parts ...[]byte) ledger.Hash {
	h := sha256.New()
	h.Write([]byte{kind})
	for _, p := range parts {
		h.Write(binary.BigEndian.AppendUint64(nil, uint64(len(p))))
		h.Write(p)
	}
	return ledger.Hash(h.Sum(nil))
}

// Transaction implements state.Facts.
func (f *factCache) Transaction(spki []byte, s ledger.Signature) bool {
	k := fact(2, spki, binary.BigEndian.AppendUint64(nil, uint64(s.Alg)), s.ToBeSigned, s.Bytes)
	f.mu.Lock()
	_, ok := f.valid.get(k)
	f.mu.Unlock()
	if ok {
		return true
	}
	if ok = (state.Direct{}).Transaction(spki, s); ok {
		f.remember(k)
	}
	return ok
}

// Issued implements state.Facts.
func (f *factCache) Issued(spki []byte, cert *profile.Certificate) bool {
	k := fact(3, spki, []byte{byte(cert.SigAlg)}, cert.TBS, cert.Signature)
	f.mu.Lock()
	_, ok := f.valid.get(k)
	f.mu.Unlock()
	if ok {
		return cert.Issued()
	}
	if ok = (state.Direct{}).Issued(spki, cert); ok {
		f.remember(k)
	}
	return ok
}

// Rule implements state.Facts.
func (f *factCache) Rule(digest ledger.Hash, text string) (ledger.Rule, error) {
	return f.rules.Compile(digest, text)
}

// CheckRule implements state.Facts.
func (f *factCache) CheckRule(text string) error { return f.rules.Check(text) }

// done evicts the operations of a final transaction, to save work for the garbage collector.
func (f *factCache) done(tx *ledger.Parsed) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for i, digest := range tx.Tx.Bodies {
		f.examined.drop(digest, len(tx.Bodies[i]))
	}
}

// warm parses a submission's operations and verifies the signatures of its certificates, using all cores.
func (f *factCache) warm(tx *ledger.Parsed) {
	var wg sync.WaitGroup
	var next atomic.Int64
	covered := tx.Covered()
	work := func() {
		for i := next.Add(1) - 1; i < int64(covered); i = next.Add(1) - 1 {
			x := f.Operation(tx.Tx.Bodies[i], tx.Bodies[i])
			f.warmCall(&tx.Tx, x.Args)
			if x.Certificate != nil && !x.Certificate.Issued() {
				x.SelfSigned()
			}
		}
	}
	for range min(runtime.NumCPU(), covered) - 1 { // A single operation needs no goroutine, whose stack would grow.
		wg.Go(work)
	}
	work()
	wg.Wait()
}

// Contract implements state.Facts.
func (f *factCache) Contract(name string, hash ledger.Hash, source func() ([]byte, error)) (contract.Contract, error) {
	return f.contracts.Load(name, hash, source)
}

// CheckContract implements state.Facts.
func (f *factCache) CheckContract(source []byte) (contract.Contract, error) {
	return f.contracts.Compile(source)
}

// warmCall verifies the detached signatures of a call in advance, if its work limit pays for them.
func (f *factCache) warmCall(tx *ledger.Tx, args any) {
	c, ok := args.(*ledger.Call)
	if !ok || c.Signed == nil || c.SignatureWork() > tx.Work {
		return
	}
	message := c.Message(tx.Channel)
	for _, s := range c.Signed.Signatures {
		f.Transaction(s.SPKI, s.Over(message))
	}
}
