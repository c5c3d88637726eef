// Package service assembles "quorate serve", an operator's service. [Init] creates a service's keys, CA and
// configuration, and [Start] runs it. The table in components.go lists what it serves.
package service

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"path"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/internal/input"
	"github.com/quorate-pki/quorate/internal/keystore"
	"github.com/quorate-pki/quorate/internal/service/admin"
	"github.com/quorate-pki/quorate/internal/service/component"
	"github.com/quorate-pki/quorate/internal/store/servicedb"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/client"
)

// shutdownTimeout is how long Stop waits for the requests in progress.
const shutdownTimeout = 15 * time.Second

// Options are the parts of a service's environment that are not in its configuration file. All are optional.
type Options struct {
	Logger *slog.Logger     // nil discards the log
	Now    func() time.Time // nil means time.Now
	// Listen opens the listener for an address in the configuration. Nil means net.Listen with TCP.
	Listen func(address string) (net.Listener, error)
}

// A Service is a running service.
type Service struct {
	host
	// Env is what the components got, without any settings. Tests and demos use it to reach the service's parts.
	Env component.Env
	// Failed receives an error if a listener stops by itself.
	Failed <-chan error

	cancel  context.CancelFunc
	running sync.WaitGroup
}

// A host collects what the components ask for. It implements component.Host.
type host struct {
	log         *slog.Logger
	listen      func(address string) (net.Listener, error)
	certificate *listenerCertificate
	requests    *prometheus.CounterVec
	listeners   []listener
	work        []func(context.Context)
	health      health
	closers     []func() error
}

// Go implements component.Host.
func (h *host) Go(work func(context.Context)) { h.work = append(h.work, work) }

// OnClose implements component.Host.
func (h *host) OnClose(release func() error) { h.closers = append(h.closers, release) }

// Check implements component.Host.
func (h *host) Check(name string, run func(context.Context) error) {
	h.health.checks = append(h.health.checks, check{name, run})
}

// Start starts a service. It does not need the ledger to be reachable; see [Service.WaitReady]. The context covers only
// the start.
func Start(ctx context.Context, cfg *Config, opts Options) (*Service, error) {
	if opts.Logger == nil {
		opts.Logger = slog.New(slog.DiscardHandler)
	}
	if opts.Now == nil {
		opts.Now = time.Now
	}
	if opts.Listen == nil {
		opts.Listen = func(address string) (net.Listener, error) { return net.Listen("tcp", address) }
	}
	s := &Service{host: host{log: opts.Logger, listen: opts.Listen}}
	if err := s.assemble(ctx, cfg, opts.Now); err != nil {
		for _, l := range s.listeners {
			err = errors.Join(err, l.Close())
		}
		return nil, errors.Join(err, s.release())
	}
	s.run(context.WithoutCancel(ctx))
	return s, nil
}

func (s *Service) assemble(ctx context.Context, cfg *Config, now func() time.Time) error {
	ca, err := openCA(cfg, now)
	if err != nil {
		return fmt.Errorf("opening the CA: %w", err)
	}
	s.certificate = &listenerCertificate{ca: ca, now: now, log: s.log, hosts: slices.Clone(cfg.ExtraHosts)}
	s.Env = component.Env{Host: &s.host, Dir: cfg.Dir, Logger: s.log, Now: now, URL: cfg.HTTPS.URL, HTTPURL: cfg.HTTP.URL,
		HTTPS: http.NewServeMux(), HTTP: http.NewServeMux(), Admin: http.NewServeMux()}
	if err := s.mountOperations(cfg); err != nil {
		return err
	}
	if err := s.connect(ctx, cfg); err != nil {
		return err
	}
	if err := s.openMirror(cfg, ca); err != nil {
		return err
	}
	if err := s.startIssuer(ca); err != nil {
		return err
	}
	for _, c := range components(ca) {
		if slices.Contains(cfg.Disabled, c.name) {
			continue
		}
		env := s.Env
		env.Settings, env.Logger = cfg.Components[c.name], s.log.With("component", c.name)
		if err := c.mount(ctx, &env); err != nil {
			return fmt.Errorf("starting the component %s: %w", c.name, err)
		}
	}
	if err := errors.Join(s.Listen(cfg.HTTPS, s.Env.HTTPS), s.Listen(cfg.HTTP, escapeOCSP(s.Env.HTTP))); err != nil {
		return err
	}
	_, err = s.certificate.get(nil)
	return err
}

