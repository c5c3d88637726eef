package member

import (
	"context"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorate-pki/quorate/ledger/api"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/ocsp"
)

// healthMetrics exports the node's health as Prometheus metrics. It queries the node at every scrape.
type healthMetrics struct {
	status      *nodeStatus
	submissions *api.Submissions
	now         func() time.Time
	started     time.Time
	ok          *prometheus.Desc
	unreachable *prometheus.Desc
	mayFail     *prometheus.Desc
	starting    *prometheus.Desc
	info        *prometheus.Desc
	halt        *prometheus.Desc
	age         *prometheus.Desc
	lag         *prometheus.Desc
	submits     *prometheus.Desc
	gauges      []healthGauge
}

type healthGauge struct {
	desc  *prometheus.Desc
	value func(wire.Health) float64
}

func newHealthMetrics(status *nodeStatus, submissions *api.Submissions, now func() time.Time) *healthMetrics {
	desc := func(name, help string, labels ...string) *prometheus.Desc {
		return prometheus.NewDesc("quorate_"+name, help, append([]string{"channel"}, labels...), nil)
	}
	m := &healthMetrics{status: status, submissions: submissions, now: now, started: now(),
		ok:       desc("ok", "1 while the node is healthy."),
		starting: desc("starting", "1 while the node is starting and does not serve clients yet."),
		info: desc("info", "Always 1. The labels identify the member and its ordering engine.", "member", "origin",
			"engine", "tolerates"),
		unreachable: desc("member_unreachable", "Always 1, and present only while this node cannot reach the member.",
			"member"),
		mayFail: desc("members_may_fail",
			"How many more members may fail before writes stop. If it is negative, that many must return."),
		halt: desc("halted_transaction", "Always 1, and present only while the node is halted. The labels say where it crashed.", "height", "transaction"),
		age: desc("cosignature_age_seconds",
			"Age of a member's newest cosignature, or this node's uptime if it has received none.", "member"),
		lag: desc("replica_lag_seconds",
			"Age of the newest checkpoint that a replica serves, by its cosignatures."),
		submits: desc("submissions_total", "Transactions submitted to this node, by outcome.", "outcome"),
	}
	add := func(name, help string, value func(wire.Health) float64) {
		m.gauges = append(m.gauges, healthGauge{desc(name, help), value})
	}
	add("height", "Height of the newest executed block.", func(h wire.Health) float64 { return float64(h.Height) })
	add("final_height", "Height up to which a quorum has cosigned.", func(h wire.Health) float64 {
		return float64(h.Final)
	})
	add("lag_blocks", "Ordered blocks that are not yet final on this node.", func(h wire.Health) float64 {
		return float64(h.Lag)
	})
	add("log_size", "Number of entries in the final log.", func(h wire.Health) float64 { return float64(h.Size) })
	add("log_number", "Number of the log that is open.", func(h wire.Health) float64 { return float64(h.Recovery.Log) })
	add("log_sealed", "1 while this member has sealed the log and the next has not opened.",
		func(h wire.Health) float64 { return boolGauge(h.Recovery.Sealed) })
	add("log_contested", "1 while two blocks of one height above the final one have votes.",
		func(h wire.Health) float64 { return boolGauge(h.Recovery.Contested) })
	add("log_wants", "Members that are known to have asked for the log to be sealed.", func(h wire.Health) float64 {
		return float64(len(h.Recovery.Wants))
	})
	add("voted_blocks", "Blocks above the final one that this member voted for.", func(h wire.Health) float64 {
		return float64(h.Recovery.Voted)
	})
	add("dishonest_leaders", "Members that were proved to have signed two blocks at one height, and may not lead.",
		func(h wire.Health) float64 { return float64(len(h.Recovery.Dishonest)) })
	add("orderer_view", "The orderer's term.", func(h wire.Health) float64 { return float64(h.Orderer.View) })
	add("orderer_leads", "1 while this member leads.", func(h wire.Health) float64 {
		return boolGauge(h.Orderer.Leader == h.Member)
	})
	add("waiting_transactions", "Transactions that this node has accepted and that are not final.",
		func(h wire.Health) float64 { return float64(h.Waiting.Transactions) })
	add("waiting_longest_seconds", "For how long the longest-waiting account has had no transaction become final.",
		func(h wire.Health) float64 { return h.Waiting.Longest })
	add("post_quantum_lag_seconds", "For how long no quorum has cosigned this node's newest checkpoint with ML-DSA.",
		func(h wire.Health) float64 { return h.PostQuantum.Lag })
	add("post_quantum_missing_members", "Members that gave no ML-DSA cosignature when this node last asked.",
		func(h wire.Health) float64 { return float64(len(h.PostQuantum.Missing)) })
	add("post_quantum_unproved_changes", "Changes of members that lack an ML-DSA quorum of the earlier members.",
		func(h wire.Health) float64 { return float64(h.PostQuantum.Unproved) })
	add("diverged", "1 once this node's log differs from one that it or a quorum signed.", func(h wire.Health) float64 {
		return boolGauge(h.Diverged != "")
	})
	add("halted", "1 while this node does not execute a block in which it crashed twice.", func(h wire.Health) float64 {
		return boolGauge(h.Halted != nil)
	})
	add("protocol_version", "Protocol version that applies to the next block.", func(h wire.Health) float64 {
		return float64(h.ProtocolVersion)
	})
	add("newest_protocol_version", "Newest protocol version that this build knows.", func(h wire.Health) float64 {
		return float64(h.NewestProtocolVersion)
	})
	add("newer_build", "A newer build is needed: 1 when members vote on a protocol version that this build does not support, 2 when it is approved, 3 when it is active.", newerBuild)
	return m
}

