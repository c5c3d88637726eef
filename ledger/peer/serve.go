package peer

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"github.com/quorate-pki/quorate/internal/share"
)

// Serve accepts connections on l. It returns nil after Close. It takes ownership of l.
func (n *Network) Serve(l net.Listener) error {
	var wg sync.WaitGroup
	if !n.track(l) {
		_ = l.Close()
		return nil
	}
	handshakes := share.NewConnections(allHandshakes) // the connections that are not authenticated yet
	turns := share.NewHandshakes(share.HandshakesConfig{Pause: handshakePause, Patience: handshakePatience})
	for {
		raw, err := l.Accept()
		var t interface{ Temporary() bool }
		switch {
		case n.ctx.Err() != nil:
			if err == nil {
				_ = raw.Close()
			}
			wg.Wait()
			return nil
		case err == nil:
			keepAlive(raw)
		case errors.As(err, &t) && t.Temporary(): // for example, no file descriptors are left
			n.log.Warn("accepting a peer", "err", err)
			select {
			case <-time.After(time.Second):
			case <-n.ctx.Done():
			}
			continue
		default:
			n.forget(l)
			_ = l.Close()
			return fmt.Errorf("accepting peers: %w", err)
		}
		limited := turns.Limit(raw)
		evict := func() { _ = limited.Close() } // Its handshake fails.
		place, exceeded := handshakes.Add(share.Client(raw.RemoteAddr().String()), maxHandshakes, evict)
		if exceeded != nil {
			n.refused(raw, errors.New("too many handshakes at once; closing the oldest of the client that has most"))
		}
		wg.Go(func() { n.receive(limited, place.Remove) })
	}
}

// receive performs the handshake and passes the connection to its protocol's listener. It calls leave after the
// handshake, so that a member's authenticated connection is never evicted.
func (n *Network) receive(raw *share.Handshake, leave func()) {
	c, s, err := n.handshake(raw)
	raw.Done()
	leave()
	if err != nil {
		n.forget(raw)
		if !errors.Is(err, net.ErrClosed) { // An eviction has been logged.
			n.refused(raw, err)
		}
		_ = raw.Close()
		return
	}
	t := time.NewTimer(n.handshakeTimeout)
	defer t.Stop()
	select {
	case s.in <- c:
		return
	case <-t.C:
		n.log.Warn("closing a peer's connection that was not accepted in time", "peer", c.peer, "protocol", c.protocol)
	case <-s.quit:
	case <-n.ctx.Done():
	}
	_ = c.Close()
}

// handshake authenticates the peer of an incoming connection.
func (n *Network) handshake(raw net.Conn) (*Conn, *streams, error) {
	if !n.track(raw) {
		return nil, nil, net.ErrClosed
	}
	ctx, cancel := context.WithTimeout(n.ctx, n.handshakeTimeout)
	defer cancel()
	tc := tls.Server(raw, n.serverTLS())
	if err := tc.HandshakeContext(ctx); err != nil {
		return nil, nil, fmt.Errorf("handshake: %w", err)
	}
	return n.accepted(raw, tc)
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
	c := &Conn{Conn: tc, peer: peer, key: key, late: n.replaced(key), protocol: s.protocol, n: n, raw: raw}
	limit := maxAccepted
	member, _ := n.memberWith(key)
	if member == "" {
		c.candidate = key
		limit = maxAcceptedOfCandidate
	}
	// Each key has its own limit. Candidates may share a name, and a member's previous key may have been stolen.
	have := 0
	var oneOfThem io.Closer
	for other, m := range n.open {
		if m.from == peer && m.key == key {
			have++
			oneOfThem = other
		}
	}
	if have >= limit {
		if !c.late {
			return nil, nil, fmt.Errorf("%s has %d connections open already", peer, have)
		}
		// A member that has missed the change must connect with the same key as the thief, so the peer makes room.
		_ = oneOfThem.Close()
		delete(n.open, oneOfThem)
	}
	n.open[raw] = connInfo{key: key, protocol: cs.NegotiatedProtocol, from: peer}
	return c, s, nil
}

// refused logs a rejected connection, at most once a minute per client and reason, and at most maxRefusals times a
// minute. A future member may retry for days, and strangers must not fill the disk.
func (n *Network) refused(raw net.Conn, err error) {
	if n.ctx.Err() != nil {
		return
	}
	remote := raw.RemoteAddr().String()
	if allowed, unlogged := n.refusals.allow(share.Client(remote)+" "+err.Error(), n.now()); allowed {
		n.log.Warn("refused a connection", "remote", remote, "err", err, "unlogged", unlogged)
	}
}

// A logThrottle limits the log messages about rejected connections. Its zero value is ready for use.
type logThrottle struct {
	mu       sync.Mutex
	minute   int64           // Unix minute of the last message
	logged   map[string]bool // the messages that were logged in that minute
	unlogged int
}

// allow reports whether a message may be logged, and how many were suppressed since the last one that was.
func (t *logThrottle) allow(message string, now time.Time) (allowed bool, unlogged int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if minute := now.Unix() / 60; minute != t.minute || t.logged == nil {
		t.minute = minute
		t.logged = map[string]bool{}
	}
	allowed = !t.logged[message] && len(t.logged) < maxRefusals
	unlogged = t.unlogged
	t.unlogged++
	if allowed {
		t.logged[message] = true
		t.unlogged = 0
	}
	return allowed, unlogged
}
