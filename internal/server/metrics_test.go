package server

import (
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/quorate-pki/quorate/internal/testtier"
)

// TestAlerts checks that deploy/monitoring/alerts.yaml uses only metrics that a node serves, and runs its tests with promtool.
func TestAlerts(t *testing.T) {
	const file = "../../deploy/monitoring/alerts.yaml"
	rules, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	served := metricsServed(t)
	for _, name := range regexp.MustCompile(`quorate_[a-z_]+`).FindAllString(string(rules), -1) {
		if !served[name] {
			t.Errorf("%s is not served", name)
		}
	}
	promtool := testtier.Peer(t, "promtool")
	for _, args := range [][]string{{"check", "config", "../../deploy/monitoring/prometheus.yaml"}, {"test", "rules", "testdata/alerts.yaml"}} {
		if out, err := exec.Command(promtool, args...).CombinedOutput(); err != nil {
			t.Errorf("promtool %s: %v\n%s", strings.Join(args, " "), err, out)
		}
	}
}

// metricsServed are the names of all metrics.
func metricsServed(t *testing.T) map[string]bool {
	t.Helper()
	descs := make(chan *prometheus.Desc)
	go func() {
		for _, c := range collectors(nil, nil, time.Now) {
			c.Describe(descs)
		}
		close(descs)
	}()
	served := map[string]bool{}
	name := regexp.MustCompile(`fqName: "([a-z_]+)"`)
	for d := range descs {
		m := name.FindStringSubmatch(d.String())
		if m == nil {
			t.Fatalf("no name in %s", d)
		}
		served[m[1]] = true
	}
	return served
}

// metricsOf serves the metrics of one responder.
func metricsOf(r *responder, now func() time.Time) http.Handler {
	registry := prometheus.NewRegistry()
	registry.MustRegister(newResponderMetrics(func() []*responder { return []*responder{r} }, now))
	return promhttp.HandlerFor(registry, promhttp.HandlerOpts{})
}

// TestProbesShared checks that a client whose probes hang gets a quarter of the slots, and that others get the rest.
func TestProbesShared(t *testing.T) {
	begun, end, statuses := make(chan struct{}), make(chan struct{}), make(chan int, maxProbes)
	defer close(end)
	h := health(func() []*Channel {
		begun <- struct{}{}
		<-end
		return nil
	})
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
		{"[2001:db8:1::1]:1", maxProbes / 4, 429}, {"192.0.2.3:1", 0, 503}} {
		slots, status := 0, probe(c.from)
		for ; status == 0 && slots < maxProbes; status = probe(c.from) {
			slots++
		}
		if slots != c.slots || status != c.status {
			t.Errorf("%s got %d slots and then %d; want %d and %d", c.from, slots, status, c.slots, c.status)
		}
	}
}
