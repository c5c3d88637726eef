package peer

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/quorate-pki/quorate/internal/share"
)

// Port is a TCP port that several Networks in one process share, one per channel. ALPN selects the Network, and only
// that Network's member set authenticates the peer. Membership in one channel gives no access to another. A Port is
// safe for concurrent use.
type Port struct {
	now              func() time.Time
	log              *slog.Logger
	handshakeTimeout time.Duration
	handshakes       *share.Connections // the connections that are not authenticated yet

	ctx  context.Context // ends with Close
	stop context.CancelFunc

	added chan struct{} // closed when the first network is added

	mu       sync.Mutex
	open     map[io.Closer]bool // listeners, and connections that are still in their handshake
	networks []*Network
	minute   int64           // Unix minute of the last rejection
	logged   map[string]bool // clients and reasons logged in that minute
	unlogged int
}

// NewPort returns a Port that is not yet listening. Both arguments are required.
func NewPort(now func() time.Time, log *slog.Logger) *Port {
	p := &Port{now: now, log: log, handshakeTimeout: handshakeTimeout, handshakes: share.NewConnections(allHandshakes),
		added: make(chan struct{}), open: map[io.Closer]bool{}}
	p.ctx, p.stop = context.WithCancel(context.Background())
	return p
}

// Add makes the port accept connections for n until n is closed. It fails if the port already serves the same channel.
func (p *Port) Add(n *Network) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.networks = slices.DeleteFunc(p.networks, func(o *Network) bool { return o.ctx.Err() != nil })
	if slices.ContainsFunc(p.networks, func(o *Network) bool { return o.suffix == n.suffix }) {
		return errors.New("peer: the port serves this channel already")
	}
	p.networks = append(p.networks, n)
	select {
	case <-p.added:
	default:
		close(p.added)
	}
	return nil
}

// network returns the Network that supports one of the offered protocols. If none does, it returns the first Network,
// which rejects the connection.
func (p *Port) network(offered []string) (*Network, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	var first *Network
	for _, n := range p.networks {
		if n.ctx.Err() != nil {
			continue
		}
		if slices.ContainsFunc(n.protocols(), func(s string) bool { return slices.Contains(offered, s) }) {
			return n, nil
		}
		if first == nil {
			first = n
		}
	}
	if first == nil {
		return nil, errors.New("the port no longer serves any channel")
	}
	return first, nil
}

// Serve accepts connections on l, starting with the first Add. It returns nil after Close. It takes ownership of l.
func (p *Port) Serve(l net.Listener) error {
	var wg sync.WaitGroup
	if !p.track(l) {
		_ = l.Close()
		return nil
	}
	select {
	case <-p.added: // until then, early clients wait instead of being rejected
	case <-p.ctx.Done():
	}
	for {
		raw, err := l.Accept()
		switch t := interface{ Temporary() bool }(nil); {
		case p.ctx.Err() != nil:
			if err == nil {
				_ = raw.Close()
			}
			wg.Wait()
			return nil
		case err == nil:
		case errors.As(err, &t) && t.Temporary(): // for example, no file descriptors are left
			p.log.Warn("accepting a peer", "err", err)
			select {
			case <-time.After(time.Second):
			case <-p.ctx.Done():
			}
			continue
		default:
			p.forget(l)
			_ = l.Close()
			return fmt.Errorf("accepting peers: %w", err)
		}
		evict := func() { _ = raw.Close() } // Its handshake fails.
		place, exceeded := p.handshakes.Add(share.Client(raw.RemoteAddr().String()), maxHandshakes, evict)
		if exceeded != nil {
			p.refused(raw, errors.New("too many handshakes at once; closing the oldest of the client that has most"))
		}
		wg.Go(func() { p.receive(raw, place.Remove) })
	}
}

// receive performs the handshake and passes the connection to its protocol's listener. It calls leave after the
// handshake, so that a member's authenticated connection is never evicted.
func (p *Port) receive(raw net.Conn, leave func()) {
	c, s, err := p.handshake(raw)
	leave()
	if err != nil {
		if !errors.Is(err, net.ErrClosed) { // An eviction has been logged.
			p.refused(raw, err)
		}
		_ = raw.Close()
		return
	}
	t := time.NewTimer(p.handshakeTimeout)
	defer t.Stop()
	select {
	case s.in <- c:
		return
	case <-t.C:
		c.n.log.Warn("closing a peer's connection that was not accepted in time", "peer", c.peer, "protocol", c.protocol)
	case <-s.quit:
	case <-p.ctx.Done():
	case <-c.n.ctx.Done():
	}
	_ = c.Close()
}

// handshake authenticates the peer of an incoming connection.
func (p *Port) handshake(raw net.Conn) (*Conn, *streams, error) {
	if !p.track(raw) {
		return nil, nil, net.ErrClosed
	}
	defer p.forget(raw)
	ctx, cancel := context.WithTimeout(p.ctx, p.handshakeTimeout)
	defer cancel()
	var n *Network
	tc := tls.Server(raw, &tls.Config{MinVersion: tls.VersionTLS13, GetConfigForClient: func(hello *tls.ClientHelloInfo) (cfg *tls.Config, err error) {
		if n, err = p.network(hello.SupportedProtos); err != nil {
			return nil, err
		}
		return n.serverTLS(), nil
	}})
	if err := tc.HandshakeContext(ctx); err != nil {
		return nil, nil, fmt.Errorf("handshake: %w", err)
	}
	return n.accepted(raw, tc)
}

// Close closes the listeners and all connections that are still in their handshake. Established connections belong to
// their Network.
func (p *Port) Close() error {
	p.stop()
	p.mu.Lock()
	open := p.open
	p.open = nil
	p.mu.Unlock()
	var errs []error
	for c := range open { // close below TLS, so that a peer that does not read cannot delay it
		if err := c.Close(); !errors.Is(err, net.ErrClosed) {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// track registers c to be closed by Close. It returns false after Close.
func (p *Port) track(c io.Closer) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.ctx.Err() != nil {
		return false
	}
	p.open[c] = true
	return true
}

func (p *Port) forget(c io.Closer) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.open, c)
}

// refused logs a rejected connection, at most once a minute per client and reason, and at most maxRefusals times a
// minute. A future member may retry for days, and strangers must not fill the disk.
func (p *Port) refused(raw net.Conn, err error) {
	if p.ctx.Err() != nil {
		return
	}
	remote := raw.RemoteAddr().String()
	what := share.Client(remote) + " " + err.Error()
	p.mu.Lock()
	if now := p.now().Unix() / 60; now != p.minute || p.logged == nil {
		p.minute, p.logged = now, map[string]bool{}
	}
	allowed, unlogged := !p.logged[what] && len(p.logged) < maxRefusals, p.unlogged
	if p.unlogged++; allowed {
		p.logged[what], p.unlogged = true, 0
	}
	p.mu.Unlock()
	if allowed {
		p.log.Warn("refused a connection", "remote", remote, "err", err, "unlogged", unlogged)
	}
}
