package contract

import (
	"errors"
	"fmt"
	"sync"
)

// ErrCompile reports that a source text is not a valid contract.
var ErrCompile = errors.New("the contract does not compile")

// maxCached is the number of compiled contracts that a Cache keeps.
const maxCached = 256

// A Cache keeps compiled contracts by the hash of their source. It is safe for concurrent use.
type Cache struct {
	runtime Runtime
	mu      sync.Mutex
	loaded  map[[32]byte]func() (Contract, error)
}

// NewCache returns an empty cache that compiles with a runtime.
func NewCache(runtime Runtime) *Cache {
	return &Cache{runtime: runtime, loaded: map[[32]byte]func() (Contract, error){}}
}

// Load returns the contract whose source has this SHA-256. It calls source only if the contract is not cached. The
// error either wraps ErrCompile or is the error of source.
func (c *Cache) Load(hash [32]byte, source func() ([]byte, error)) (Contract, error) {
	c.mu.Lock()
	load := c.loaded[hash]
	c.mu.Unlock()
	if load != nil {
		return load()
	}
	text, err := source()
	if err != nil {
		return nil, err
	}
	load = sync.OnceValues(func() (Contract, error) {
		code, err := c.runtime.Load(text)
		if err != nil {
			return nil, fmt.Errorf("%w: %w", ErrCompile, err)
		}
		return code, nil
	})
	c.mu.Lock()
	if len(c.loaded) >= maxCached {
		for evicted := range c.loaded {
			delete(c.loaded, evicted)
			break
		}
	}
	c.loaded[hash] = load
	c.mu.Unlock()
	return load()
}
