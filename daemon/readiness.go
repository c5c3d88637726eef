package daemon

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/reason"
)

const (
	checkTimeout = 3 * time.Second
	// resultLifetime is how long a check's result is repeated, so that anonymous probes cause no load.
	resultLifetime = time.Second
)

var errCheckStuck = errors.New("the check does not finish")

// A Report is the body of /readyz.
type Report struct {
	Ready  bool              `json:"ready"`
	Checks map[string]string `json:"checks"` // "ok", or what is wrong
	// Warnings has the checks of [Daemon.Warning] that fail without making the daemon unready. /readyz adds
	// [Daemon.ExpiryWarnings].
	Warnings map[string]string `json:"warnings,omitempty"`
}

// readiness holds the checks of a daemon. It serves /readyz, and is the collector of the metric quorate_ready.
type readiness struct {
	stopping       context.Context
	expiryWarnings func() map[string]string

	mu     sync.Mutex
	checks []*check
	needs  map[string][]string // the names of checks, by component
}

type check struct {
	name    string
	run     func(context.Context) error
	warning bool
	running atomic.Bool

	mu  sync.Mutex
	err error
	at  time.Time
}

// Check adds a check to /readyz. /readyz/NAME runs only this check, and those that [Daemon.Needs] adds. A check runs at
// most once a second for probes, and must return when ctx ends. Anyone can read the text of its error.
func (d *Daemon) Check(name string, run func(ctx context.Context) error) {
	d.readiness.add(&check{name: name, run: run})
}

// Warning is like [Daemon.Check] for a fault with which the daemon should still get traffic. /readyz shows it and
// stays 200. It fails /readyz/NAME, the components that need it and the metric quorate_ready.
func (d *Daemon) Warning(name string, run func(ctx context.Context) error) {
	d.readiness.add(&check{name: name, run: run, warning: true})
}

func (r *readiness) add(c *check) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.checks = append(r.checks, c)
}

// Reported adds a check whose result the daemon's own work reports by calling the returned function. The check fails
// until the first report.
func (d *Daemon) Reported(name string) (report func(error)) {
	var last atomic.Pointer[error]
	last.Store(new(errors.New("it has not started yet")))
	d.Check(name, func(context.Context) error { return *last.Load() })
	return func(err error) { last.Store(&err) }
}

// Needs makes /readyz/COMPONENT run the named checks, in addition to any check that has the component's own name.
func (d *Daemon) Needs(component string, checks ...string) {
	d.readiness.mu.Lock()
	defer d.readiness.mu.Unlock()
	if d.readiness.needs == nil {
		d.readiness.needs = map[string][]string{}
	}
	d.readiness.needs[component] = append(d.readiness.needs[component], checks...)
}

// Passes reports whether /readyz/COMPONENT would answer 200, or /readyz if component is "". A check must not call it.
func (d *Daemon) Passes(component string) bool {
	report, known := d.readiness.report(component, time.Second)
	return known && report.Ready
}

// WaitReady returns once all checks pass, except warnings and those that it names. If ctx ends first, the error shows
// the checks.
func (d *Daemon) WaitReady(ctx context.Context, except ...string) error {
	for pause := 10 * time.Millisecond; ; pause = min(pause*3/2, time.Second) {
		report, _ := d.readiness.report("", 0)
		maps.DeleteFunc(report.Checks, func(name, result string) bool {
			return result == "ok" || slices.Contains(except, name)
		})
		if len(report.Checks) == 0 {
			return nil
		}
		if !Sleep(ctx, pause) {
			return fmt.Errorf("not ready: %v: %w", report.Checks, ctx.Err())
		}
	}
}

// result runs the check, unless its last result is younger than maxAge.
func (c *check) result(stopping context.Context, maxAge time.Duration) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.at) >= maxAge {
		c.err = c.await(stopping)
		c.at = time.Now()
	}
	return c.err
}

// await runs the check. A check that outlasts its context fails, so that it holds up neither the probes nor the
// metrics, and it is not started again until it has returned.
func (c *check) await(stopping context.Context) error {
	if c.running.Swap(true) {
		return errCheckStuck
	}
	result := make(chan error, 1)
	go func() {
		ctx, cancel := context.WithTimeout(stopping, checkTimeout)
		defer cancel()
		err := c.run(ctx)
		c.running.Store(false)
		result <- err
	}()
	select {
	case err := <-result:
		return err
	case <-time.After(checkTimeout + time.Second):
		return errCheckStuck
	}
}

