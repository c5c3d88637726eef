package operator

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/reason"
)

// maxLedgerAge is how old the newest checkpoint may be for the service to use the ledger.
const maxLedgerAge = 15 * time.Minute

// A meteredIssuer measures the requests for certificates.
type meteredIssuer struct {
	enroll.Issuer
	seconds *prometheus.HistogramVec
}

func meter(issuer enroll.Issuer, registry prometheus.Registerer) enroll.Issuer {
	seconds := prometheus.NewHistogramVec(prometheus.HistogramOpts{Name: "quorate_service_issue_duration_seconds",
		Help: "The time that authenticated requests for a certificate took, by result."}, []string{"result"})
	registry.MustRegister(seconds)
	seconds.WithLabelValues("limited") // An alert needs the series before its first increase.
	return meteredIssuer{issuer, seconds}
}

func (m meteredIssuer) Issue(ctx context.Context, req enroll.Request) (*enroll.Issued, error) {
	start := time.Now()
	issued, err := m.Issuer.Issue(ctx, req)
	result := "failed"
	switch code, refused := reason.CodeOf(err); {
	case err == nil:
		result = "issued"
	case code == reason.IssuanceLimitReached:
		result = "limited"
	case refused && code != reason.RequestAbandoned:
		result = "refused"
	case errors.Is(err, enroll.ErrPending):
		result = "pending"
	case errors.Is(err, enroll.ErrUnavailable):
		result = "unavailable"
	}
	m.seconds.WithLabelValues(result).Observe(time.Since(start).Seconds())
	return issued, err
}

// countOperatorFailures returns the function for component.Env.OperatorFailed.
func countOperatorFailures(registry prometheus.Registerer) func(operator string) {
	failures := prometheus.NewCounterVec(prometheus.CounterOpts{Name: "quorate_service_operator_failures_total",
		Help: "Requests to another operator's service that failed."}, []string{"operator"})
	registry.MustRegister(failures)
	return func(operator string) { failures.WithLabelValues(operator).Inc() }
}

// checkQuorum names the unreachable members if every node that answers lacks a quorum. It passes if no node answers,
// because the check "ledger" covers that.
func checkQuorum(ctx context.Context, nodes *client.Client) (fault error) {
	for _, source := range nodes.Sources() {
		r, err := source.Reachability(ctx)
		if err != nil {
			break // Each source has tried every node.
		}
		if r.MayFail >= 0 {
			return nil
		}
		fault = fmt.Errorf("the ledger has no quorum (%s); if they have lost their data, the members need a recovery plan from quorate node continue plan", r)
	}
	return fault
}

// addCurrentCRLProbe adds /readyz/current_crl, which passes while a new revocation on the ledger would reach this
// instance's CRLs. /readyz/crl cannot demand that, because an older CRL is better than none if no instance passes.
func (s *Service) addCurrentCRLProbe() {
	s.Needs("current_crl", "crl", "ledger", "ca_signer")
	s.Warning("current_crl", func(context.Context) error {
		asOf := s.Env.Mirror.AsOf()
		if asOf.IsZero() {
			return nil // The check "crl" reports this.
		}
		return daemon.CheckRecent(asOf, s.Now())
	})
}

const (
	compareInterval = 5 * time.Second // between two comparisons of an instance with the others
	// databaseSeconds is PostgreSQL's time. With it, an instance whose clock is wrong cannot mislead the others.
	databaseSeconds = `CAST(EXTRACT(EPOCH FROM now()) AS BIGINT)`
)

// deferToCurrentInstances makes /readyz/crl fail while this instance cannot sign a current CRL, and another instance
// can and is ready. Kubernetes has one probe for a pod, so it cannot prefer /readyz/current_crl by itself.
func (s *Service) deferToCurrentInstances(name string) {
	var outdone atomic.Bool
	s.Needs("crl", "best_crl")
	s.Warning("best_crl", func(context.Context) error {
		if outdone.Load() {
			return errors.New("another instance signs current CRLs, and this one cannot; see /readyz/current_crl")
		}
		return nil
	})
	s.Go(func(ctx context.Context) {
		daemon.Every(ctx, s.Log, "compare the instances' CRLs", compareInterval, func(ctx context.Context) error {
			found, err := s.findBetterInstance(ctx, name)
			outdone.Store(found) // After an error, this instance may be the best that is left.
			return err
		})
	})
}

// findBetterInstance records whether this instance can take over the others' traffic, and reports whether another one
// should take over its own. An instance withdraws its row before it reads the others. So if all lose the ledger, the
// last one to notice stays ready.
func (s *Service) findBetterInstance(ctx context.Context, name string) (bool, error) {
	current := s.Passes("current_crl")
	ready := s.Passes("")
	ctx, cancel := context.WithTimeout(ctx, compareInterval)
	defer cancel()
	if current && ready {
		_, err := s.Env.DB.ExecContext(ctx, `INSERT INTO current_instances (name, seen) VALUES ($1, `+databaseSeconds+`)
			ON CONFLICT (name) DO UPDATE SET seen = excluded.seen`, name)
		return false, err
	}
	_, err := s.Env.DB.ExecContext(ctx,
		`DELETE FROM current_instances WHERE name = $1 OR ABS(`+databaseSeconds+` - seen) > $2`,
		name, int64(3*compareInterval/time.Second))
	if err != nil {
		return false, err
	}
	if current {
		return false, nil
	}
	return store.Found(s.Env.DB.QueryRowContext(ctx, `SELECT 1 FROM current_instances LIMIT 1`), new(int))
}

// instanceName names this instance in the database that it shares with others.
func (c *Config) instanceName() string {
	host, _ := os.Hostname() // The directory alone tells apart the instances of one host.
	return host + ":" + c.Dir
}
