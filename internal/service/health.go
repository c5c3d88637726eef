package service

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/ledger/client"
	"github.com/quorate-pki/quorate/reason"
)

const (
	checkTimeout = 3 * time.Second
	// healthLifetime is how long /healthz repeats its answer, so that anonymous requests put no load on the ledger.
	healthLifetime = time.Second
	// maxLedgerAge is how old the newest checkpoint may be for the service to use the ledger.
	maxLedgerAge = 15 * time.Minute
)

type check struct {
	name string
	run  func(context.Context) error
}

// A healthReport is the body of /healthz.
type healthReport struct {
	Healthy bool              `json:"healthy"`
	Checks  map[string]string `json:"checks"` // "ok", or what is wrong
}

// health runs the checks of a service and serves /healthz.
type health struct {
	checks []check

	mu   sync.Mutex
	last healthReport
	at   time.Time
}

func (h *health) report(ctx context.Context) healthReport {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	errs := make([]error, len(h.checks))
	var wg sync.WaitGroup
	for i, c := range h.checks {
		wg.Go(func() { errs[i] = c.run(ctx) })
	}
	wg.Wait()
	r := healthReport{Healthy: true, Checks: map[string]string{}}
	for i, c := range h.checks {
		if r.Checks[c.name] = "ok"; errs[i] != nil {
			r.Healthy, r.Checks[c.name] = false, errs[i].Error()
		}
	}
	return r
}

func (h *health) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	h.mu.Lock()
	if time.Since(h.at) > healthLifetime {
		h.last, h.at = h.report(context.WithoutCancel(r.Context())), time.Now()
	}
	report := h.last
	h.mu.Unlock()
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	if !report.Healthy {
		w.WriteHeader(http.StatusServiceUnavailable)
	}
	_ = json.NewEncoder(w).Encode(report) // The client may be gone.
}

// WaitReady returns once all health checks pass. If ctx ends first, the error shows the checks.
func (s *Service) WaitReady(ctx context.Context) error {
	for pause := 10 * time.Millisecond; ; pause = min(pause*3/2, time.Second) {
		report := s.health.report(ctx)
		if report.Healthy {
			return nil
		}
		if sleep(ctx, pause); ctx.Err() != nil {
			return fmt.Errorf("the service is not ready: %v: %w", report.Checks, ctx.Err())
		}
	}
}

func checkLedger(ctx context.Context, c *client.Client, now time.Time) error {
	_, checkpoint, err := c.Checkpoint(ctx)
	if err != nil {
		return errors.New("no node has a checkpoint that the trust policy accepts")
	}
	if age := now.Sub(time.Unix(int64(checkpoint.Time), 0)); age > maxLedgerAge {
		return fmt.Errorf("the newest checkpoint is %s old", age.Round(time.Second))
	}
	return nil
}

// A meteredIssuer measures the requests for certificates.
type meteredIssuer struct {
	enroll.Issuer
	seconds *prometheus.HistogramVec
}

func meter(issuer enroll.Issuer, registry prometheus.Registerer) enroll.Issuer {
	seconds := prometheus.NewHistogramVec(prometheus.HistogramOpts{Name: "quorate_service_issue_duration_seconds",
		Help: "The time that authenticated requests for a certificate took, by result."}, []string{"result"})
	registry.MustRegister(seconds)
	return meteredIssuer{issuer, seconds}
}

func (m meteredIssuer) Issue(ctx context.Context, req enroll.Request) (*enroll.Issued, error) {
	start := time.Now()
	issued, err := m.Issuer.Issue(ctx, req)
	result := "failed"
	switch _, refused := reason.CodeOf(err); {
	case err == nil:
		result = "issued"
	case refused:
		result = "refused"
	case errors.Is(err, enroll.ErrPending):
		result = "pending"
	case errors.Is(err, enroll.ErrUnavailable):
		result = "unavailable"
	}
	m.seconds.WithLabelValues(result).Observe(time.Since(start).Seconds())
	return issued, err
}
