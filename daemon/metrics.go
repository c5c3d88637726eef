package daemon

import "github.com/prometheus/client_golang/prometheus"

// trafficMetrics are the metrics of all listeners.
type trafficMetrics struct {
	requests, limited *prometheus.CounterVec
	seconds           *prometheus.HistogramVec
	connections       *prometheus.GaugeVec
}

// portMetrics are the metrics of one listener.
type portMetrics struct {
	requests, limited *prometheus.CounterVec
	ok                prometheus.Counter // the requests with status 200, which saves a lookup
	seconds           prometheus.Observer
	connections       prometheus.Gauge
}

func newTrafficMetrics(registry prometheus.Registerer) trafficMetrics {
	m := trafficMetrics{
		requests: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "quorate_http_requests_total",
			Help: "HTTP requests other than probes, by listener and status code."}, []string{"listener", "code"}),
		limited: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "quorate_http_limited_total",
			Help: "Requests that a limit refused and connections that it closed, by the name of the setting."},
			[]string{"listener", "limit"}),
		seconds: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name:    "quorate_http_request_duration_seconds",
			Help:    "The time that HTTP requests took, including long polls.",
			Buckets: prometheus.ExponentialBuckets(0.00025, 4, 10),
		}, []string{"listener"}),
		connections: prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: "quorate_http_connections",
			Help: "Open connections."}, []string{"listener"}),
	}
	registry.MustRegister(m.requests, m.limited, m.seconds, m.connections)
	return m
}

func (m trafficMetrics) of(listener string) portMetrics {
	labels := prometheus.Labels{"listener": listener}
	return portMetrics{
		requests:    m.requests.MustCurryWith(labels),
		limited:     m.limited.MustCurryWith(labels),
		ok:          m.requests.WithLabelValues(listener, "200"),
		seconds:     m.seconds.With(labels),
		connections: m.connections.With(labels),
	}
}
