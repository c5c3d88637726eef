// Package gate is an HTTP/2 proxy that enforces slice links in front of an operator's SEPP, for N32 in TLS mode.
//
// The gate ends the TLS connections with other operators in both directions. It asks [slicing.Decide] at each handshake,
// for each request, and for each open connection whenever the view changes. It never calls a node to decide.
package gate

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorate-pki/quorate/internal/daemon"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/slicing"
)

const (
	handshakeTimeout = 10 * time.Second
	readTimeout      = 30 * time.Second // for a request's body
	answerTimeout    = time.Minute      // for the next SEPP's response header
	idleTimeout      = time.Hour
	grace            = time.Second     // between GOAWAY and closing the connection
	stopGrace        = 5 * time.Second // the same, when the gate stops
	maxHeader        = 64 << 10
	maxStreams       = 128 // on one connection; each may hold a body of slicing.MaxBody
)

// Config configures a Gate.
type Config struct {
	// Follower supplies the views. The gate runs it, and the caller closes it after the daemon has stopped.
	Follower *slicing.Follower
	// Listen is the address for other operators' SEPPs, and Outbound is the one for the operator's own. Either may be "".
	Listen, Outbound string
	// Certificate returns the operator's SEPP certificate, which the gate shows in both directions. It returns
	// the same pointer until the certificate is renewed.
	Certificate func() *tls.Certificate
	// Upstream is the operator's own SEPP. The scheme http means HTTP/2 without TLS. Only Listen needs it.
	Upstream *url.URL
	// Inside, if not nil, holds the CAs that verify the operator's own SEPP, as the upstream and as a client of Outbound.
	Inside *x509.CertPool
	// Routes maps each partner to the host and port of its SEPP. Only Outbound needs them.
	Routes map[slicing.PLMN]string
	// Observe, if not nil, makes the gate log and pass what it would refuse. The pool holds the CAs that the SEPP has
	// trusted so far. A peer that neither they nor the ledger authenticate is still refused, and so is a malformed request.
	Observe *x509.CertPool
}

// A Gate is safe for concurrent use.
type Gate struct {
	// InboundAddr and OutboundAddr are the addresses of the listeners, or nil.
	InboundAddr, OutboundAddr net.Addr

	daemon    *daemon.Daemon
	cfg       Config
	upstream  *http.Transport
	routes    map[slicing.Network]*route
	buffers   buffers
	decisions *prometheus.CounterVec

	mu          sync.Mutex
	connections map[*connection]struct{}
	n32c        sync.Map // slicing.Network to the []slicing.Network in the certificate of its last N32-c handshake
}

// A connection is a TLS connection with another operator, in either direction.
type connection struct {
	peer    *slicing.Peer
	address string
	legacy  bool             // the CAs of Config.Observe authenticate the peer
	own     *tls.Certificate // the certificate that the gate presented

	// GoAway refuses new requests, and closes the connection when the open ones end or the grace period does. It may
	// block.
	goAway func(grace time.Duration)
	abort  func()
	// These say that goAway was called because the last link has ended, or because own was renewed. Gate.mu guards them.
	leaving, retired bool
}

// New adds a gate's listeners, checks and background work to a daemon. The caller starts and stops the daemon.
func New(d *daemon.Daemon, cfg Config) (*Gate, error) {
	g := &Gate{daemon: d, cfg: cfg, routes: map[slicing.Network]*route{}, connections: map[*connection]struct{}{}}
	g.upstream = &http.Transport{Protocols: http2Only(), ResponseHeaderTimeout: answerTimeout, DisableCompression: true,
		TLSHandshakeTimeout: handshakeTimeout, DialContext: dialer().DialContext, HTTP2: pings(),
		TLSClientConfig: &tls.Config{RootCAs: cfg.Inside, GetClientCertificate: g.clientCertificate}}
	for plmn, address := range cfg.Routes {
		g.routes[plmn.Network()] = newRoute(g, plmn, address)
	}
	g.decisions = prometheus.NewCounterVec(prometheus.CounterOpts{Name: "quorate_slice_decisions_total",
		Help: "Requests and refused connections, by reason. In observe-only mode most refusals are not enforced."}, []string{"subject", "reason"})
	d.Metrics.MustRegister(g.decisions)
	cfg.Follower.Monitor(d)
	d.Go(func(ctx context.Context) { cfg.Follower.Run(ctx, g.Enforce) })
	d.OnClose(func() error {
		g.upstream.CloseIdleConnections()
		for _, r := range g.routes {
			r.close()
		}
		return nil
	})
	return g, errors.Join(g.listenInbound(), g.listenOutbound())
}

func http2Only() *http.Protocols {
	p := new(http.Protocols)
	p.SetHTTP2(true)
	p.SetUnencryptedHTTP2(true)
	return p
}

