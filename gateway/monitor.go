package gateway

import (
	"encoding/json"
	"errors"
	"net/http"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promauto"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/quorate-pki/quorate/ledger/mirror"
	"github.com/quorate-pki/quorate/reason"
)

type metrics struct {
	registry *prometheus.Registry
	admitted prometheus.Counter
	refused  *prometheus.CounterVec
	up       *prometheus.GaugeVec
}

func newMetrics(v *mirror.Mirror) metrics {
	m := metrics{registry: prometheus.NewRegistry()}
	m.registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	with := promauto.With(m.registry)
	m.admitted = with.NewCounter(prometheus.CounterOpts{Name: "quorate_gateway_admitted_total",
		Help: "Requests that forward auth admitted."})
	m.refused = with.NewCounterVec(prometheus.CounterOpts{Name: "quorate_gateway_refused_total",
		Help: "Requests that were refused and IKE SAs that were terminated."}, []string{"part", "reason"})
	m.up = with.NewGaugeVec(prometheus.GaugeOpts{Name: "quorate_gateway_part_up",
		Help: "Whether files, strongswan and hook are working."}, []string{"part"})
	with.NewGaugeFunc(prometheus.GaugeOpts{Name: "quorate_gateway_view_timestamp_seconds",
		Help: "The time of the ledger state that the view shows."}, func() float64 { return float64(max(v.AsOf().Unix(), 0)) })
	with.NewGaugeFunc(prometheus.GaugeOpts{Name: "quorate_gateway_view_entries",
		Help: "Log entries that the view covers."}, func() (size float64) {
		_ = v.Read(func(s *mirror.State) error { size = float64(s.Size); return nil })
		return size
	})
	return m
}

// logRefusal counts and logs a refusal by a part of the gateway.
func (g *Gateway) logRefusal(message, part string, refusal *reason.Error, attrs ...any) {
	slug := reason.Of(refusal.Code).Slug
	g.metrics.refused.WithLabelValues(part, slug).Inc()
	if attrs = append([]any{"reason", slug}, attrs...); refusal.Detail != "" {
		attrs = append(attrs, "detail", refusal.Detail)
	}
	g.log.Info(message, attrs...)
}

// asRefusal gives an error a reason code if it has none.
func asRefusal(err error) *reason.Error {
	if refusal, ok := errors.AsType[*reason.Error](err); ok {
		return refusal
	}
	return reason.New(reason.Internal, "%v", err)
}

func (g *Gateway) monitor() http.Handler {
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", promhttp.HandlerFor(g.metrics.registry, promhttp.HandlerOpts{}))
	mux.HandleFunc("GET /healthz", g.health)
	return mux
}

// health answers with "ok" or the error of the view and of each part. The status is 503 if there is any error.
func (g *Gateway) health(w http.ResponseWriter, _ *http.Request) {
	status, checks := http.StatusOK, map[string]string{}
	report := func(name string, err error) {
		if checks[name] = "ok"; err != nil {
			status, checks[name] = http.StatusServiceUnavailable, err.Error()
		}
	}
	report("view", g.view.Fresh(g.now()))
	for _, p := range g.parts {
		report(p.name, *p.err.Load())
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(checks) // The client may be gone.
}
