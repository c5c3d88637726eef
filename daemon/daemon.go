// Package daemon is the frame that every long-running Quorate program runs in. It reads the configuration, opens the
// listeners, finds each client's real address, limits each client, and serves /healthz, /readyz and /metrics. It also
// runs the background work, and stops everything in order.
//
// A program calls [New], adds its listeners, checks and work, and then calls [Daemon.Start]. It finishes with
// [Daemon.Stop], even if the set-up failed. Handlers find the client's real address in http.Request.RemoteAddr.
package daemon

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
)

const (
	// shutdownTimeout is how long Stop waits for the requests in progress before it closes their connections.
	shutdownTimeout = 10 * time.Second
	maxScrapes      = 4 // concurrent requests for /metrics
)

// Options are the parts of a daemon's environment that are not in its configuration file. The zero value is valid.
type Options struct {
	Log *slog.Logger     // nil discards the log
	Now func() time.Time // nil means time.Now; timeouts and limits always use the real time
	// Listen opens the listener for a host:port in the configuration. Nil means net.Listen with TCP.
	Listen func(address string) (net.Listener, error)
	// Ready, if not nil, answers /readyz and the paths below it on the monitor, in place of the daemon's checks.
	Ready http.Handler
	// Within, if not nil, is another daemon of the same process, whose monitor serves the metrics of both. The new
	// daemon opens no monitor. It has its own listeners, checks and work, and its caller starts and stops it.
	Within *Daemon
}

// A Daemon is a program's listeners, checks and background work. It is safe for concurrent use.
type Daemon struct {
	Log *slog.Logger
	Now func() time.Time
	// Metrics is the registry that the monitor serves. It has the metrics of the process and of the listeners.
	Metrics *prometheus.Registry
	// MonitorAddr is the address of the monitor, or nil.
	MonitorAddr net.Addr

	expiries, quotas, disks *listedGauge
	failing                 *prometheus.GaugeVec // by the task of Every

	settings    Settings
	listen      func(address string) (net.Listener, error)
	proxies     proxies
	certificate *certificate // nil without Settings.TLS
	traffic     trafficMetrics
	reminders   *reminders
	readiness   readiness
	failed      chan error

	started  chan struct{}   // closed by Start
	stopping context.Context // ends when Stop is called
	work     context.Context // ends when the last request has ended
	refuse   context.CancelFunc
	endWork  context.CancelFunc
	running  sync.WaitGroup

	mu      sync.Mutex
	ports   []*Port
	closers []func() error
}

// New returns a daemon that has not started. It reads the TLS certificate and opens the monitor's address, if the
// settings have them.
func New(settings Settings, opts Options) (*Daemon, error) {
	if err := settings.Validate(); err != nil {
		return nil, err
	}
	d := &Daemon{Log: cmp.Or(opts.Log, slog.New(slog.DiscardHandler)), Now: opts.Now, settings: settings,
		listen: opts.Listen, failed: make(chan error, 1), started: make(chan struct{})}
	if d.Now == nil {
		d.Now = time.Now
	}
	if d.listen == nil {
		d.listen = func(address string) (net.Listener, error) { return net.Listen("tcp", address) }
	}
	d.proxies, _ = parseProxies(settings.TrustedProxies) // Validate has parsed them
	d.stopping, d.refuse = context.WithCancel(context.Background())
	d.work, d.endWork = context.WithCancel(context.WithValue(context.Background(), daemonKey{}, d))
	d.readiness.stopping = d.stopping
	d.setMetrics(opts.Within)
	d.setReminders(opts.Within)
	if err := d.watchCertificate(); err != nil {
		return nil, errors.Join(err, d.Stop())
	}
	if opts.Within == nil {
		if err := d.openMonitor(opts.Ready); err != nil {
			return nil, errors.Join(err, d.Stop())
		}
	}
	return d, nil
}

