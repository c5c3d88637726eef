package gate

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"net"
	"net/http"
	"time"

	"github.com/quorate-pki/quorate/internal/daemon"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/slicing"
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
		return &tls.Config{GetCertificate: g.serverCertificate, NextProtos: []string{"h2"}, ClientAuth: tls.RequireAnyClientCert,
			VerifyConnection: func(s tls.ConnectionState) error {
				return g.admit(c, s.PeerCertificates, x509.ExtKeyUsageClientAuth, "")
			}}, nil
	}}
	next := g.proxy(g.cfg.Upstream, g.upstream)
	l := daemon.Listener{Name: "listen", Address: g.cfg.Listen, Tune: tune, Limits: daemon.Limits{ClientConnections: 256, ClientRate: partnerRate},
		Refuse: func(w http.ResponseWriter, _ *http.Request, refusal *reason.Error) { writeProblem(w, refusal) }}
	g.InboundAddr, err = g.daemon.Accept(l, func(port *daemon.Port, conn net.Conn) {
		g.serveConnection(g.daemon.Stopping(), port, tls.Server(conn, config), next)
	})
	return err
}

type connectionKey struct{}

// serveConnection gives a connection an http.Server of its own, because net/http sends GOAWAY only for a whole server.
func (g *Gate) serveConnection(ctx context.Context, port *daemon.Port, conn *tls.Conn, next http.Handler) {
	defer conn.Close()
	c := &connection{address: conn.RemoteAddr().String(), own: g.cfg.Certificate()}
	handshake, cancel := context.WithTimeout(context.WithValue(ctx, connectionKey{}, c), handshakeTimeout)
	defer cancel()
	if conn.HandshakeContext(handshake) != nil || conn.ConnectionState().NegotiatedProtocol != "h2" {
		return
	}
	server := port.NewServer(http.HandlerFunc(func(w http.ResponseWriter, h *http.Request) {
		r := g.read(w, h, c)
		if r == nil {
			return
		}
		partner, err := g.decide(c, r)
		if err != nil {
			writeProblem(w, err)
			return
		}
		// The SEPP no longer sees the peer's certificate.
		if partner != "" && h.Header[slicing.HeaderOrigin] == nil {
			h.Header[slicing.HeaderOrigin] = []string{string(partner)}
		}
		next.ServeHTTP(w, h)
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
	_ = server.Serve(&oneConnection{conn: conn, address: conn.LocalAddr()}) // it returns once the connection is being served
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

func (l *oneConnection) Accept() (conn net.Conn, err error) {
	if conn, l.conn = l.conn, nil; conn == nil {
		return nil, net.ErrClosed
	}
	return conn, nil
}

func (l *oneConnection) Close() error   { return nil }
func (l *oneConnection) Addr() net.Addr { return l.address }