// mountOperations sets up the health page, the metrics and the admin API.
func (s *Service) mountOperations(cfg *Config) error {
	file, err := admin.ReadFile(cfg.path(cfg.AdminFile))
	if err != nil {
		return err
	}
	s.Env.HTTPS.Handle("/admin/", admin.RequireToken(file.Token, s.Env.Admin))

	registry := prometheus.NewRegistry()
	s.requests = prometheus.NewCounterVec(prometheus.CounterOpts{Name: "quorate_service_http_requests_total",
		Help: "HTTP requests, by listener and status code."}, []string{"listener", "code"})
	registry.MustRegister(s.requests, collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	s.Env.Metrics = registry
	metrics := promhttp.HandlerFor(registry, promhttp.HandlerOpts{MaxRequestsInFlight: 4})
	for _, mux := range []*http.ServeMux{s.Env.HTTPS, s.Env.HTTP} {
		mux.Handle("GET /healthz", &s.health)
		mux.Handle("GET /metrics", metrics)
	}
	return nil
}

// connect opens the service key, the ledger client and the database.
func (s *Service) connect(ctx context.Context, cfg *Config) (err error) {
	env := &s.Env
	if env.Organisation, err = cfg.organisation(); err != nil {
		return err
	}
	if env.ServiceKey, _, err = input.SignerOf(keystore.Open(cfg.path(cfg.Ledger.ServiceKey))); err != nil {
		return fmt.Errorf("opening the service key: %w", err)
	}
	nodes := newNodeClient(time.Minute)
	s.OnClose(func() error { nodes.CloseIdleConnections(); return nil })
	if env.Ledger, err = LedgerClient(cfg.Ledger.Nodes, cfg.path(cfg.Ledger.Policy), nodes, env.Now); err != nil {
		return err
	}
	s.Check("ledger", func(ctx context.Context) error { return checkLedger(ctx, env.Ledger, env.Now()) })

	if env.DB, err = servicedb.Open(ctx, cfg.databaseSource()); err != nil {
		return err
	}
	s.OnClose(env.DB.Close)
	s.Check("database", func(ctx context.Context) error {
		if env.DB.PingContext(ctx) != nil {
			return errors.New("the database does not answer") // The cause may name a user or a host.
		}
		return nil
	})
	return nil
}

func (s *Service) startIssuer(ca *issuingCA) error {
	env := &s.Env
	publisher := &client.Operator{Client: env.Ledger, Signer: env.ServiceKey, CA: ledger.Sum(ca.cert.Raw), Now: env.Now}
	issuer, err := enroll.New(enroll.Config{Operator: env.Organisation.ID, Authority: ca.Authority, Ledger: env.Ledger,
		Publisher: publisher, Mirror: env.Mirror, DB: env.DB, MaxAge: maxLedgerAge, Logger: env.Logger, Now: env.Now})
	if err != nil {
		return err
	}
	env.Issuer = meter(issuer, env.Metrics)
	s.Go(issuer.Run)
	return nil
}

func newNodeClient(timeout time.Duration) *http.Client {
	transport := http.DefaultTransport.(*http.Transport).Clone()
	transport.MaxIdleConnsPerHost = 32
	return &http.Client{Transport: transport, Timeout: timeout}
}

// LedgerClient returns a client, as a service uses it, for the channel of a trust policy file. The HTTP client may be nil.
func LedgerClient(nodes []string, policyFile string, via *http.Client, now func() time.Time) (*client.Client, error) {
	policy, err := input.ReadPolicy(policyFile)
	if err != nil {
		return nil, err
	}
	channel := path.Base(path.Dir(policy.Origin)) // An origin is CONSORTIUM/CHANNEL/NUMBER.
	// Patience is short, so that a read moves on from a node that hangs before the client's request times out.
	return client.New(client.Config{Nodes: slices.Clone(nodes), Channel: channel, Policy: policy,
		HTTP: via, Now: now, Patience: 1500 * time.Millisecond, MaxAge: time.Minute})
}

func (s *Service) run(ctx context.Context) {
	ctx, s.cancel = context.WithCancel(ctx)
	for _, work := range s.work {
		s.running.Go(func() { work(ctx) })
	}
	failed := make(chan error, len(s.listeners))
	s.Failed = failed
	for _, l := range s.listeners {
		s.running.Go(func() {
			if err := l.server.Serve(l.Listener); !errors.Is(err, http.ErrServerClosed) {
				failed <- fmt.Errorf("serving %s: %w", l.Addr(), err)
			}
		})
	}
}

// Stop lets the requests in progress finish, ends the background work and closes the database. The journal keeps what
// is unfinished. Calling Stop again does nothing.
func (s *Service) Stop() error {
	ctx, cancel := context.WithTimeout(context.Background(), shutdownTimeout)
	defer cancel()
	var stopping sync.WaitGroup
	for _, l := range s.listeners {
		stopping.Go(func() {
			if l.server.Shutdown(ctx) != nil {
				_ = l.server.Close() // Its listener is closed already.
			}
		})
	}
	stopping.Wait()
	s.cancel()
	s.running.Wait()
	return s.release()
}

func (s *Service) release() (err error) {
	for _, release := range slices.Backward(s.closers) {
		err = errors.Join(err, release())
	}
	s.closers = nil
	return err
}
