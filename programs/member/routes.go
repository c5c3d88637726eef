package member

import (
	"errors"
	"net/http"
	"net/netip"
	"net/url"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/console"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/identity/did"
	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/internal/share"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/api"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
	"github.com/quorate-pki/quorate/reason"
)

// clientRate is the default for one client's requests per second. One client may be an operator's service, which
// relays the OCSP requests of all its devices.
const clientRate = 5000

// MaxConnections is the default limit of connections at the client address. One client may have an eighth. An idle
// connection costs about 10 KiB and a file descriptor, which the node also needs for its own files.
const MaxConnections = 4096

// maxResolutions limits the DID resolutions in progress. One client may have a quarter of them.
const maxResolutions = 1024

// A route sends every request at or below Prefix to Handler. No route authenticates its client. Transactions are
// signed, and a private channel has a [gate] in front of all routes.
type route struct {
	Prefix  string
	Handler http.Handler
}

// routes dispatches a request to the first matching route. It does not clean the path, because an OCSP GET request
// carries base64, which may contain "//".
type routes []route

func (rs routes) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	p := r.URL.RawPath
	if p == "" { // RawPath is empty if it equals the default encoding of Path.
		p = r.URL.Path
	}
	for _, x := range rs {
		if rest, ok := strings.CutPrefix(p, x.Prefix); ok && (rest == "" || rest[0] == '/') {
			x.Handler.ServeHTTP(w, r)
			return
		}
	}
	problem.Write(w, reason.New(reason.NotFound, ""))
}

// ServeHTTP serves a client's request. It does not apply the address's limits, or a private channel's [gate].
func (m *Member) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if rs := m.routes.Load(); rs != nil {
		rs.ServeHTTP(w, r)
		return
	}
	detail := ""
	if network := m.status.progress.Load().network; network != nil {
		detail = network.Reachability().String()
	}
	problem.Write(w, reason.New(reason.Starting, "%s", detail))
}

// listen opens the client address, and sets m.URL.
func (m *Member) listen() error {
	l := daemon.Listener{
		Name: "listen", Address: m.cfg.Listen, TLS: m.Daemon.TLSConfig(),
		Probes: true, Ready: m.status.probes(m.warnings),
		Limits: daemon.Limits{
			Connections: MaxConnections, ClientConnections: MaxConnections / 8, ClientRate: clientRate,
		},
		Tune: func(s *http.Server) { s.ReadTimeout = 20 * time.Second },
	}
	var handler http.Handler = m
	if m.channel.Private() {
		g := newGate(m.status, m.cfg)
		handler = g.guard(m)
		l.Ready = g.probe(l.Ready)
	}
	outer := handler
	if m.cfg.Personal && bootstrap.IsLoopback(l.Address) && l.TLS == nil && len(m.cfg.Settings.TrustedProxies) == 0 {
		outer = onlyLocalHosts(handler)
	}
	at, err := m.Daemon.Listen(l, outer)
	if err != nil {
		return err
	}
	m.URL = "http://" + at.String()
	if l.TLS != nil {
		m.URL = "https://" + at.String()
	}
	if m.cfg.Local != nil {
		local := daemon.Listener{Name: "service", Open: m.cfg.Local, Private: true, Limits: daemon.ForOneClient()}
		_, err = m.Daemon.Listen(local, handler)
	}
	return err
}

// onlyLocalHosts refuses a request whose host is a name that DNS could have given to somebody else.
func onlyLocalHosts(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		host := (&url.URL{Host: r.Host}).Hostname()
		if _, err := netip.ParseAddr(host); err != nil && host != "localhost" {
			problem.Write(w, reason.New(reason.NotFound, `this node serves only localhost, not %.100q; to open it, set "listen": ":8440" in its section node, or list your proxy in trusted_proxies`, host))
			return
		}
		next.ServeHTTP(w, r)
	})
}

// setRoutes serves clients with the responder key in row, which is the member's entry in the current member set. A
// replica has no entry. After an error, the previous routes stay.
func (m *Member) setRoutes(row *ledger.Member) error {
	cfg, err := m.cfg.withResponderKey(row)
	if err != nil {
		return err
	}
	ledgerAPI, err := m.api(row)
	if err != nil {
		return err
	}
	answers, err := m.responder.replace(cfg, ocspChannel{m.channel.Name, m.Node, cfg.Data})
	if err != nil {
		return err
	}
	rs := routes{
		{"/v1", ledgerAPI},
		{"/log", ledgerAPI},
		{OCSPPrefix, answers},
		{console.Prefix + "/" + m.channel.Name, m.console},
	}
	if m.channel.genesis.Main == nil { // DIDs are on the main channel.
		resolver := did.NewHandler(did.Config{Ledger: m.Node, Now: cfg.Now, Logger: cfg.Log})
		rs = append(rs, route{did.Prefix, limitConcurrency(maxResolutions, resolver)})
	}
	rs = append(rs, route{"", withHomePage(m.console, ocspAnywhere(answers))})
	m.routes.Store(&rs)
	m.status.progress.Store(&progress{node: m.Node, serving: true, responder: answers, row: row})
	return nil
}

// api returns the ledger's HTTP API.
func (m *Member) api(row *ledger.Member) (_ http.Handler, err error) {
	n := m.Node
	cfg := api.Config{
		Channel: m.channel.Name, Reader: n, Epochs: n, Contracts: n, Sealed: n, Bundles: n, Changed: n.Changed,
		Delegations: &m.responder, OCSP: m.responder.describeStatus, Submissions: &m.submissions,
		Capacity: m.capacity, Stopping: m.Daemon.Stopping().Done(), Now: m.cfg.Now, Logger: m.cfg.Log,
	}
	if r := m.cfg.replica; r != nil {
		cfg.Submit = r
		cfg.Settler = r
		return api.New(cfg), nil
	}
	cfg.Submit = m.signing
	cfg.Settler = m.signing
	cfg.PostQuantum = m.signing
	cfg.Peers = m.signing.Peers
	if m.cfg.uniting {
		cfg.Submit = refuser{}
	}
	if cfg.AbsenceSigner, err = absenceSigner(m.cfg, row); err != nil {
		return nil, err
	}
	return api.New(cfg), nil
}

// limitConcurrency limits a handler to total concurrent requests. One client may have a quarter of them.
func limitConcurrency(total int, page http.Handler) http.Handler {
	slots := share.NewDividedSlots(total, 4)
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		leave, err := problem.Admit(slots, w, req)
		if refusal, refused := errors.AsType[*reason.Error](err); refused {
			problem.Write(w, refusal)
			return
		}
		defer leave()
		page.ServeHTTP(w, req)
	})
}
