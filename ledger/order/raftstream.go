package order

import (
	"context"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// stream is the raft.StreamLayer for one peer.
type stream struct {
	peer   string
	dial   func(ctx context.Context, member string) (net.Conn, error)
	accept chan net.Conn
	large  chan struct{} // concurrency slots for large messages, shared by the peer's connections
	ended  context.Context
	quit   chan struct{}
	once   sync.Once
}

// Accept implements net.Listener. It limits the size and checks the structure of incoming messages.
func (s *stream) Accept() (net.Conn, error) {
	select {
	case c := <-s.accept:
		b := &bounded{Conn: c, limit: maxMessage, left: maxMessage, large: s.large}
		return checkedConn{b, newMessageReader(b, false)}, nil
	case <-s.quit:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (s *stream) Close() error {
	s.once.Do(func() { close(s.quit) })
	return nil
}

// Addr implements net.Listener.
func (s *stream) Addr() net.Addr { return name(s.peer) }

// Dial implements raft.StreamLayer. The connection is closed when the engine shuts down. The library waits for all of
// its requests at shutdown, so an unresponsive peer would otherwise delay the start of the next log.
func (s *stream) Dial(_ raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(s.ended, timeout)
	defer cancel()
	c, err := s.dial(ctx, s.peer)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errUnreachable, err)
	}
	b := &bounded{
		Conn:   c,
		limit:  maxReply,
		left:   maxReply,
		closed: context.AfterFunc(s.ended, func() { _ = c.Close() }),
	}
	return checkedConn{b, newMessageReader(b, true)}, nil
}

// name is a member's name as a net.Addr.
type name string

func (name) Network() string  { return "member" }
func (n name) String() string { return string(n) }
