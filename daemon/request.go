package daemon

import (
	"context"
	"log"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"strconv"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/internal/share"
	"github.com/quorate-pki/quorate/reason"
)

// headerTimeout is the time that a client has for a PROXY header, a TLS handshake or a request's header.
const headerTimeout = 10 * time.Second

// NewServer returns a server for the port's connections. Before it calls handler, it puts the client's real address
// into the request and enforces the limits. The request's context names the client,
// so that the database can be shared.
func (p *Port) NewServer(handler http.Handler) *http.Server {
	s := &http.Server{
		Handler:           http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { p.handle(w, r, handler) }),
		BaseContext:       func(net.Listener) context.Context { return p.requests },
		ConnState:         noteState,
		ReadHeaderTimeout: headerTimeout,
		ReadTimeout:       30 * time.Second,
		WriteTimeout:      2 * time.Minute,
		IdleTimeout:       2 * time.Minute,
		MaxHeaderBytes:    64 << 10,
		ErrorLog:          log.New(serverLog{p.daemon.Log, p.cfg.Name}, "", 0),
	}
	if p.cfg.Tune != nil {
		p.cfg.Tune(s)
	}
	return s
}

func (p *Port) handle(w http.ResponseWriter, r *http.Request, handler http.Handler) {
	if !p.handling.TryRLock() {
		panic(http.ErrAbortHandler) // The daemon is stopping, and may have closed what the handler needs.
	}
	defer p.handling.RUnlock()
	peer := addressOf(r.RemoteAddr)
	client := p.proxies.client(peer, r.Header)
	if client != peer {
		r.RemoteAddr = netip.AddrPortFrom(client, 0).String()
	}
	start := time.Now()
	hadTurn := p.limiter.awaitTurn(client, start)
	// Probes are never refused, because a load balancer would take a refusal for a failure.
	if p.cfg.Probes && p.probe(w, r) {
		return
	}
	recorder := &statusRecorder{ResponseWriter: w}
	exceeded := "client_requests"
	if hadTurn {
		var u *usage
		u, exceeded = p.limiter.begin(client, time.Now())
		defer p.limiter.end(u)
	}
	if exceeded == "" {
		ctx := share.WithClient(r.Context(), share.ClientAt(client))
		handler.ServeHTTP(recorder, r.WithContext(ctx))
	} else {
		p.refuse(recorder, r, exceeded)
	}
	p.metrics.seconds.Observe(time.Since(start).Seconds())
	if recorder.status == 0 || recorder.status == http.StatusOK {
		p.metrics.ok.Inc()
	} else {
		p.metrics.requests.WithLabelValues(strconv.Itoa(recorder.status)).Inc()
	}
}

func (p *Port) refuse(w http.ResponseWriter, r *http.Request, limit string) {
	p.metrics.limited.WithLabelValues(limit).Inc()
	w.Header().Set("Retry-After", "1") // The lowest rate is one request per second.
	refusal := reason.New(reason.RateLimited, "this address is over the server's limit %s", limit)
	if p.cfg.Refuse != nil {
		p.cfg.Refuse(w, r, refusal)
		return
	}
	problem.Write(w, refusal)
}

// A statusRecorder remembers the status of a response. Handlers reach the other methods of the original writer through
// http.ResponseController.
type statusRecorder struct {
	http.ResponseWriter
	status int
}

func (s *statusRecorder) WriteHeader(status int) {
	s.status = status
	s.ResponseWriter.WriteHeader(status)
}

func (s *statusRecorder) Unwrap() http.ResponseWriter { return s.ResponseWriter }

// serverLog receives the messages of net/http. Any client can cause most of them, such as a failed handshake, so those
// get the level debug.
type serverLog struct {
	log      *slog.Logger
	listener string
}

func (l serverLog) Write(line []byte) (int, error) {
	message := strings.TrimSpace(string(line))
	level := slog.LevelDebug
	for _, prefix := range []string{"http: panic", "http2: panic", "http: Accept error", "http: superfluous"} {
		if strings.HasPrefix(message, prefix) {
			level = slog.LevelError
		}
	}
	l.log.Log(context.Background(), level, message, "listener", l.listener)
	return len(line), nil
}
