package gate

import (
	"io"
	"sync/atomic"

	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/slicing"
)

const (
	partnerMemory    = 512 << 20 // bytes that one partner may use, from however many addresses
	connectionMemory = 512 << 10
	parsedSize       = 32 // bytes that parsing and filtering can need for each byte of a body
)

// A memory is the part of a partner's allowance that one connection or one message holds.
type memory struct {
	partner *atomic.Int64
	held    int64
}

func (g *Gate) memoryOf(n slicing.Network) *memory {
	used, _ := g.memory.LoadOrStore(n, new(atomic.Int64))
	return &memory{partner: used.(*atomic.Int64)}
}

// hold changes the size of the part. If the partner then uses too much, it releases the part and fails.
func (m *memory) hold(bytes int64) error {
	used := m.partner.Add(bytes - m.held)
	m.held = bytes
	if used > partnerMemory {
		m.release()
		return reason.New(reason.RateLimited, "the partner's connections and messages in progress need too much memory")
	}
	return nil
}

func (m *memory) release() {
	m.partner.Add(-m.held)
	m.held = 0
}

// read is readBody within the allowance. If m is nil, there is no limit but that of the body.
func (m *memory) read(from io.Reader, length, limit int64) ([]byte, error) {
	if m == nil {
		return readBody(from, length, limit)
	}
	expected := limit
	if length >= 0 {
		expected = min(length, limit)
	}
	if err := m.hold(maxHeader + expected); err != nil {
		return nil, err
	}
	// The caller gets the body with an error too, so that it can tell that the body is over the limit.
	body, err := readBody(from, length, limit)
	if err != nil {
		return body, err
	}
	return body, m.hold(maxHeader + parsedSize*int64(len(body)))
}
