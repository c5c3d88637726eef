package policies

import (
	"sync"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/contract"
	"github.com/quorate-pki/quorate/ledger/state"
	starlark "github.com/quorate-pki/quorate/policies/contract"
)

// NewEngines returns the Starlark engines for admission rules and contracts, with empty caches.
func NewEngines() state.Engines {
	return state.Engines{Rules: NewEngine(), Contracts: contract.NewCache(starlark.New())}
}

// Engine implements ledger.RuleEngine. It caches the rules that Compile is asked for. It is safe for concurrent use.
type Engine struct {
	mu       sync.Mutex // guards the fields below
	new, old map[ledger.Hash]compiled
}

// cacheSize is the size of each of the cache's two generations. One generation can hold all active rules.
const cacheSize = ledger.MaxRules

type compiled struct {
	rule ledger.Rule
	err  error
}

var _ ledger.RuleEngine = (*Engine)(nil)

// NewEngine returns an Engine with an empty cache.
func NewEngine() *Engine { return new(Engine) }

// Check implements ledger.RuleEngine.
func (e *Engine) Check(text string) error {
	_, err := Compile(text)
	return err
}

// Compile implements ledger.RuleEngine.
func (e *Engine) Compile(digest ledger.Hash, text string) (ledger.Rule, error) {
	e.mu.Lock()
	c, ok := e.new[digest]
	if !ok {
		if c, ok = e.old[digest]; ok {
			e.keep(digest, c)
		}
	}
	e.mu.Unlock()
	if ok {
		return c.rule, c.err
	}
	p, err := Compile(text)
	if err != nil {
		c.err = err // The rule stays nil, which an interface with a nil *Program would not be.
	} else {
		c.rule = p
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	e.keep(digest, c)
	return c.rule, c.err
}

func (e *Engine) keep(digest ledger.Hash, c compiled) {
	if e.new == nil || len(e.new) >= cacheSize {
		e.old = e.new
		e.new = map[ledger.Hash]compiled{}
	}
	e.new[digest] = c
}
