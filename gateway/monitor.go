package gateway

import (
	"errors"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/quorate-pki/quorate/client/mirror"
	"github.com/quorate-pki/quorate/reason"
)

type metrics struct {
	admitted prometheus.Counter
	refused  *prometheus.CounterVec
}

func newMetrics(registry prometheus.Registerer, v source) (m metrics) {
	with := promauto.With(registry)
	m.admitted = with.NewCounter(prometheus.CounterOpts{Name: "quorate_gateway_admitted_total",
		Help: "Requests and connections that were admitted."})
	m.refused = with.NewCounterVec(prometheus.CounterOpts{Name: "quorate_gateway_refused_total",
		Help: "Requests, connections and IKE SAs that were refused or ended."}, []string{"part", "reason"})
	with.NewGaugeFunc(prometheus.GaugeOpts{Name: "quorate_gateway_view_entries",
		Help: "Log entries that the view covers."}, func() float64 { return float64(v.Size()) })
	if light, ok := v.(*mirror.Light); ok {
		with.NewCounterFunc(prometheus.CounterOpts{
			Name: "quorate_gateway_lookups_total",
			Help: "Certificates that a light gateway has asked the nodes about.",
		}, func() float64 { return float64(light.Lookups()) })
	}
	return m
}

// logRefusal counts and logs a refusal by a part of the gateway.
func (g *Gateway) logRefusal(message, part string, refusal *reason.Error, attrs ...any) {
	slug := reason.Of(refusal.Code).Slug
	g.metrics.refused.WithLabelValues(part, slug).Inc()
	attrs = append([]any{"reason", slug}, attrs...)
	if refusal.Detail != "" {
		attrs = append(attrs, "detail", refusal.Detail)
	}
	g.Log.Info(message, attrs...)
}

// asRefusal gives an error a reason code if it has none.
func asRefusal(err error) *reason.Error {
	if refusal, ok := errors.AsType[*reason.Error](err); ok {
		return refusal
	}
	return reason.New(reason.Internal, "%v", err)
}
