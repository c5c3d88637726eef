package peer

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
)

// Serve accepts connections on l, and takes ownership of it. If l is nil, it uses the shared Config.Port. It returns
// nil after Close.
func (n *Network) Serve(l net.Listener) error {
	if l == nil {
		if n.port == nil {
			return errors.New("peer: neither a port nor a listener")
		}
		if err := n.port.Add(n); err != nil {
			return err
		}
		<-n.ctx.Done()
		return nil
	}
	p := NewPort(n.now, n.log)
	p.handshakeTimeout = n.handshakeTimeout
	if !n.track(p) {
		_ = p.Close()
		return p.Serve(l)
	}
	defer n.forget(p)
	if err := p.Add(n); err != nil {
		return err
	}
	return p.Serve(l)
}

// accepted identifies the peer after a handshake, and returns the connection with the listener for its protocol.
func (n *Network) accepted(raw net.Conn, tc *tls.Conn) (*Conn, *streams, error) {
	cs := tc.ConnectionState()
	peer, err := n.nameOf(cs)
	if err != nil {
		return nil, nil, err
	}
	key, err := keyOf(cs)
	if err != nil {
		return nil, nil, err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	s := n.streams[cs.NegotiatedProtocol]
	if s == nil || cs.NegotiatedProtocol == "" { // TLS accepts a client that offers no protocol
		return nil, nil, fmt.Errorf("%s did not select a supported protocol: %q", peer, cs.NegotiatedProtocol)
	}
	if n.ctx.Err() != nil {
		return nil, nil, net.ErrClosed
	}
	have := 0
	for _, m := range n.open {
		if m.from == peer {
			have++
		}
	}
	if have >= maxAccepted {
		return nil, nil, fmt.Errorf("%s has %d connections open already", peer, have)
	}
	n.open[raw] = connInfo{key: key, protocol: cs.NegotiatedProtocol, from: peer}
	return &Conn{Conn: tc, peer: peer, protocol: s.protocol, n: n, raw: raw}, s, nil
}
