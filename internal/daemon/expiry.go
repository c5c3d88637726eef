package daemon

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// expiryTimeout limits the time that one scrape spends on the expiries.
const expiryTimeout = 3 * time.Second

// An Expiry is the time at which something that a daemon depends on stops working.
type Expiry struct {
	Kind string // in snake case, such as "issuing_ca" or "admin_credential"
	Name string // tells the things of one kind apart; it may be empty
	At   time.Time
	// Automatic is set if the daemon renews the thing by itself, so that only a failed renewal needs a person.
	Automatic bool
}

// Expires adds things to the metric quorate_expiry_timestamp_seconds. Each scrape calls list, which should return few
// items. An item with the zero time is left out.
func (d *Daemon) Expires(list func(ctx context.Context) []Expiry) {
	d.expiries.mu.Lock()
	defer d.expiries.mu.Unlock()
	if d.expiries.lists == nil {
		d.Metrics.MustRegister(&d.expiries)
	}
	d.expiries.lists = append(d.expiries.lists, list)
}

// expiries is the collector of the expiry metric.
type expiries struct {
	mu    sync.Mutex
	lists []func(context.Context) []Expiry
}

func expiryDesc() *prometheus.Desc {
	return prometheus.NewDesc("quorate_expiry_timestamp_seconds", "When something that the daemon depends on expires.",
		[]string{"kind", "name", "renewal"}, nil)
}

func (e *expiries) Describe(out chan<- *prometheus.Desc) { out <- expiryDesc() }

func (e *expiries) Collect(out chan<- prometheus.Metric) {
	ctx, cancel := context.WithTimeout(context.Background(), expiryTimeout)
	defer cancel()
	e.mu.Lock()
	lists := slices.Clone(e.lists)
	e.mu.Unlock()
	for _, list := range lists {
		for _, item := range list(ctx) {
			renewal := "manual"
			if item.Automatic {
				renewal = "automatic"
			}
			if !item.At.IsZero() {
				out <- prometheus.MustNewConstMetric(expiryDesc(), prometheus.GaugeValue, float64(item.At.Unix()), item.Kind, item.Name, renewal)
			}
		}
	}
}
