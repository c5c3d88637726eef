package contract

import (
	"errors"
	"fmt"
	"sync"
)

// ErrCompile reports that a source text is not a valid contract.
var ErrCompile = errors.New("the contract does not compile")

// A Cache keeps the deployed contracts of one channel in compiled form. It is safe for concurrent use.
//
// A call does not pay for loading its contract, so no caller may be able to force a reload. The cache therefore drops
// a contract only after two upgrades. Its size depends only on what the members have voted to deploy.
type Cache struct {
	runtime Runtime
	mu      sync.Mutex
	loaded  map[string][2]version // by name, newest first; a query can still use the old version after an upgrade
}

type version struct {
	hash [32]byte
	load func() (Contract, error)
}

// NewCache returns an empty cache that compiles with a runtime.
func NewCache(runtime Runtime) *Cache {
	return &Cache{runtime: runtime, loaded: map[string][2]version{}}
}

// Compile compiles a source text and does not keep the result. The error wraps ErrCompile.
func (c *Cache) Compile(source []byte) (Contract, error) {
	code, err := c.runtime.Load(source)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrCompile, err)
	}
	return code, nil
}

// Load returns the deployed contract with this name whose source has this SHA-256. It calls source only if the contract
// is not cached. The error either wraps ErrCompile or is the error of source.
func (c *Cache) Load(name string, hash [32]byte, source func() ([]byte, error)) (Contract, error) {
	c.mu.Lock()
	load := c.find(name, hash)
	c.mu.Unlock()
	if load != nil {
		return load()
	}
	text, err := source()
	if err != nil {
		return nil, err
	}
	c.mu.Lock()
	load = c.find(name, hash)
	if load == nil {
		load = sync.OnceValues(func() (Contract, error) { return c.Compile(text) })
		c.loaded[name] = [2]version{{hash, load}, c.loaded[name][0]}
	}
	c.mu.Unlock()
	return load()
}

// find returns the function that loads a cached contract, or nil. The caller holds c.mu.
func (c *Cache) find(name string, hash [32]byte) func() (Contract, error) {
	for _, v := range c.loaded[name] {
		if v.hash == hash {
			return v.load
		}
	}
	return nil
}
