package cmp

import (
	"crypto/sha256"
	"slices"
	"sync"

	"github.com/quorate-pki/quorate/reason"
)

const (
	// how often an instance answers the same message; a client repeats one if it loses the response
	maxRepeats    = 5
	maxRemembered = 1 << 16 // messages in each generation of a repeatCounter
)

// A repeatCounter counts how often recent messages have arrived. CMP often travels over plain HTTP, so anyone on the
// path could otherwise replay one authenticated message to keep the database busy.
type repeatCounter struct {
	mu              sync.Mutex
	current, former map[[sha256.Size]byte]uint8
}

// admit counts an authenticated message, and refuses one that has arrived too often.
func (c *repeatCounter) admit(m *message) error {
	id := sha256.Sum256(slices.Concat(m.Header.FullBytes, m.Body.FullBytes)) // An attacker can change the other parts.
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.current == nil || len(c.current) >= maxRemembered {
		c.former = c.current
		c.current = map[[sha256.Size]byte]uint8{}
	}
	seen := max(c.current[id], c.former[id])
	c.current[id] = min(seen+1, maxRepeats)
	if seen == maxRepeats {
		return reason.New(reason.RequestReplayed, "the service has answered this message %d times", maxRepeats)
	}
	return nil
}
