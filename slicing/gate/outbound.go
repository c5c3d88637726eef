package gate

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/slicing"
)

// listenOutbound passes requests from the operator's own SEPP to the partner that 3gpp-Sbi-Target-apiRoot or the
// authority names. Any client that reaches this listener acts as the operator. With Config.Inside, clients therefore
// need a certificate from those CAs. Without it they speak HTTP/2 without TLS, and the listener must be on the loopback
// interface.
func (g *Gate) listenOutbound() (err error) {
	if g.cfg.Outbound == "" {
		return nil
	}
	l := daemon.Listener{
		Name:    "outbound",
		Address: g.cfg.Outbound,
		Private: true,
		Limits:  daemon.ForOneClient(),
		Tune:    tune,
	}
	if g.cfg.Inside != nil {
		l.TLS = &tls.Config{GetCertificate: g.serverCertificate, NextProtos: []string{"h2"},
			ClientAuth: tls.RequireAndVerifyClientCert, ClientCAs: g.cfg.Inside}
	}
	g.OutboundAddr, err = g.daemon.Listen(l, http.HandlerFunc(g.serveOutbound))
	if err != nil {
		return err
	}
	if address, ok := g.OutboundAddr.(*net.TCPAddr); ok && l.TLS == nil && !address.IP.IsLoopback() {
		return errors.New("the outbound listener needs a loopback address, or the CAs that authenticate the SEPP")
	}
	return nil
}

func (g *Gate) serveOutbound(w http.ResponseWriter, h *http.Request) {
	x := g.read(w, h, nil, nil)
	if x == nil {
		return
	}
	r := x.request
	r.Outbound = true
	// A SEPP that has the gate as its next hop may put the gate's own name into the authority.
	own := func(n slicing.Network) bool {
		return slices.ContainsFunc(g.cfg.Follower.View().Local, func(p slicing.PLMN) bool { return p.Network() == n })
	}
	if len(r.To.Networks) == 2 && own(r.To.Networks[0]) {
		r.To.Networks = r.To.Networks[1:]
		h.Host = ""
	}
	var to *route
	if len(r.To.Networks) > 0 {
		to = g.partner(r.To.Networks[0]).route(r.Kind)
	}
	var err error
	if to == nil {
		err = reason.New(reason.NoRouteToPLMN,
			"neither the authority nor 3gpp-Sbi-Target-apiRoot names a partner with an address")
		g.report("request", nil, err, true, "outbound", true, "to", r.To.Networks)
	} else {
		x.answerMemory = g.memoryOf(to.plmn.Network())
		defer x.answerMemory.release()
		err = to.send(x)
	}
	for attempt := 1; attempt < 3 && err != nil && unprocessed(err); attempt++ {
		err = to.send(x)
	}
	if err != nil { // a partner must not keep a session's record by being unreachable
		err = errors.Join(err, x.forgetReleased())
	}
	x.finish(w, err)
}

// A route keeps the connections to one partner. It does not use http.Transport's pool, because each decision needs the
// certificate of the connection that will carry the request.
type route struct {
	gate    *Gate
	plmn    slicing.PLMN
	address string
	dialing chan struct{} // holds a token while a request dials

	mu      sync.Mutex
	open    []*outbound
	retired bool // the partner has another address now
}

type outbound struct {
	connection
	*http.ClientConn
	closing bool // guarded by route.mu
}

func dialer() *net.Dialer { return &net.Dialer{Timeout: handshakeTimeout} }

// unprocessed reports whether the peer has certainly not acted on a request, which can therefore be sent again
// (RFC 9113 section 8.7). http.Transport retries the same errors, but net/http does not export them.
func unprocessed(err error) bool {
	return slices.ContainsFunc([]string{"graceful shutdown GOAWAY", "client conn not usable", "REFUSED_STREAM"},
		func(text string) bool { return strings.Contains(err.Error(), text) })
}

func (r *route) send(x *exchange) error {
	c, err := r.reserve(x.incoming.Context())
	if err != nil {
		return err
	}
	before := x.sent
	err = x.pass(&c.connection, c, &url.URL{Scheme: "https", Host: r.address})
	if x.sent == before {
		c.Release()
	}
	return err
}

// reserve returns a connection on which a stream is reserved. It opens one if all are busy.
func (r *route) reserve(ctx context.Context) (*outbound, error) {
	if c := r.reserveOpen(); c != nil {
		return c, nil
	}
	select {
	case r.dialing <- struct{}{}:
		defer func() { <-r.dialing }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if c := r.reserveOpen(); c != nil {
		return c, nil
	}
	c, err := r.dial(ctx)
	if err != nil {
		return nil, err
	}
	err = c.Reserve()
	// The connection is open even if Reserve has failed, so the gate must track it in order to close it.
	r.gate.track(&c.connection)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.open = append(r.open, c)
	if r.retired {
		go c.retire(r.gate)
	}
	return c, err
}

func (r *route) reserveOpen() *outbound {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.open = slices.DeleteFunc(r.open, func(c *outbound) bool {
		if c.Err() == nil {
			return false
		}
		r.gate.forget(&c.connection)
		return true
	})
	for _, c := range r.open {
		if !c.closing && c.Reserve() == nil {
			return c
		}
	}
	return nil
}

func (r *route) dial(ctx context.Context) (c *outbound, err error) {
	c = &outbound{connection: connection{address: r.address, own: r.gate.cfg.Certificate()}}
	transport := &http.Transport{
		Protocols:              new(http.Protocols),
		HTTP2:                  pings(),
		DisableCompression:     true,
		DialContext:            dialer().DialContext,
		TLSHandshakeTimeout:    handshakeTimeout,
		MaxResponseHeaderBytes: maxHeader,
		TLSClientConfig: &tls.Config{
			GetClientCertificate: r.gate.clientCertificate,
			InsecureSkipVerify:   true, // VerifyConnection checks the certificate against the partner's anchors instead
			VerifyConnection: func(s tls.ConnectionState) error {
				if s.NegotiatedProtocol != "h2" {
					return errors.New("the peer does not speak HTTP/2")
				}
				return r.gate.admit(&c.connection, s.PeerCertificates, x509.ExtKeyUsageServerAuth, r.plmn.Network())
			},
		},
	}
	transport.Protocols.SetHTTP2(true)
	if c.ClientConn, err = transport.NewClientConn(ctx, "https", r.address); err != nil {
		return nil, err
	}
	c.abort = func() { c.Close() }
	c.goAway = func(grace time.Duration) {
		r.mu.Lock()
		c.closing = true
		r.mu.Unlock()
		for end := time.Now().Add(grace); c.InFlight() > 0 && time.Now().Before(end); {
			time.Sleep(20 * time.Millisecond)
		}
		c.abort()
	}
	return c, nil
}

// retire closes the route's connections once their requests have ended. The route may be nil.
func (r *route) retire() {
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.retired = true
	for _, c := range r.open {
		go c.retire(r.gate)
	}
}

func (c *outbound) retire(g *Gate) {
	c.goAway(answerTimeout)
	g.forget(&c.connection)
}