func newerBuild(h wire.Health) float64 {
	if h.Upgrade == nil {
		return 0
	}
	return map[string]float64{"proposed": 1, "decided": 2, "in-force": 3}[h.Upgrade.Stage]
}

func boolGauge(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

// Describe implements prometheus.Collector.
func (m *healthMetrics) Describe(ch chan<- *prometheus.Desc) {
	ch <- m.ok
	ch <- m.starting
	ch <- m.unreachable
	ch <- m.mayFail
	ch <- m.info
	ch <- m.halt
	ch <- m.age
	ch <- m.lag
	ch <- m.submits
	for _, g := range m.gauges {
		ch <- g.desc
	}
}

// Collect implements prometheus.Collector.
func (m *healthMetrics) Collect(ch chan<- prometheus.Metric) {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	channel := m.status.channel.Name
	gauge := func(d *prometheus.Desc, v float64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, append([]string{channel}, labels...)...)
	}
	h, err := m.status.health(ctx)
	gauge(m.ok, boolGauge(err == nil && h.OK))
	gauge(m.starting, boolGauge(h.Starting))
	if r := h.Reachability; r != nil {
		gauge(m.mayFail, float64(r.MayFail))
		for _, member := range r.Unreachable {
			gauge(m.unreachable, 1, member)
		}
	}
	if err != nil || h.Starting {
		return
	}
	gauge(m.info, 1, h.Member, h.Origin, h.Orderer.Engine, h.Orderer.Tolerates)
	for _, g := range m.gauges {
		gauge(g.desc, g.value(h))
	}
	if h.Halted != nil {
		gauge(m.halt, 1, strconv.FormatUint(h.Halted.Height, 10), h.Halted.Transaction)
	}
	if h.Replica != nil {
		gauge(m.lag, m.now().Sub(h.Freshness).Seconds())
		h.Cosigned = nil // A replica cannot tell a member's lag from its own.
	}
	for member, at := range h.Cosigned {
		if at.IsZero() {
			at = m.started
		}
		gauge(m.age, m.now().Sub(at).Seconds(), member)
	}
	s := m.submissions
	counted(ch, m.submits, map[string]*atomic.Uint64{
		"accepted": &s.Accepted,
		"refused":  &s.Refused,
		"busy":     &s.Busy,
		"late":     &s.Late,
	}, channel)
}

// responderMetrics exports the OCSP counters.
type responderMetrics struct {
	counters *ocsp.Answered
	answered *prometheus.Desc
}

func newResponderMetrics(counters *ocsp.Answered) *responderMetrics {
	return &responderMetrics{counters,
		prometheus.NewDesc("quorate_ocsp_answers_total", "OCSP answers, by outcome.", []string{"outcome"}, nil)}
}

// Describe implements prometheus.Collector.
func (m *responderMetrics) Describe(ch chan<- *prometheus.Desc) { ch <- m.answered }

// Collect implements prometheus.Collector.
func (m *responderMetrics) Collect(ch chan<- prometheus.Metric) {
	a := m.counters
	counted(ch, m.answered, map[string]*atomic.Uint64{
		"good":         &a.Good,
		"revoked":      &a.Revoked,
		"unknown":      &a.Unknown,
		"tryLater":     &a.TryLater,
		"unauthorized": &a.Unauthorized,
		"malformed":    &a.Malformed,
		"failed":       &a.Failed,
	})
}

// counted sends one counter for each outcome. The outcome is the last label.
func counted(ch chan<- prometheus.Metric, d *prometheus.Desc, by map[string]*atomic.Uint64, labels ...string) {
	for outcome, n := range by {
		ch <- prometheus.MustNewConstMetric(d, prometheus.CounterValue, float64(n.Load()),
			append(labels[:len(labels):len(labels)], outcome)...)
	}
}
