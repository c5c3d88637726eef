package daemon

import (
	"context"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// listTimeout is how long a scrape waits for the lists of one metric.
const listTimeout = 2 * time.Second

// A sample is one series of a gauge.
type sample struct {
	labels [3]string // as many as the gauge has
	value  float64
}

// A listedGauge is a gauge whose series come from several functions. No function can fail a scrape or delay it for
// long.
type listedGauge struct {
	desc   *prometheus.Desc
	labels int
	worse  func(a, b float64) float64 // chooses between two series with the same labels

	mu    sync.Mutex
	lists []*list
}

type list struct {
	read func(context.Context) []sample
	// The gauge's mutex guards these.
	last    []sample
	reading chan struct{} // closed when the call of read in progress returns; nil without one
}

func newListedGauge(name, help string, worse func(a, b float64) float64, labels ...string) *listedGauge {
	return &listedGauge{desc: prometheus.NewDesc(name, help, labels, nil), labels: len(labels), worse: worse}
}

func (g *listedGauge) add(read func(context.Context) []sample) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.lists = append(g.lists, &list{read: read})
}

// refresh calls every function that is not still running, and returns a channel for each that closes when it returns.
func (g *listedGauge) refresh() (done []chan struct{}) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, l := range g.lists {
		if l.reading == nil {
			l.reading = make(chan struct{})
			go g.read(l)
		}
		done = append(done, l.reading)
	}
	return done
}

// read may take longer than a scrape, so that the next scrape gets the result of a slow function.
func (g *listedGauge) read(l *list) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	samples := l.read(ctx)
	g.mu.Lock()
	defer g.mu.Unlock()
	if ctx.Err() == nil {
		l.last = samples
	}
	close(l.reading)
	l.reading = nil
}

// Describe implements prometheus.Collector.
func (g *listedGauge) Describe(out chan<- *prometheus.Desc) { out <- g.desc }

// Collect implements prometheus.Collector. It repeats the previous result of a function that is too slow.
func (g *listedGauge) Collect(out chan<- prometheus.Metric) {
	for labels, value := range g.current() {
		out <- prometheus.MustNewConstMetric(g.desc, prometheus.GaugeValue, value, labels[:g.labels]...)
	}
}

// current reads the lists again, and returns the series by their labels.
func (g *listedGauge) current() map[[3]string]float64 {
	ctx, cancel := context.WithTimeout(context.Background(), listTimeout)
	defer cancel()
	for _, done := range g.refresh() {
		select {
		case <-done:
		case <-ctx.Done():
		}
	}
	return g.series()
}

func (g *listedGauge) series() map[[3]string]float64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	series := map[[3]string]float64{}
	for _, l := range g.lists {
		for _, s := range l.last {
			for i, label := range s.labels {
				s.labels[i] = strings.ToValidUTF8(label, "?")
			}
			if other, ok := series[s.labels]; ok {
				s.value = g.worse(s.value, other)
			}
			series[s.labels] = s.value
		}
	}
	return series
}