// pings returns settings that detect a dead connection.
func pings() *http.HTTP2Config {
	return &http.HTTP2Config{SendPingTimeout: 30 * time.Second, WriteByteTimeout: readTimeout, MaxConcurrentStreams: maxStreams}
}

func (g *Gate) clientCertificate(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
	return g.cfg.Certificate(), nil
}

func (g *Gate) serverCertificate(*tls.ClientHelloInfo) (*tls.Certificate, error) {
	return g.cfg.Certificate(), nil
}

// admit decides on a handshake, and fills in who the peer is. TLS calls it through VerifyConnection, because it skips
// VerifyPeerCertificate when it resumes a session.
func (g *Gate) admit(c *connection, chain []*x509.Certificate, usage x509.ExtKeyUsage, dialled slicing.Network) error {
	c.peer = slicing.NewPeer(chain)
	if g.cfg.Observe != nil && len(chain) > 0 {
		options := x509.VerifyOptions{Roots: g.cfg.Observe, Intermediates: x509.NewCertPool(), CurrentTime: g.daemon.Now(), KeyUsages: []x509.ExtKeyUsage{usage}}
		for _, issuer := range chain[1:] {
			options.Intermediates.AddCert(issuer)
		}
		_, err := chain[0].Verify(options)
		c.legacy = err == nil
	}
	d := slicing.Decide(g.cfg.Follower.View(), c.peer, nil, g.daemon.Now())
	if dialled != "" && !slices.Contains(c.peer.Networks, dialled) {
		d = slicing.Decision{Verdict: slicing.Abort, Code: reason.WrongPLMN, Detail: "the peer's certificate has no name in " + dialled.Domain()}
	}
	if d.Verdict == slicing.Allow {
		return nil
	}
	if g.report("handshake", c, d.Err(), !g.tolerates(c, d)); g.tolerates(c, d) {
		return nil
	}
	return d.Err()
}

// tolerates reports whether observe-only mode overrides a refusal.
func (g *Gate) tolerates(c *connection, d slicing.Decision) bool {
	return g.cfg.Observe != nil && (c.legacy || d.Verdict != slicing.Abort)
}

// decide decides on a request. It returns the partner's PLMN if a link allows the request.
func (g *Gate) decide(c *connection, r *slicing.Request) (slicing.PLMN, error) {
	d := slicing.Decide(g.cfg.Follower.View(), c.peer, r, g.daemon.Now())
	if d.Verdict == slicing.Allow && !g.matchesN32c(c.peer, r) {
		d = slicing.Decision{Verdict: slicing.Refuse, Code: reason.WrongPLMN, Detail: "the certificate names a PLMN that the one of N32-c did not"}
	}
	if d.Verdict == slicing.Allow {
		g.decisions.WithLabelValues("request", "accepted").Inc()
		return d.Partner, nil
	}
	// The rest of the path may name a subscriber.
	api, _, _ := strings.Cut(r.Path[1:], "/")
	if g.report("request", c, d.Err(), !g.tolerates(c, d), "api", api[:min(len(api), 32)], "outbound", r.Outbound); g.tolerates(c, d) {
		return "", nil
	}
	return "", d.Err()
}

// matchesN32c remembers the PLMNs in the certificate of an N32-c handshake. For any other request, it reports whether
// the certificate names no more than those (3GPP TS 33.501 clause 13.1.2).
func (g *Gate) matchesN32c(peer *slicing.Peer, r *slicing.Request) bool {
	for _, n := range peer.Networks {
		if r.Kind == slicing.Handshake || r.Kind == slicing.Teardown {
			g.n32c.Store(n, peer.Networks)
		} else if named, ok := g.n32c.Load(n); ok {
			if slices.ContainsFunc(peer.Networks, func(n slicing.Network) bool { return !slices.Contains(named.([]slicing.Network), n) }) {
				return false
			}
		}
	}
	return true
}

// report logs and counts a refusal. The connection may be nil.
func (g *Gate) report(subject string, c *connection, err error, enforced bool, attributes ...any) {
	code, _ := reason.CodeOf(err)
	g.decisions.WithLabelValues(subject, reason.Of(code).Slug).Inc()
	if c != nil {
		attributes = append(attributes, "peer", c.peer.Networks, "address", c.address)
	}
	verb := "refused a "
	if !enforced {
		verb = "would have refused a "
	}
	g.daemon.Log.Warn(verb+subject, append(attributes, "reason", err)...)
}

func (g *Gate) track(c *connection) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.connections[c] = struct{}{}
}

func (g *Gate) forget(c *connection) {
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.connections, c)
}

