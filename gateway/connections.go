package gateway

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/quorate-pki/quorate/client/mirror"
)

const (
	idleBuffer, busyBuffer = 512, 16 << 10 // bytes for each direction of a connection
	// halfClosedTimeout is how long a connection may be idle once one side has finished sending.
	halfClosedTimeout = time.Minute
)

// A connection is a peer's connection to a TLS proxy.
type connection struct {
	end         context.CancelCauseFunc // closes both sides without waiting
	peer        mirror.Peer
	certificate *mirror.Certificate // as it was during the handshake
}

// device returns what the connection counts against: its device, or the certificate of a peer that is not a device.
func (c *connection) device() string {
	if c.certificate.Serial == "" {
		return string(c.peer.Hash[:])
	}
	return c.certificate.DID + " " + c.certificate.Serial // An operator's network functions share its DID.
}

// connections is a set of connections in groups of limited size. The zero value is empty. It is safe for concurrent
// use.
type connections struct {
	mu     sync.Mutex
	groups map[string][]*connection // oldest first
}

// add adds a connection to a group. If the group is then over its limit, add removes its oldest connection and returns
// it.
func (s *connections) add(group string, c *connection, limit int) (oldest *connection) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.groups == nil {
		s.groups = map[string][]*connection{}
	}
	s.set(group, append(s.groups[group], c))
	if list := s.groups[group]; len(list) > limit {
		oldest = list[0]
		s.set(group, slices.Delete(list, 0, 1))
	}
	return oldest
}

// set replaces a group. The caller must hold s.mu.
func (s *connections) set(group string, list []*connection) {
	s.groups[group] = list
	if len(list) == 0 {
		delete(s.groups, group)
	}
}

func (s *connections) remove(group string, c *connection) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.set(group, slices.DeleteFunc(s.groups[group], func(o *connection) bool { return o == c }))
}

func (s *connections) all() (out []*connection) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, list := range s.groups {
		out = append(out, list...)
	}
	return out
}

// A duplex is a connection whose directions end separately.
type duplex interface {
	net.Conn
	CloseWrite() error
}

// relay copies both directions until each has ended. It passes the end of one direction on, and lets the other
// continue. It calls fail if a read fails, and fail must then close both connections.
func relay(a, b duplex, fail func(error)) {
	var halfClosed atomic.Bool
	extend := func() {
		deadline := time.Now().Add(halfClosedTimeout)
		// These fail only on a closed connection.
		_ = a.SetDeadline(deadline)
		_ = b.SetDeadline(deadline)
	}
	pass := func(from, to duplex) {
		idle := make([]byte, idleBuffer)
		for buffer := idle; ; {
			n, err := from.Read(buffer)
			if n == 0 && err != nil && err != io.EOF { // After the last bytes, the next read fails again.
				fail(err)
				return
			}
			// After a failed write, the other direction may still have an answer to deliver.
			if _, writeErr := to.Write(buffer[:n]); writeErr != nil || err == io.EOF {
				break
			}
			if n < idleBuffer {
				buffer = idle
			} else if len(buffer) == idleBuffer {
				buffer = make([]byte, busyBuffer)
			}
			if halfClosed.Load() {
				extend()
			}
		}
		halfClosed.Store(true)
		_ = to.CloseWrite() // The other direction notices a broken connection.
		extend()
	}
	var other sync.WaitGroup
	other.Go(func() { pass(b, a) })
	pass(a, b)
	other.Wait()
}

// isDisconnection reports whether an error is an ordinary end of a connection, which is not worth logging.
func isDisconnection(err error) bool {
	return slices.ContainsFunc([]error{
		io.EOF, io.ErrUnexpectedEOF, syscall.ECONNRESET, os.ErrDeadlineExceeded, context.Canceled,
	},
		func(ordinary error) bool { return errors.Is(err, ordinary) })
}
