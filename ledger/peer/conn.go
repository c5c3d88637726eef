package peer

import (
	"crypto/tls"
	"net"
	"sync"
)

// Conn is a TLS connection to an authenticated member.
type Conn struct {
	*tls.Conn
	peer      string
	key       string // the peer's SPKI, if it connected to this node
	candidate string // the peer's SPKI, if it connected to this node as a candidate
	late      bool   // the peer connected to this node with a key that was already replaced
	protocol  string
	n         *Network
	raw       net.Conn
}

// Peer returns the name of the member at the other end.
func (c *Conn) Peer() string { return c.peer }

// Close closes the connection.
func (c *Conn) Close() error {
	defer c.n.forget(c.raw) // forget it last, so that Network.Close can interrupt a blocked Close
	return c.Conn.Close()
}

// streams is the listener for one protocol.
type streams struct {
	n        *Network
	protocol string
	in       chan *Conn
	quit     chan struct{}
	once     sync.Once
}

// Streams returns a listener for the connections that members open for a protocol. Its Accept returns a *Conn. Call
// Streams before Serve, because a protocol without a listener is rejected. A connection that is not accepted within 10
// s is closed. Calls for the same protocol return the same listener until it is closed.
func (n *Network) Streams(protocol string) net.Listener {
	n.mu.Lock()
	defer n.mu.Unlock()
	s := n.streams[protocol]
	if s == nil {
		s = &streams{n: n, protocol: protocol, in: make(chan *Conn), quit: make(chan struct{})}
		n.streams[protocol] = s
	}
	return s
}

// Accept implements net.Listener.
func (s *streams) Accept() (net.Conn, error) {
	select {
	case <-s.quit:
		return nil, net.ErrClosed
	case <-s.n.ctx.Done():
		return nil, net.ErrClosed
	default:
	}
	select {
	case c := <-s.in:
		return c, nil
	case <-s.quit:
	case <-s.n.ctx.Done():
	}
	return nil, net.ErrClosed
}

// Close unblocks Accept and stops offering the protocol. Accepted connections stay open.
func (s *streams) Close() error {
	s.once.Do(func() {
		close(s.quit)
		s.n.mu.Lock()
		defer s.n.mu.Unlock()
		delete(s.n.streams, s.protocol)
	})
	return nil
}

// Addr implements net.Listener. It returns the protocol name, not a network address.
func (s *streams) Addr() net.Addr { return address(s.protocol) }

type address string

func (address) Network() string  { return "peer" }
func (a address) String() string { return string(a) }
