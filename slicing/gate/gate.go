// Package gate is an HTTP/2 proxy that enforces slice links in front of an operator's SEPP, for N32 in TLS mode.
//
// The gate ends the TLS connections with other operators in both directions. It asks [slicing.Decide] at each
// handshake, for each request, and for each open connection whenever the view changes. It never calls a node to decide.
// It records the sessions and subscriptions that pass, and removes slices without a link from answers and callbacks.
package gate

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/slicing"
)

const (
	handshakeTimeout = 10 * time.Second
	readTimeout      = 30 * time.Second // for a request's body
	answerTimeout    = time.Minute      // for the next SEPP's whole answer
	idleTimeout      = time.Hour
	grace            = time.Second     // between GOAWAY and closing the connection
	stopGrace        = 5 * time.Second // the same, when the gate stops
	maxHeader        = 64 << 10
	maxStreams       = 128 // on one connection; each may hold a body of slicing.MaxBody
	maxSenders       = 8   // names of one partner's SEPPs
)

// Config configures a Gate.
type Config struct {
	// Follower supplies the views. The gate runs it, and the caller closes it after the daemon has stopped.
	Follower *slicing.Follower
	// Listen is the address for other operators' SEPPs, and Outbound is the one for the operator's own. Either may be
	// "".
	Listen, Outbound string
	// Certificate returns the operator's SEPP certificate, which the gate shows in both directions. It returns
	// the same pointer until the certificate is renewed.
	Certificate func() *tls.Certificate
	// Upstream is the operator's own SEPP. The scheme http means HTTP/2 without TLS. Only Listen needs it.
	Upstream *url.URL
	// UpstreamN32F, if not nil, gets all requests except those of N32-c.
	UpstreamN32F *url.URL
	// NRF, if not nil, is the operator's own NRF. The gate asks it whether a session's SMF is still running.
	NRF *url.URL
	// Inside, if not nil, holds the CAs that verify the NRF and the operator's own SEPP, which is also the client of
	// Outbound.
	Inside *x509.CertPool
	// Partners are the first settings for each partner. [Gate.SetPartners] replaces them.
	Partners map[slicing.PLMN]Partner
	// Records is the directory in which the gate records sessions and subscriptions. Only one gate can use it.
	Records string
}

// A Gate is safe for concurrent use.
type Gate struct {
	// InboundAddr and OutboundAddr are the addresses of the listeners, or nil.
	InboundAddr, OutboundAddr net.Addr

	daemon    *daemon.Daemon
	cfg       Config
	upstream  *http.Transport
	partners  atomic.Pointer[map[slicing.Network]partner]
	records   *records
	decisions *prometheus.CounterVec

	mu          sync.Mutex
	connections map[*connection]struct{}
	senders     map[slicing.Network][]string // the names that each partner has given its SEPPs in N32-c
	// slicing.Network to the []slicing.Network in the certificate of its last N32-c handshake
	n32c   sync.Map
	memory sync.Map // slicing.Network to the *atomic.Int64 with the bytes that it uses
}

// A connection is a TLS connection with another operator, in either direction.
type connection struct {
	peer    *slicing.Peer
	address string
	chain   []*x509.Certificate
	usage   x509.ExtKeyUsage
	legacy  atomic.Pointer[map[slicing.Network]partner] // the settings whose CAs have authenticated the peer
	own     *tls.Certificate                            // the certificate that the gate presented

	// GoAway refuses new requests, and closes the connection when the open ones end or the grace period does. It may
	// block.
	goAway func(grace time.Duration)
	abort  func()
	// These say that goAway was called because the last link has ended, or because own was renewed. Gate.mu guards
	// them.
	leaving, retired bool
}

