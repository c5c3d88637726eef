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
	"github.com/quorate-pki/quorate/policies"
	starlark "github.com/quorate-pki/quorate/policies/contract"
)

// facts remember what was examined and checked in parallel at ingest, so that judgement need not do it again. They are
// about bytes alone, never verdicts; a miss costs the work. Bounded. Safe for concurrent use.
type facts struct {
	mu       sync.Mutex // guards what follows
	examined generations[*state.Examined]
	valid    generations[struct{}] // signatures: those of certificates by the body that has them, once that is in examined no more; the others by fact
	rules    *policies.Engine

	contracts        *contract.Cache
	queries, dryRuns chan struct{} // slots for contract code that runs outside blocks
}

const (
	keptExamined   = 1 << 13  // a generation: about 25 MiB
	keptBodies     = 16 << 20 // bytes of them: what was examined holds its body, and the largest are thirty times the usual ones
	keptSignatures = 1 << 16
)

func newFacts() *facts {
	f := &facts{examined: generations[*state.Examined]{most: keptExamined, room: keptBodies}, valid: generations[struct{}]{most: keptSignatures},
		rules: policies.NewEngine(), contracts: contract.NewCache(starlark.New())}
	slots := max(1, runtime.GOMAXPROCS(0)/4)
	f.queries, f.dryRuns = make(chan struct{}, 2*slots), make(chan struct{}, slots)
	f.examined.forgets = func(digest ledger.Hash, x *state.Examined) {
		if x.FoundSelfSigned() {
			f.valid.put(digest, struct{}{}, 0)
		}
	}
	return f
}

var _ state.Facts = (*facts)(nil)

// generations is a map of bounded size: at most two of most entries, and of room bytes and one entry.
type generations[V any] struct {
	most, room int
	forgets    func(ledger.Hash, V) // told of what there is no room for any more; nil: nobody is
	new, old   map[ledger.Hash]V
	taken      int // bytes of new
}

func (g *generations[V]) get(k ledger.Hash) (V, bool) {
	v, ok := g.new[k]
	if !ok {
		v, ok = g.old[k]
	}
	return v, ok
}

// put adds what is not in the newer of them, and holds so many bytes elsewhere.
func (g *generations[V]) put(k ledger.Hash, v V, size int) {
	if g.new == nil || len(g.new) >= g.most || g.taken > g.room {
		if g.old == nil {
			g.old = map[ledger.Hash]V{}
		}
		if g.forgets != nil {
			for k, v := range g.old {
				g.forgets(k, v)
			}
		}
		clear(g.old) // which has grown to its size already
		g.new, g.old, g.taken = g.old, g.new, 0
	}
	g.new[k] = v
	g.taken += size
}

// drop forgets what was put with a size.
func (g *generations[V]) drop(k ledger.Hash, size int) {
	if _, ok := g.new[k]; ok {
		delete(g.new, k)
		g.taken -= size
		return
	}
	delete(g.old, k)
}

// Operation implements state.Facts.
func (f *facts) Operation(digest ledger.Hash, body []byte) *state.Examined {
	f.mu.Lock()
	x, ok := f.examined.get(digest)
	f.mu.Unlock()
	if ok {
		return x
	}
	x = state.Examine(bytes.Clone(body)) // the body is part of a submission, or of a block, which must not stay as long
	f.mu.Lock()
	defer f.mu.Unlock()
	if before, ok := f.examined.get(digest); ok {
		return before // by somebody else meanwhile: there is one check of its signature
	}
	if _, ok := f.valid.get(digest); ok {
		x.KnownSelfSigned()
	}
	f.examined.put(digest, x, len(body))
	return x
}

func (f *facts) remember(k ledger.Hash) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.valid.put(k, struct{}{}, 0)
}

// fact names a signature check by all its inputs, each with its length, so that no two checks share a name. No kind is
// the first byte of a body.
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
func (f *facts) Transaction(spki []byte, s ledger.Signature) bool {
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
func (f *facts) Issued(spki []byte, cert *profile.Certificate) bool {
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
func (f *facts) Rule(digest ledger.Hash, text string) (ledger.Rule, error) {
	return f.rules.Compile(digest, text)
}

// done forgets what was examined of a transaction that was judged and is final: kept, it is work for the garbage
// collector.
func (f *facts) done(tx *ledger.Parsed) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for i, digest := range tx.Tx.Bodies {
		f.examined.drop(digest, len(tx.Bodies[i]))
	}
}

// warm examines a submission's operations, and checks the signatures of its certificates, on all cores.
func (f *facts) warm(tx *ledger.Parsed) {
	var wg sync.WaitGroup
	var next atomic.Int64
	for range min(runtime.NumCPU(), len(tx.Bodies)) {
		wg.Go(func() {
			for i := next.Add(1) - 1; i < int64(len(tx.Bodies)); i = next.Add(1) - 1 {
				digest := tx.Tx.Bodies[i]
				x := f.Operation(digest, tx.Bodies[i])
				f.warmCall(&tx.Tx, x.Args)
				if x.Certificate != nil && !x.Certificate.Issued() {
					x.SelfSigned()
				}
			}
		})
	}
	wg.Wait()
}