// setMetrics creates the metrics that every daemon has, or shares those of within if that is not nil.
func (d *Daemon) setMetrics(within *Daemon) {
	if within != nil {
		d.Metrics = within.Metrics
		d.traffic = within.traffic
		d.expiries = within.expiries
		d.quotas = within.quotas
		d.disks = within.disks
		d.failing = within.failing
		return
	}
	d.Metrics = prometheus.NewRegistry()
	d.traffic = newTrafficMetrics(d.Metrics)
	d.expiries = newExpiries()
	d.quotas = newQuotas()
	d.disks = newDisks()
	d.failing = newFailingTasks()
	d.Metrics.MustRegister(d.expiries, d.quotas, d.disks, d.failing, &d.readiness, collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
}

// openMonitor opens the private listener.
func (d *Daemon) openMonitor(ready http.Handler) error {
	if d.settings.Monitor == "" {
		return nil
	}
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", promhttp.HandlerFor(d.Metrics, promhttp.HandlerOpts{MaxRequestsInFlight: maxScrapes}))
	port, err := d.open(Listener{
		Name:    "monitor",
		Address: d.settings.Monitor,
		Private: true,
		Probes:  true,
		Ready:   ready,
	})
	if err != nil {
		return err
	}
	// The monitor stays up while the requests on the other listeners finish.
	d.OnClose(func() error {
		port.shutDown(time.Second)
		return nil
	})
	port.serve(mux)
	d.MonitorAddr = port.Addr()
	return nil
}

// Certificate returns the current certificate of Settings.TLS, or nil without that setting. It returns the same pointer
// until the files change.
func (d *Daemon) Certificate() *tls.Certificate {
	if d.certificate == nil {
		return nil
	}
	return d.certificate.current.Load()
}

// Go runs background work once the daemon has started. Stop ends ctx after the last request, and waits for work.
func (d *Daemon) Go(work func(ctx context.Context)) {
	d.running.Go(func() {
		if d.awaitStart() {
			work(d.work)
		}
	})
}

// awaitStart waits for Start or Stop, and reports whether Start was called.
func (d *Daemon) awaitStart() bool {
	select {
	case <-d.started:
	case <-d.stopping.Done():
	}
	select {
	case <-d.started:
		return true
	default:
		return false
	}
}

// OnClose registers a function that runs after all requests and background work have ended. The functions run in
// reverse order.
func (d *Daemon) OnClose(release func() error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.closers = append(d.closers, release)
}

// Start starts the listeners and the background work. Any that are added later start at once. Call it only once.
func (d *Daemon) Start() { close(d.started) }

// Stopping returns a context that ends as soon as Stop is called. Long polls use it to answer early.
func (d *Daemon) Stopping() context.Context { return d.stopping }

// Fail reports an error after which the daemon cannot continue. Only the first one is kept.
func (d *Daemon) Fail(err error) {
	select {
	case d.failed <- err:
	default:
	}
}

// Failed returns a channel that receives the first error of a listener or of a call to Fail.
func (d *Daemon) Failed() <-chan error { return d.failed }

// Wait waits until ctx ends or the daemon fails, and then stops it.
func (d *Daemon) Wait(ctx context.Context) (err error) {
	select {
	case <-ctx.Done():
	case err = <-d.failed:
	}
	return errors.Join(err, d.Stop())
}

// Stop closes the listeners and gives the requests in progress 10 seconds to finish. It then ends the background work
// and calls the functions of OnClose. Calling Stop again does nothing.
func (d *Daemon) Stop() (err error) {
	d.mu.Lock()
	d.refuse()
	ports := d.ports
	d.ports = nil
	d.mu.Unlock()

	var draining sync.WaitGroup
	for _, p := range ports {
		draining.Go(func() { p.shutDown(shutdownTimeout) })
	}
	draining.Wait()
	d.endWork()
	d.running.Wait()

	d.mu.Lock()
	closers := d.closers
	d.closers = nil
	d.mu.Unlock()
	for _, release := range slices.Backward(closers) {
		err = errors.Join(err, release())
	}
	return err
}
