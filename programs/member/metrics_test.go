package member

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/quorate-pki/quorate/ledger/wire"
)

// metricsOf serves the metrics of one responder.
func metricsOf(r *responder) http.Handler {
	registry := prometheus.NewRegistry()
	registry.MustRegister(newResponderMetrics(r.answered))
	return promhttp.HandlerFor(registry, promhttp.HandlerOpts{})
}

// TestProbesShared checks that a client whose probes hang gets a quarter of the slots, and that others get the rest.
// A fifth client gets a fifth.
func TestProbesShared(t *testing.T) { synctest.Test(t, testProbesShared) }

func testProbesShared(t *testing.T) {
	begun, end, statuses := make(chan struct{}), make(chan struct{}), make(chan int, 2*maxProbes)
	defer close(end)
	h := readiness("main", func(context.Context) (wire.Health, error) {
		begun <- struct{}{}
		<-end
		return wire.Health{}, nil
	}, func() map[string]string { return nil })
	// probe returns 0 if the probe is in progress.
	probe := func(from string) (status int) {
		go func() {
			req, w := httptest.NewRequest("GET", HealthPrefix, nil), httptest.NewRecorder()
			req.RemoteAddr = from
			h.ServeHTTP(w, req)
			statuses <- w.Code
		}()
		select {
		case <-begun:
		case status = <-statuses:
		}
		return status
	}
	for _, c := range []struct {
		from          string
		slots, status int
	}{{"192.0.2.1:1", maxProbes / 4, 429}, {"192.0.2.2:1", maxProbes / 4, 429}, {"[2001:db8::1]:1", maxProbes / 4, 429},
		{"[2001:db8:1::1]:1", maxProbes / 4, 429}, {"192.0.2.3:1", maxProbes / 5, 503}} {
		slots, status := 0, probe(c.from)
		for ; status == 0 && slots < maxProbes; status = probe(c.from) {
			slots++
		}
		if slots != c.slots || status != c.status {
			t.Errorf("%s got %d slots and then %d; want %d and %d", c.from, slots, status, c.slots, c.status)
		}
	}
}
