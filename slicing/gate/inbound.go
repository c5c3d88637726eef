package gate

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"net"
	"net/http"
	"time"

	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/reason"
)

// partnerRate is the default for one address's requests per second. One SEPP carries all of a partner's roaming.
const partnerRate = 20000

// listenInbound passes requests from other operators' SEPPs to Config.Upstream.
func (g *Gate) listenInbound() (err error) {
	if g.cfg.Listen == "" {
		return nil
	}
	// Each connection has a configuration of its own, and all of them use the session ticket keys of this one.
	config := &tls.Config{GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		c := hello.Context().Value(connectionKey{}).(*connection)
		return &tls.Config{
			GetCertificate: g.serverCertificate,
			NextProtos:     []string{"h2"},
			ClientAuth:     tls.RequireAnyClientCert,
			VerifyConnection: func(s tls.ConnectionState) error {
				return g.admit(c, s.PeerCertificates, x509.ExtKeyUsageClientAuth, "")
			},
		}, nil
	}}
	l := daemon.Listener{
		Name:    "listen",
		Address: g.cfg.Listen,
		Tune:    tune,
		Limits:  daemon.Limits{ClientConnections: 256, ClientRate: partnerRate},
		Refuse:  func(w http.ResponseWriter, _ *http.Request, refusal *reason.Error) { writeProblem(w, refusal) },
	}
	g.InboundAddr, err = g.daemon.Accept(l, func(port *daemon.Port, conn net.Conn) {
		g.serveConnection(g.daemon.Stopping(), port, tls.Server(conn, config))
	})
	return err
}

type connectionKey struct{}

// serveConnection gives a connection an http.Server of its own, because net/http sends GOAWAY only for a whole server.
func (g *Gate) serveConnection(ctx context.Context, port *daemon.Port, conn *tls.Conn) {
	defer conn.Close()
	c := &connection{address: conn.RemoteAddr().String(), own: g.cfg.Certificate()}
	handshake, cancel := context.WithTimeout(context.WithValue(ctx, connectionKey{}, c), handshakeTimeout)
	defer cancel()
	if conn.HandshakeContext(handshake) != nil || conn.ConnectionState().NegotiatedProtocol != "h2" {
		return
	}
	own := g.memoryOf(c.peer.Networks[0])
	defer own.release()
	if err := own.hold(connectionMemory); err != nil {
		g.report("connection", c, err, true)
		return
	}
	port.Protect(conn)
	server := port.NewServer(http.HandlerFunc(func(w http.ResponseWriter, h *http.Request) {
		m := &memory{partner: own.partner}
		defer m.release()
		x := g.read(w, h, c, m)
		if x == nil {
			return
		}
		to := g.cfg.Upstream
		if g.cfg.UpstreamN32F != nil && !x.request.Kind.N32c() {
			to = g.cfg.UpstreamN32F
		}
		x.finish(w, x.pass(c, g.upstream, to))
	}))
	closed := make(chan struct{})
	server.ConnState = func(_ net.Conn, state http.ConnState) {
		if state == http.StateClosed {
			close(closed)
		}
	}
	c.abort = func() { conn.NetConn().Close() }
	c.goAway = func(grace time.Duration) {
		shutDown(server, grace)
		c.abort()
	}
	// it returns once the connection is being served
	_ = server.Serve(&oneConnection{conn: conn, address: conn.LocalAddr()})
	g.track(c)
	defer g.forget(c)
	defer context.AfterFunc(ctx, func() { c.goAway(stopGrace) })()
	<-closed
}

// oneConnection is a listener that yields one connection and then fails.
type oneConnection struct {
	conn    net.Conn
	address net.Addr
}

func (l *oneConnection) Accept() (net.Conn, error) {
	if l.conn == nil {
		return nil, net.ErrClosed
	}
	conn := l.conn
	l.conn = nil
	return conn, nil
}

func (l *oneConnection) Close() error   { return nil }
func (l *oneConnection) Addr() net.Addr { return l.address }
