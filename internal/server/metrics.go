package server

import (
	"context"
	"errors"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/internal/reason"
	"github.com/quorate-pki/quorate/internal/share"
	"github.com/quorate-pki/quorate/ledger/node"
)

// healthMetrics says in numbers what /healthz says, of each channel. It asks the nodes at every scrape and keeps
// nothing.
type healthMetrics struct {
	channels func() []*Channel
	now      func() time.Time
	ok       *prometheus.Desc
	starting *prometheus.Desc
	info     *prometheus.Desc
	age      *prometheus.Desc
	submits  *prometheus.Desc
	gauges   []healthGauge
}

type healthGauge struct {
	desc  *prometheus.Desc
	value func(node.Health) float64
}

func newHealthMetrics(channels func() []*Channel, now func() time.Time) *healthMetrics {
	desc := func(name, help string, labels ...string) *prometheus.Desc {
		return prometheus.NewDesc("quorate_"+name, help, append([]string{"channel"}, labels...), nil)
	}
	m := &healthMetrics{channels: channels, now: now,
		ok:       desc("ok", "1 while the node can do its work."),
		starting: desc("starting", "1 while the node is starting, and answers no users yet."),
		info:     desc("info", "Always 1; who this is and which engine orders.", "member", "origin", "engine", "tolerates"),
		age:      desc("cosignature_age_seconds", "Age of a member's newest cosignature; of one that was not heard of since this node started, how long ago that was.", "member"),
		submits:  desc("submissions_total", "Transactions that were submitted here, by what their senders were told.", "outcome"),
	}
	add := func(name, help string, value func(node.Health) float64) {
		m.gauges = append(m.gauges, healthGauge{desc(name, help), value})
	}
	add("height", "Height of the newest executed block.", func(h node.Health) float64 { return float64(h.Height) })
	add("final_height", "Height up to which a quorum has cosigned.", func(h node.Health) float64 { return float64(h.Final) })
	add("lag_blocks", "Ordered blocks that are not final here.", func(h node.Health) float64 { return float64(h.Lag) })
	add("log_size", "Leaves of the final log.", func(h node.Health) float64 { return float64(h.Size) })
	add("log_number", "Number of the log that is open.", func(h node.Health) float64 { return float64(h.Recovery.Log) })
	add("log_sealed", "1 while this member has sealed the log and the next has not opened.", func(h node.Health) float64 { return truth(h.Recovery.Sealed) })
	add("log_contested", "1 while two blocks of one height above the final one have votes.", func(h node.Health) float64 { return truth(h.Recovery.Contested) })
	add("log_wants", "Members that want the log sealed, as far as this one has heard.", func(h node.Health) float64 { return float64(len(h.Recovery.Wants)) })
	add("voted_blocks", "Blocks above the final one that this member voted for.", func(h node.Health) float64 { return float64(h.Recovery.Voted) })
	add("dishonest_leaders", "Members that were proved to have signed two blocks for one place, and do not lead.", func(h node.Health) float64 { return float64(len(h.Recovery.Dishonest)) })
	add("orderer_view", "The orderer's term.", func(h node.Health) float64 { return float64(h.Orderer.View) })
	add("orderer_leads", "1 while this member leads.", func(h node.Health) float64 {
		return truth(h.Orderer.Leader == h.Member || h.Orderer.Leader == "self")
	})
	add("orderer_pool_bytes", "Bytes of transactions that wait for a block here.", func(h node.Health) float64 { return float64(h.Orderer.PoolBytes) })
	add("held_revocations", "Revocations that are held here and that no final block has decided.", func(h node.Health) float64 { return float64(h.Held.Revocations) })
	add("held_oldest_seconds", "Age of the oldest revocation that is held and undecided; 0 when there is none.", func(h node.Health) float64 { return h.Held.Oldest })
	add("diverged", "1 once this node computed another log than it or a quorum signed.", func(h node.Health) float64 { return truth(h.Diverged != "") })
	add("rules", "Protocol version that the next block is judged by.", func(h node.Health) float64 { return float64(h.Rules) })
	add("newest_rules", "Newest protocol version that this build knows.", func(h node.Health) float64 { return float64(h.Newest) })
	add("newer_build", "A newer build is needed: 1 when members vote on a protocol version that this one does not know, 2 when it is decided, 3 when it is in force.", newerBuild)
	return m
}

func newerBuild(h node.Health) float64 {
	if h.Upgrade == nil {
		return 0
	}
	return map[string]float64{"proposed": 1, "decided": 2, "in-force": 3}[h.Upgrade.Stage]
}

