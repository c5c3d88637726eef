package daemon

import (
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pires/go-proxyproto"

	"github.com/quorate-pki/quorate/internal/share"
)

// Accept implements net.Listener. A connection that exceeds a limit evicts another; see [share.Connections].
func (p *Port) Accept() (net.Conn, error) {
	raw, err := p.Listener.Accept()
	if err != nil {
		return nil, err
	}
	p.metrics.connections.Inc()
	c := &conn{Conn: raw, raw: raw, port: p}
	var accepted net.Conn = c
	if p.handshakes != nil {
		c.handshake = p.handshakes.Limit(c)
		accepted = c.handshake
	}
	peer := addressOf(raw.RemoteAddr().String())
	c.occupy(peer)
	if p.proxies.method(peer) == ProxyProtocol {
		// The first Read waits for the header, so that a silent connection does not hold up the others.
		c.Conn = proxyproto.NewConn(raw, proxyproto.WithPolicy(proxyproto.REQUIRE),
			proxyproto.SetReadHeaderTimeout(headerTimeout))
	} else {
		c.identify()
	}
	return accepted, nil
}

// limitHandshakes makes the TLS handshakes of each client take turns, in which they get half of one processor.
func (p *Port) limitHandshakes() {
	if p.limiter.limits.ClientRequests == Unlimited {
		return
	}
	p.handshakes = share.NewHandshakes(share.HandshakesConfig{
		Pause:    1,
		Patience: headerTimeout - 2*time.Second, // The client needs some time to finish.
		Queues:   p.handshakeQueues,
	})
}

// exemptQueues is the number of handshakes of an exempt client on which a port works at once. It lets the hosts behind
// a large NAT use several processors, and it bounds the signatures that they can put ahead of another client's.
const exemptQueues = 16

// handshakeQueues implements share.HandshakesConfig.Queues.
func (p *Port) handshakeQueues(c net.Conn) int {
	if connOf(c).client == nil {
		return 0 // A proxy makes its own handshakes.
	}
	if p.limiter.exempts(addressOf(c.RemoteAddr().String())) {
		return exemptQueues
	}
	return 1
}

// Protect keeps a connection of the port from being evicted in favour of strangers. Call it once the connection's peer
// has proved that it may use the listener. Until then, the reads on a port of [Daemon.Accept] take turns as a
// handshake does.
func (p *Port) Protect(c net.Conn) {
	connOf(c).endHandshake()
	connOf(c).place.Load().Protect()
}

// A conn counts against the limits of its port until it is closed.
type conn struct {
	net.Conn
	raw       net.Conn // without the PROXY protocol
	port      *Port
	handshake *share.Handshake // wraps this conn; nil if the port does not limit handshakes

	place                atomic.Pointer[share.Connection]
	identifying, closing sync.Once
	client               *usage // nil if the connection is a proxy's, and carries the requests of many clients
}

// connOf returns the conn that a port has accepted, which may be below TLS.
func connOf(c net.Conn) *conn {
	if secure, ok := c.(*tls.Conn); ok {
		c = secure.NetConn()
	}
	if limited, ok := c.(*share.Handshake); ok {
		c = limited.Conn
	}
	return c.(*conn)
}

// noteState records whether a connection is serving a request. It is an http.Server's ConnState.
func noteState(c net.Conn, state http.ConnState) {
	if state != http.StateNew {
		connOf(c).endHandshake()
	}
	switch state {
	case http.StateActive:
		connOf(c).place.Load().Busy()
	case http.StateIdle:
		connOf(c).place.Load().Idle()
	}
}

// endHandshake records that any TLS handshake has succeeded or failed, so that the connection needs no more turns.
func (c *conn) endHandshake() {
	if c.handshake != nil {
		c.handshake.Done()
	}
}

// evict makes the connection's reads and writes fail, so that its server closes it.
func (c *conn) evict() {
	if c.handshake != nil {
		c.handshake.Cancel()
	}
	_ = c.raw.Close()
}

// occupy takes a slot in the port's pool, in the name of the client at an address.
func (c *conn) occupy(ip netip.Addr) {
	l := c.port.limiter
	each := l.limits.ClientConnections
	if l.exempts(ip) || c.port.proxies.method(ip) != "" { // A proxy's connections carry the requests of many clients.
		each = Unlimited
	}
	place, exceeded := l.pool.Add(share.ClientAt(ip), each, c.evict)
	c.place.Store(place)
	switch {
	case errors.Is(exceeded, share.ErrShare):
		c.port.metrics.limited.WithLabelValues("client_connections").Inc()
	case exceeded != nil:
		c.port.metrics.limited.WithLabelValues("connections").Inc()
	}
}

// identify counts the connection against its client when it is first called. It waits for any PROXY header.
func (c *conn) identify() {
	c.identifying.Do(func() {
		ip := addressOf(c.RemoteAddr().String())
		if c.port.proxies.method(ip) != "" {
			return
		}
		if c.Conn != c.raw { // So far the connection has counted against the proxy.
			c.place.Load().Remove()
			c.occupy(ip)
		}
		c.client = c.port.limiter.attribute(ip, time.Now())
	})
}

func (c *conn) Read(b []byte) (int, error) {
	c.identify()
	n, err := c.Conn.Read(b)
	if n > 0 {
		c.port.limiter.awaitReadTurn(c.client)
	}
	return n, err
}

func (c *conn) Close() error {
	err := c.Conn.Close()
	c.closing.Do(func() {
		c.identifying.Do(func() {}) // waits for a call of identify in progress, and prevents a later one
		c.place.Load().Remove()
		c.port.limiter.disconnect(c.client)
		c.port.metrics.connections.Dec()
	})
	return err
}
