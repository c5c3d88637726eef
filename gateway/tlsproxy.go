package gateway

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"runtime/debug"
	"sync"
	"time"

	"github.com/quorate-pki/quorate/client/mirror"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/internal/share"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

const (
	handshakeTimeout  = 10 * time.Second       // with the peer, and again for connecting to the backend
	alertTime         = 500 * time.Millisecond // for a refused peer to read the TLS alert
	maxHandshakeBytes = 32 << 10               // that a peer may send before it is authenticated
	// maxHandshakes limits the handshakes in progress, which need more memory than open connections.
	maxHandshakes = 4096
	// recheckInterval is how soon open connections follow what no log entry names, such as expiry, new rules and a
	// stale view. A light gateway finds revocations in the same way, and then has confirmTime for a lookup.
	recheckInterval, confirmTime = 400 * time.Millisecond, 300 * time.Millisecond
)

// A tlsProxy terminates mutual TLS in front of one backend. It keeps a connection open only while the gateway admits
// its peer.
type tlsProxy struct {
	g          *Gateway
	cfg        TLSProxyConfig
	ca         *backendCA // nil unless cfg.BackendTLS is set
	handshakes *share.Connections
	open       connections // grouped by device
}

// TuneMemory makes the process collect garbage sooner if it has a TLS proxy, unless the environment sets GOGC. Most of
// its memory then belongs to idle connections, and Go's default would double that. Call it if the gateway has its own
// process.
func (c *Config) TuneMemory() {
	if len(c.TLSProxies) > 0 && os.Getenv("GOGC") == "" {
		debug.SetGCPercent(25)
	}
}

// listenTLSProxies opens the listeners of the TLS proxies.
func (g *Gateway) listenTLSProxies() (err error) {
	var ca *backendCA
	for i, cfg := range g.cfg.TLSProxies {
		p := &tlsProxy{g: g, cfg: cfg, handshakes: share.NewConnections(maxHandshakes)}
		if cfg.BackendTLS {
			if ca == nil {
				if ca, err = openBackendCA(g.cfg.Path(g.cfg.State)); err != nil {
					return fmt.Errorf("opening the CA for backend_tls: %w", err)
				}
			}
			p.ca = ca
		}
		address, err := g.Accept(daemon.Listener{Name: fmt.Sprint("tls_proxy_", i), Address: cfg.Listen}, p.serve)
		if err != nil {
			return err
		}
		g.TLSProxyAddrs = append(g.TLSProxyAddrs, address)
		g.Go(p.watch)
	}
	return nil
}

// serve handles a connection until it ends, and logs why if the gateway has ended it.
func (p *tlsProxy) serve(port *daemon.Port, raw net.Conn) {
	ctx, end := context.WithCancelCause(p.g.Stopping())
	// Closing the TLS connection instead would wait for a peer that does not read.
	context.AfterFunc(ctx, func() { _ = raw.Close() })
	c := &connection{end: end}
	peer, err := onOwnStack(func() (*tls.Conn, error) { return p.handshake(ctx, c, raw) })
	if err != nil {
		end(err) // An earlier cause stays, here and below.
		p.logEnd(ctx, "refused a connection", c, raw)
		return
	}
	port.Protect(raw)
	end(p.forward(ctx, c, peer))
	p.logEnd(ctx, "closed a connection", c, raw)
}

// logEnd logs why a connection's context has ended, unless one side has simply disconnected.
func (p *tlsProxy) logEnd(ctx context.Context, message string, c *connection, raw net.Conn) {
	cause := context.Cause(ctx)
	attrs := []any{"address", raw.RemoteAddr().String()}
	if c.peer.Hash != (ledger.Hash{}) {
		attrs = append(attrs, describe(c.peer.Hash, c.certificate)...)
	}
	if refusal, ok := errors.AsType[*reason.Error](cause); ok {
		p.g.logRefusal(message, "tls_proxy", refusal, attrs...)
	} else if !isDisconnection(cause) {
		p.g.Log.Info(message, append(attrs, "error", cause)...)
	}
}

// onOwnStack calls f in another goroutine. A TLS handshake needs a large stack, which an idle connection should not
// keep.
func onOwnStack[T any](f func() (T, error)) (v T, err error) {
	var done sync.WaitGroup
	done.Go(func() { v, err = f() })
	done.Wait()
	return v, err
}