func truth(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

// Describe implements prometheus.Collector.
func (m *healthMetrics) Describe(ch chan<- *prometheus.Desc) {
	ch <- m.ok
	ch <- m.starting
	ch <- m.info
	ch <- m.age
	ch <- m.submits
	for _, g := range m.gauges {
		ch <- g.desc
	}
}

// Collect implements prometheus.Collector.
func (m *healthMetrics) Collect(ch chan<- prometheus.Metric) {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	for _, c := range m.channels() {
		m.collect(ctx, c, ch)
	}
}

func (m *healthMetrics) collect(ctx context.Context, c *Channel, ch chan<- prometheus.Metric) {
	gauge := func(d *prometheus.Desc, v float64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, append([]string{c.Name}, labels...)...)
	}
	h, err := c.health(ctx)
	gauge(m.ok, truth(err == nil && h.OK))
	gauge(m.starting, truth(h.Starting))
	if n, _ := c.running(); err != nil || n == nil {
		return
	}
	gauge(m.info, 1, h.Member, h.Origin, h.Orderer.Engine, h.Orderer.Tolerates)
	for _, g := range m.gauges {
		gauge(g.desc, g.value(h))
	}
	for member, at := range h.Cosigned {
		gauge(m.age, m.now().Sub(at).Seconds(), member)
	}
	s := &c.submissions
	counted(ch, m.submits, map[string]*atomic.Uint64{"accepted": &s.Accepted, "refused": &s.Refused, "busy": &s.Busy, "late": &s.Late}, c.Name)
}

// responderMetrics says what is answered by OCSP at an address, and how long with the right certificates. That is about
// all channels there.
type responderMetrics struct {
	answers  *responder // nil while no channel runs there
	now      func() time.Time
	ends     *prometheus.Desc
	answered *prometheus.Desc
}

func newResponderMetrics(answers *responder, now func() time.Time) *responderMetrics {
	return &responderMetrics{answers, now,
		prometheus.NewDesc("quorate_responder_certificate_seconds", "Seconds until the responder certificate ends that goes with OCSP answers about a CA's certificates.", []string{"ca"}, nil),
		prometheus.NewDesc("quorate_ocsp_answers_total", "OCSP answers, by what they say.", []string{"outcome"}, nil)}
}

// Describe implements prometheus.Collector.
func (m *responderMetrics) Describe(ch chan<- *prometheus.Desc) {
	ch <- m.ends
	ch <- m.answered
}

// Collect implements prometheus.Collector.
func (m *responderMetrics) Collect(ch chan<- prometheus.Metric) {
	if m.answers == nil {
		return
	}
	for ca, end := range m.answers.ends() {
		ch <- prometheus.MustNewConstMetric(m.ends, prometheus.GaugeValue, end.Sub(m.now()).Seconds(), ca)
	}
	a := m.answers.answered
	counted(ch, m.answered, map[string]*atomic.Uint64{"good": &a.Good, "revoked": &a.Revoked, "unknown": &a.Unknown, "tryLater": &a.TryLater,
		"unauthorized": &a.Unauthorized, "malformed": &a.Malformed, "failed": &a.Failed})
}

// counted tells counts by outcome, the last label.
func counted(ch chan<- prometheus.Metric, d *prometheus.Desc, by map[string]*atomic.Uint64, labels ...string) {
	for outcome, n := range by {
		ch <- prometheus.MustNewConstMetric(d, prometheus.CounterValue, float64(n.Load()), append(labels[:len(labels):len(labels)], outcome)...)
	}
}

// maxScrapes are answered at a time, a quarter of them to one client: every one asks all the nodes.
const maxScrapes = 16

// collectors are all that is told of an address: of its channels, and of its answers by OCSP, nil while no channel runs
// there.
func collectors(channels func() []*Channel, answers *responder, now func() time.Time) []prometheus.Collector {
	return []prometheus.Collector{newHealthMetrics(channels, now), newResponderMetrics(answers, now)}
}

// metrics serves the Prometheus text format.
func metrics(channels func() []*Channel, answers *responder, now func() time.Time, proxied bool) http.Handler {
	r := prometheus.NewRegistry()
	r.MustRegister(collectors(channels, answers, now)...)
	return admitted(maxScrapes, proxied, promhttp.HandlerFor(r, promhttp.HandlerOpts{}))
}

// admitted answers so many requests for a page at a time, a quarter of them to one client.
func admitted(total int, proxied bool, page http.Handler) http.Handler {
	places := share.Parted(total, 4, proxied)
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		leave, err := problem.Admit(places, w, req)
		if no, refused := errors.AsType[*reason.Error](err); refused {
			problem.Write(w, no)
			return
		}
		defer leave()
		page.ServeHTTP(w, req)
	})
}