// New adds a gate's listeners, checks and background work to a daemon. The caller starts and stops the daemon.
func New(d *daemon.Daemon, cfg Config) (*Gate, error) {
	records, err := openRecords(cfg.Records, d.Log)
	if err != nil {
		return nil, fmt.Errorf("opening the records of sessions: %w", err)
	}
	g := &Gate{
		daemon:      d,
		cfg:         cfg,
		records:     records,
		connections: map[*connection]struct{}{},
		senders:     map[slicing.Network][]string{},
	}
	g.upstream = &http.Transport{Protocols: http2Only(), DisableCompression: true,
		TLSHandshakeTimeout: handshakeTimeout, DialContext: dialer().DialContext, HTTP2: pings(),
		TLSClientConfig: &tls.Config{RootCAs: cfg.Inside, GetClientCertificate: g.clientCertificate}}
	g.partners.Store(new(map[slicing.Network]partner))
	g.SetPartners(cfg.Partners)
	g.decisions = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "quorate_slice_decisions_total",
		Help: "Requests and refused connections, by reason. Most refusals of an observed partner are not enforced.",
	}, []string{"subject", "reason"})
	d.Metrics.MustRegister(g.decisions)
	cfg.Follower.Monitor(d)
	d.Go(func(ctx context.Context) { cfg.Follower.Run(ctx, g.Enforce) })
	d.OnClose(func() error {
		g.upstream.CloseIdleConnections()
		g.mu.Lock()
		defer g.mu.Unlock()
		for c := range g.connections {
			c.abort()
		}
		return records.db.Close()
	})
	d.Quotas(g.quotas)
	d.Expires(g.expiries)
	d.Go(func(ctx context.Context) {
		daemon.Every(ctx, d.Log, "remove idle records", sweepPeriod, func(ctx context.Context) error {
			return records.sweep(ctx, d.Now())
		})
	})
	if err := g.listenInbound(); err != nil {
		return nil, err
	}
	if err := g.listenOutbound(); err != nil {
		return nil, err
	}
	return g, nil
}

func http2Only() *http.Protocols {
	p := new(http.Protocols)
	p.SetHTTP2(true)
	p.SetUnencryptedHTTP2(true)
	return p
}

// pings returns settings that detect a dead connection.
func pings() *http.HTTP2Config {
	return &http.HTTP2Config{
		SendPingTimeout:      30 * time.Second,
		WriteByteTimeout:     readTimeout,
		MaxConcurrentStreams: maxStreams,
	}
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
	c.chain = chain
	c.usage = usage
	d := slicing.Decide(g.cfg.Follower.View(), c.peer, nil, g.daemon.Now())
	if dialled != "" && !slices.Contains(c.peer.Networks, dialled) {
		d = slicing.Decision{
			Verdict: slicing.Abort,
			Code:    reason.WrongPLMN,
			Detail:  "the peer's certificate has no name in " + dialled.Domain(),
		}
	}
	if d.Verdict == slicing.Allow {
		return nil
	}
	tolerated := g.tolerates(c, d)
	g.report("handshake", c, d.Err(), !tolerated)
	if tolerated {
		return nil
	}
	return d.Err()
}

// matchesN32c remembers the PLMNs in the certificate of an N32-c handshake. For any other request, it reports whether
// the certificate names no more than those (3GPP TS 33.501 clause 13.1.2).
func (g *Gate) matchesN32c(peer *slicing.Peer, r *slicing.Request) bool {
	for _, n := range peer.Networks {
		if r.Kind.N32c() {
			g.n32c.Store(n, peer.Networks)
			continue
		}
		if named, ok := g.n32c.Load(n); ok {
			if slices.ContainsFunc(peer.Networks, func(n slicing.Network) bool {
				return !slices.Contains(named.([]slicing.Network), n)
			}) {
				return false
			}
		}
	}
	return true
}

// admitsSender reports whether a partner may use a name for its SEPP. The operator's SEPP keeps a context for each
// name, and Open5GS aborts when it has 64.
func (g *Gate) admitsSender(name string) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	n := slicing.NetworkOf(name)
	if len(g.senders[n]) < maxSenders && !slices.Contains(g.senders[n], name) {
		g.senders[n] = append(g.senders[n], name)
	}
	return slices.Contains(g.senders[n], name)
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
	case reason.ResourceUnknown:
		p.Status = http.StatusNotFound // the sender then drops its own context
	case reason.AnswerWithheld:
		p.Status = http.StatusBadGateway
	case reason.Internal:
		p.Status = http.StatusInternalServerError
	case reason.RateLimited, reason.TooManyResources:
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
	s.Protocols = http2Only()
	s.HTTP2 = pings()
	s.MaxHeaderBytes = maxHeader
	s.ReadTimeout = readTimeout
	s.WriteTimeout = 0
	s.IdleTimeout = idleTimeout
}

// shutDown sends GOAWAY, and closes the connections that are still open after the grace period.
func shutDown(s *http.Server, grace time.Duration) {
	ctx, cancel := context.WithTimeout(context.Background(), grace)
	defer cancel()
	_ = s.Shutdown(ctx) // it fails if the grace period ends
	_ = s.Close()
}
