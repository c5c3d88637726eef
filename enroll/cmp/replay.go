package cmp

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

const (
	// how often an instance answers the same message; a client repeats one if it loses the response
	maxRepeats    = 5
	maxRemembered = 1 << 16 // messages in each generation of a repeatCounter
	maxUnissued   = 60      // requests of one key in a minute that the CA's key answers without a new certificate
)

// A repeatCounter counts how often recent messages have arrived. CMP often travels over plain HTTP, so anyone on the
// path could otherwise replay one authenticated message to make the CA's key sign without end.
type repeatCounter struct {
	mu              sync.Mutex
	current, former map[[sha256.Size]byte]uint8
}

// admit counts an authenticated message. Unless it has arrived too often, admit marks it as one that the CA's key
// answers.
//
// A transaction whose request has ended gets only a few different messages of each type. Its key may have been revoked
// since, and could sign new ones without end. Repeats do not count there, because anyone on the path can send them.
func (c *repeatCounter) admit(m *message, ended bool) error {
	id := sha256.Sum256(slices.Concat(m.Header.FullBytes, m.Body.FullBytes)) // An attacker can change the other parts.
	c.mu.Lock()
	defer c.mu.Unlock()
	if ended && c.current[id] == 0 && c.former[id] == 0 &&
		!c.count(sha256.Sum256(fmt.Appendf(nil, "%s %d", requestID(m), m.Body.Tag)), maxRepeats) {
		return reason.New(reason.RequestReplayed, "the service has answered %d such messages in this transaction",
			maxRepeats)
	}
	if !c.count(id, maxRepeats) {
		return reason.New(reason.RequestReplayed, "the service has answered this message %d times", maxRepeats)
	}
	m.authenticated = true
	return nil
}

// count counts one arrival, and reports whether it is within the limit. The caller must hold c.mu.
func (c *repeatCounter) count(id [sha256.Size]byte, limit uint8) bool {
	if c.current == nil || len(c.current) >= maxRemembered {
		c.current, c.former = map[[sha256.Size]byte]uint8{}, c.current
	}
	seen := max(c.current[id], c.former[id])
	c.current[id] = min(seen+1, limit)
	return seen < limit
}

// budget refuses a client that has had too many answers without a certificate in this minute. The issuer limits only
// certificates, so one device could otherwise keep a slow hardware module busy. The function spend counts such an
// answer.
func (c *repeatCounter) budget(key ledger.Hash, now time.Time) (spend func(), err error) {
	id := sha256.Sum256(fmt.Appendf(nil, "%x %d", key, now.Unix()/60))
	c.mu.Lock()
	defer c.mu.Unlock()
	if max(c.current[id], c.former[id]) >= maxUnissued {
		return nil, reason.New(reason.IssuanceLimitReached,
			"this key has sent %d other requests in a minute; retry in a minute", maxUnissued)
	}
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.count(id, maxUnissued)
	}, nil
}