// report runs the checks of a component concurrently, or all checks if component is "". It reports whether the
// component is known.
func (r *readiness) report(component string, maxAge time.Duration) (_ Report, known bool) {
	if r.stopping.Err() != nil {
		return Report{Checks: map[string]string{"process": "stopping"}}, true
	}
	r.mu.Lock()
	needs, known := r.needs[component]
	checks := slices.DeleteFunc(slices.Clone(r.checks), func(c *check) bool {
		return component != "" && c.name != component && !slices.Contains(needs, c.name)
	})
	r.mu.Unlock()

	errs := make([]error, len(checks))
	var wg sync.WaitGroup
	for i, c := range checks {
		wg.Go(func() { errs[i] = c.result(r.stopping, maxAge) })
	}
	wg.Wait()
	report := Report{Ready: true, Checks: map[string]string{}, Warnings: map[string]string{}}
	for i, c := range checks {
		switch {
		case errs[i] == nil:
			if report.Checks[c.name]+report.Warnings[c.name] == "" { // Several checks may have one name.
				report.Checks[c.name] = "ok"
			}
		case c.warning && component == "":
			delete(report.Checks, c.name)
			report.Warnings[c.name] = errs[i].Error()
		default:
			report.Ready = false
			report.Checks[c.name] = errs[i].Error()
		}
	}
	return report, known || component == "" || len(checks) > 0
}

func (r *readiness) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	component := strings.TrimPrefix(strings.TrimPrefix(req.URL.Path, "/readyz"), "/")
	report, known := r.report(component, resultLifetime)
	if !known {
		problem.Write(w, reason.New(reason.NotFound, "there is no component or check %q", component))
		return
	}
	if component == "" && report.Warnings != nil { // A daemon that stops has no warnings.
		maps.Copy(report.Warnings, r.expiryWarnings())
	}
	w.Header().Set("Content-Type", "application/json")
	if !report.Ready {
		w.WriteHeader(http.StatusServiceUnavailable)
	}
	_ = json.NewEncoder(w).Encode(report) // The client may be gone.
}

func readyDesc() *prometheus.Desc {
	return prometheus.NewDesc("quorate_ready", "1 while a check of /readyz passes.", []string{"check"}, nil)
}

// Describe implements prometheus.Collector.
func (r *readiness) Describe(ch chan<- *prometheus.Desc) { ch <- readyDesc() }

// Collect implements prometheus.Collector.
func (r *readiness) Collect(ch chan<- prometheus.Metric) {
	report, _ := r.report("", resultLifetime)
	maps.Copy(report.Checks, report.Warnings)
	for name, result := range report.Checks {
		ch <- prometheus.MustNewConstMetric(readyDesc(), prometheus.GaugeValue, oneIf(result == "ok"), name)
	}
}

// probe answers a request for /healthz or /readyz, and reports whether it was one.
func (p *Port) probe(w http.ResponseWriter, r *http.Request) bool {
	path := r.URL.Path
	if path != "/healthz" && path != "/readyz" && !strings.HasPrefix(path, "/readyz/") {
		return false
	}
	w.Header().Set("Cache-Control", "no-store")
	switch {
	case path == "/healthz":
		fmt.Fprintln(w, "ok")
	case p.cfg.Ready != nil:
		p.cfg.Ready.ServeHTTP(w, r)
	default:
		p.daemon.readiness.ServeHTTP(w, r)
	}
	return true
}

// Probe asks a running daemon with these settings for /readyz on its monitor. It returns nil if the daemon is ready.
func (s *Settings) Probe(ctx context.Context) error {
	if s.Monitor == "" {
		return input.Usage(errors.New("the configuration has no monitor to ask"))
	}
	network := "tcp"
	address := s.Monitor
	if socket, ok := strings.CutPrefix(address, unixPrefix); ok {
		network = "unix"
		address = s.Path(socket)
	}
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, address)
	}
	client := http.Client{
		Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true},
		Timeout:   2 * checkTimeout,
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://monitor/readyz", nil)
	if err != nil {
		return err
	}
	resp, err := client.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		report, _ := io.ReadAll(io.LimitReader(resp.Body, 64<<10)) // A part of the report is better than none.
		return fmt.Errorf("not ready: %s", strings.Join(strings.Fields(string(report)), " "))
	}
	return nil
}