// Enforce closes the connections that a view no longer allows. It also retires those that show an earlier certificate
// of the gate, so that no request is lost when that certificate is revoked or its anchor is withdrawn.
func (g *Gate) Enforce(v *slicing.View) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for c := range g.connections {
		switch d := slicing.Decide(v, c.peer, nil, g.daemon.Now()); {
		case d.Verdict == slicing.Abort && !g.tolerates(c, d):
			g.report("connection", c, d.Err(), true)
			delete(g.connections, c)
			go c.abort()
		case d.Verdict == slicing.Disconnect && !g.tolerates(c, d) && !c.leaving:
			g.report("connection", c, d.Err(), true)
			c.leaving = true
			go c.goAway(grace)
		case c.own != g.cfg.Certificate() && !c.retired:
			c.retired = true
			go c.goAway(answerTimeout)
		}
	}
}

// read parses a request, and leaves its body in place to be passed on. If it returns nil, it has answered the request.
func (g *Gate) read(w http.ResponseWriter, h *http.Request, c *connection) *slicing.Request {
	var body bytes.Buffer
	var err error
	if h.ContentLength != 0 {
		body.Grow(int(min(max(h.ContentLength, 0), 16<<10)) + bytes.MinRead)
		_, err = body.ReadFrom(io.LimitReader(h.Body, slicing.MaxBody+1))
	}
	var r *slicing.Request
	if err != nil {
		err = reason.New(reason.SBIMalformed, "the body is incomplete")
	} else {
		r, err = slicing.ParseRequest(h, body.Bytes())
	}
	if err != nil {
		g.report("request", c, err, true)
		writeProblem(w, err)
		return nil
	}
	h.GetBody = func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(body.Bytes())), nil }
	h.Body, _ = h.GetBody()
	h.ContentLength, h.Trailer = int64(body.Len()), nil
	return r
}

// proxy returns a handler that passes requests on unchanged.
func (g *Gate) proxy(target *url.URL, transport http.RoundTripper) http.Handler {
	return &httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) {
			r.Out.URL.Scheme, r.Out.URL.Host = target.Scheme, target.Host
		},
		Transport:  transport,
		BufferPool: &g.buffers,
		ErrorLog:   slog.NewLogLogger(g.daemon.Log.Handler(), slog.LevelDebug),
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, err error) {
			if _, refused := reason.CodeOf(err); !refused {
				if !errors.Is(err, context.Canceled) {
					g.daemon.Log.Warn("cannot pass a request on", "to", target.Host, "error", err)
				}
				err = &reason.Error{Code: reason.SEPPNotReachable}
			}
			writeProblem(w, err)
		},
	}
}

// buffers implements httputil.BufferPool.
type buffers struct{ pool sync.Pool }

const bufferSize = 16 << 10

func (b *buffers) Put(buffer []byte) { b.pool.Put((*[bufferSize]byte)(buffer)) }

func (b *buffers) Get() []byte {
	if buffer, ok := b.pool.Get().(*[bufferSize]byte); ok {
		return buffer[:]
	}
	return make([]byte, bufferSize)
}

// A Problem is the body of a refusal: ProblemDetails of 3GPP TS 29.571 clause 5.2.4.1, with a reason code.
type Problem struct {
	Title  string      `json:"title"`
	Status int         `json:"status"`
	Detail string      `json:"detail,omitempty"`
	Cause  string      `json:"cause"` // the reason in capitals, such as SLICE_NOT_LINKED
	Code   reason.Code `json:"code"`
}

// writeProblem answers with an error that has a reason code.
func writeProblem(w http.ResponseWriter, err error) {
	refusal, _ := errors.AsType[*reason.Error](err)
	row := reason.Of(refusal.Code)
	p := Problem{Title: row.Sentence, Status: http.StatusForbidden, Detail: refusal.Detail, Code: refusal.Code,
		Cause: strings.ToUpper(strings.ReplaceAll(row.Slug, "-", "_"))}
	switch p.Code {
	case reason.SBIMalformed:
		p.Status = http.StatusBadRequest
	case reason.SBITooLarge:
		p.Status = http.StatusRequestEntityTooLarge
	case reason.RateLimited:
		p.Status = http.StatusTooManyRequests
	case reason.SEPPNotReachable:
		p.Status = http.StatusGatewayTimeout
	}
	w.Header().Set("Content-Type", "application/problem+json")
	w.WriteHeader(p.Status)
	_ = json.NewEncoder(w).Encode(p) // the client may have gone
}

// tune makes a server speak only HTTP/2, with timeouts that suit the long-lived connections of N32.
func tune(s *http.Server) {
	s.Protocols, s.HTTP2, s.MaxHeaderBytes = http2Only(), pings(), maxHeader
	s.ReadTimeout, s.WriteTimeout, s.IdleTimeout = readTimeout, 0, idleTimeout
}

// shutDown sends GOAWAY, and closes the connections that are still open after the grace period.
func shutDown(s *http.Server, grace time.Duration) {
	ctx, cancel := context.WithTimeout(context.Background(), grace)
	defer cancel()
	_ = s.Shutdown(ctx) // it fails if the grace period ends
	_ = s.Close()
}
