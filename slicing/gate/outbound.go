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

	"github.com/quorate-pki/quorate/internal/daemon"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/slicing"
)

// listenOutbound passes requests from the operator's own SEPP to the partner that 3gpp-Sbi-Target-apiRoot or the authority
// names. Whoever reaches this listener acts as the operator. With Config.Inside, clients therefore need a certificate
// from those CAs. Without it they speak HTTP/2 without TLS, and the listener must be on the loopback interface.
func (g *Gate) listenOutbound() (err error) {
	if g.cfg.Outbound == "" {
		return nil
	}
	l := daemon.Listener{Name: "outbound", Address: g.cfg.Outbound, Private: true, Limits: daemon.ForOneClient(), Tune: tune}
	if g.cfg.Inside != nil {
		l.TLS = &tls.Config{GetCertificate: g.serverCertificate, NextProtos: []string{"h2"},
			ClientAuth: tls.RequireAndVerifyClientCert, ClientCAs: g.cfg.Inside}
	}
	g.OutboundAddr, err = g.daemon.Listen(l, http.HandlerFunc(g.serveOutbound))
	if address, ok := g.OutboundAddr.(*net.TCPAddr); ok && l.TLS == nil && !address.IP.IsLoopback() {
		return errors.New("the outbound listener needs a loopback address, or the CAs that authenticate the SEPP")
	}
	return err
}

type requestKey struct{}

func (g *Gate) serveOutbound(w http.ResponseWriter, h *http.Request) {
	r := g.read(w, h, nil)
	if r == nil {
		return
	}
	r.Outbound = true
	// A SEPP that has the gate as its next hop may put the gate's own name into the authority.
	own := func(n slicing.Network) bool {
		return slices.ContainsFunc(g.cfg.Follower.View().Local, func(p slicing.PLMN) bool { return p.Network() == n })
	}
	if len(r.To.Networks) == 2 && own(r.To.Networks[0]) {
		r.To.Networks, h.Host = r.To.Networks[1:], ""
	}
	if len(r.To.Networks) == 0 || g.routes[r.To.Networks[0]] == nil {
		err := reason.New(reason.NoRouteToPLMN, "neither the authority nor 3gpp-Sbi-Target-apiRoot names a partner with a route")
		g.report("request", nil, err, true, "outbound", true, "to", r.To.Networks)
		writeProblem(w, err)
		return
	}
	g.routes[r.To.Networks[0]].proxy.ServeHTTP(w, h.WithContext(context.WithValue(h.Context(), requestKey{}, r)))
}

// A route keeps the connections to one partner. It does not use http.Transport's pool, because each decision needs the
// certificate of the connection that will carry the request.
type route struct {
	gate    *Gate
	plmn    slicing.PLMN
	address string
	proxy   http.Handler
	dialing chan struct{} // holds a token while a request dials

	mu   sync.Mutex
	open []*outbound
}

type outbound struct {
	connection
	*http.ClientConn
	closing bool // guarded by route.mu
}

func newRoute(g *Gate, plmn slicing.PLMN, address string) *route {
	r := &route{gate: g, plmn: plmn, address: address, dialing: make(chan struct{}, 1)}
	r.proxy = g.proxy(&url.URL{Scheme: "https", Host: address}, r)
	return r
}

func dialer() *net.Dialer { return &net.Dialer{Timeout: handshakeTimeout} }

// RoundTrip implements http.RoundTripper for requests from serveOutbound.
func (r *route) RoundTrip(h *http.Request) (*http.Response, error) {
	for attempt := 1; ; attempt++ {
		answer, err := r.send(h)
		if err == nil || attempt == 3 || !unprocessed(err) {
			return answer, err
		}
		if h = h.Clone(h.Context()); h.Body != nil {
			h.Body, _ = h.GetBody() // it is in memory
		}
	}
}

// unprocessed reports whether the peer has certainly not acted on a request, which can therefore be sent again
// (RFC 9113 section 8.7). http.Transport retries the same errors, but net/http does not export them.
func unprocessed(err error) bool {
	return slices.ContainsFunc([]string{"graceful shutdown GOAWAY", "client conn not usable", "REFUSED_STREAM"},
		func(text string) bool { return strings.Contains(err.Error(), text) })
}

func (r *route) send(h *http.Request) (*http.Response, error) {
	c, err := r.reserve(h.Context())
	if err != nil {
		return nil, err
	}
	if _, err := r.gate.decide(&c.connection, h.Context().Value(requestKey{}).(*slicing.Request)); err != nil {
		c.Release()
		return nil, err
	}
	return c.RoundTrip(h)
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
	r.gate.track(&c.connection)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.open = append(r.open, c)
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
	transport := &http.Transport{Protocols: new(http.Protocols), HTTP2: pings(), DisableCompression: true, DialContext: dialer().DialContext,
		TLSHandshakeTimeout: handshakeTimeout, ResponseHeaderTimeout: answerTimeout, MaxResponseHeaderBytes: maxHeader,
		TLSClientConfig: &tls.Config{
			GetClientCertificate: r.gate.clientCertificate,
			InsecureSkipVerify:   true, // VerifyConnection checks the certificate against the partner's anchors instead
			VerifyConnection: func(s tls.ConnectionState) error {
				if s.NegotiatedProtocol != "h2" {
					return errors.New("the peer does not speak HTTP/2")
				}
				return r.gate.admit(&c.connection, s.PeerCertificates, x509.ExtKeyUsageServerAuth, r.plmn.Network())
			},
		}}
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

func (r *route) close() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, c := range r.open {
		c.Close()
	}
}