// handshake authenticates the peer, and fills in the connection's certificate.
func (p *tlsProxy) handshake(ctx context.Context, c *connection, raw net.Conn) (*tls.Conn, error) {
	client := share.Client(raw.RemoteAddr().String())
	place, _ := p.handshakes.Add(client, daemon.Unlimited, func() {
		c.end(reason.New(reason.PeerHandshakeFailed,
			"its address has the most of %d handshakes in progress", maxHandshakes))
	})
	defer place.Remove()
	config := p.g.TLSConfig()
	// The ledger takes the place of a chain. Without resumption, each connection proves that the peer still has the
	// key.
	config.ClientAuth = tls.RequireAnyClientCert
	config.SessionTicketsDisabled = true
	config.NextProtos = p.cfg.ALPN
	// This check gives a refused peer a TLS alert. It runs before the peer has proved its key, so it must grant
	// nothing.
	config.VerifyConnection = func(state tls.ConnectionState) error {
		der := state.PeerCertificates[0].Raw
		c.peer.Hash = ledger.Sum(der)
		c.peer.DER = der
		c.peer.Client = client
		if p.g.cfg.Light { // Anybody can replay a certificate, and must not cause a lookup with it.
			return nil
		}
		return p.admit(ctx, c)
	}
	limited := &limitedConn{Conn: raw, left: maxHandshakeBytes}
	peer := tls.Server(limited, config)
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	err := peer.HandshakeContext(ctx)
	// A load balancer's health check closes the connection without sending anything.
	probe := limited.left == maxHandshakeBytes && isDisconnection(err)
	if _, refused := reason.CodeOf(err); refused {
		// Closing with unread data would reset the connection, and the peer might never see the alert.
		_ = raw.SetReadDeadline(time.Now().Add(alertTime))
		_, _ = io.Copy(io.Discard, limited)
		return nil, err
	}
	if err != nil && !probe {
		return nil, reason.New(reason.PeerHandshakeFailed, "%.200v", err)
	}
	if err != nil {
		return nil, err
	}

	limited.lifted = true
	if p.g.cfg.Light {
		if err := p.admit(ctx, c); err != nil {
			return nil, err
		}
	}
	return peer, nil
}

// admit fills in a connection's certificate, and returns why the gateway refuses it.
func (p *tlsProxy) admit(ctx context.Context, c *connection) error {
	var refusal *reason.Error
	c.certificate, refusal = p.g.decide(ctx, &c.peer)
	if refusal != nil {
		return refusal
	}
	return nil
}

// A limitedConn fails once it has read a number of bytes, unless the limit is lifted.
type limitedConn struct {
	net.Conn
	left   int
	lifted bool
}

func (c *limitedConn) Read(b []byte) (int, error) {
	if !c.lifted && c.left <= 0 {
		return 0, fmt.Errorf("the handshake has more than %d bytes", maxHandshakeBytes)
	}
	n, err := c.Conn.Read(b)
	c.left -= n
	return n, err
}

// forward registers an authenticated connection, and relays it to the backend.
func (p *tlsProxy) forward(ctx context.Context, c *connection, peer *tls.Conn) error {
	device := c.device()
	limit := p.cfg.deviceConnections()
	// The oldest connection gives way, because it may be one that the device has lost.
	if oldest := p.open.add(device, c, limit); oldest != nil {
		oldest.end(reason.New(reason.PeerConnectionLimit, "device_connections is %d", limit))
	}
	defer p.open.remove(device, c)
	// A change since the handshake's check is seen here, and any later one by watch.
	if _, refusal := p.g.decide(ctx, &c.peer); refusal != nil {
		return refusal
	}
	backend, err := onOwnStack(func() (duplex, error) { return p.dial(ctx, c.certificate, peer) })
	if err != nil {
		return reason.New(reason.BackendUnreachable, "%v", err)
	}
	p.g.metrics.admitted.Inc()
	relay(peer, backend, c.end)
	return io.EOF
}

// watch ends the open connections that the gateway no longer admits. After a log entry it checks only the devices that
// the entry names, so that the time does not grow with the lookups for all others.
func (p *tlsProxy) watch(ctx context.Context) {
	var sweeps sync.WaitGroup
	defer sweeps.Wait()
	sweeps.Go(func() {
		for ticks := time.Tick(recheckInterval); ; {
			select {
			case <-ctx.Done():
				return
			case <-ticks:
				p.recheck(nil)
			}
		}
	})
	for from := uint64(0); p.g.view != nil; {
		changed := p.g.view.Changed()
		_ = p.g.view.Read(func(s *mirror.State) error { // It fails only after Stop.
			if s.LastChange >= from {
				p.recheck(changedDIDs(s, from))
			}
			from = s.Size
			return nil
		})
		select {
		case <-ctx.Done():
			return
		case <-changed:
		}
	}
}

// recheck decides again on the open connections of the given DIDs, or on all if the map is nil.
func (p *tlsProxy) recheck(dids map[string]bool) {
	atOnce, cancel := context.WithCancel(context.Background())
	cancel() // One connection's lookup must not delay the others.
	for _, c := range p.open.all() {
		if dids == nil || dids[c.certificate.DID] {
			if _, refusal := p.g.decide(atOnce, &c.peer); refusal != nil {
				go p.confirm(c)
			}
		}
	}
}

// confirm ends a connection unless a light gateway quickly learns that the device has a new identity or activation.
func (p *tlsProxy) confirm(c *connection) {
	ctx, cancel := context.WithTimeout(context.Background(), confirmTime)
	defer cancel()
	if _, refusal := p.g.decide(ctx, &c.peer); refusal != nil {
		c.end(refusal)
	}
}

// changedDIDs returns the DIDs of the certificates that changed at or after a log index. It returns nil if there may be
// so many that checking every connection is cheaper.
func changedDIDs(s *mirror.State, from uint64) map[string]bool {
	if s.LastBulkRevocation() >= from {
		return nil
	}
	dids := map[string]bool{}
	count := 0
	for c, err := range s.Changes(from) {
		count++
		if err != nil || count > 1000 {
			return nil
		}
		dids[c.DID] = true
	}
	return dids
}
