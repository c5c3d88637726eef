//go:build e2e

// Package monitoring tests the daemons' metrics, the alert rules, and that the daemons keep running for over a year.
package monitoring

import (
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/gateway"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/programs/devnet/devnettest"
	"github.com/quorate-pki/quorate/programs/devnet/operators/operatorstest"
	"github.com/quorate-pki/quorate/programs/installation"
	"github.com/quorate-pki/quorate/programs/operator"
)

const day = 24 * time.Hour

// A world is a consortium, the service of op-one and a gateway, which share a clock that a test can put forward.
type world struct {
	*operatorstest.Net
	t       *testing.T
	ahead   atomic.Int64
	service *operator.Service
	gateway *gateway.Gateway
	dir     string // the gateway's
}

// newWorld starts the consortium. Until start is called, the services run on the real clock.
func newWorld(t *testing.T, members int, adjust ...func(*operator.Config)) *world {
	w := &world{t: t, dir: t.TempDir()}
	w.Net = operatorstest.StartOn(t, devnettest.StartWithClock(t, members, w.now), adjust...)
	return w
}

func (w *world) now() time.Time { return time.Now().Add(time.Duration(w.ahead.Load())) }

// start restarts the service of op-one on the world's clock, and starts the gateway with the given settings.
func (w *world) start(settings daemon.Settings) {
	testkit.Check(w.t, w.OpOne.Stop())
	testkit.Check(w.t, w.OpTwo.Stop())
	options := func(name string) daemon.Options {
		log := slog.New(slog.NewTextHandler(w.t.Output(), &slog.HandlerOptions{Level: slog.LevelError}))
		return daemon.Options{Log: log.With("daemon", name), Now: w.now}
	}
	cfg := w.OpOne.Config
	w.service = testkit.Must(operator.Start(w.t.Context(), cfg, options("service")))
	w.t.Cleanup(func() { testkit.Check(w.t, w.service.Stop()) })
	settings.Dir = w.dir
	w.gateway = testkit.Must(gateway.Start(&gateway.Config{
		Settings:    settings,
		Nodes:       w.Nodes,
		Policy:      w.Policy,
		State:       "state",
		Operator:    "op-one",
		Rules:       gateway.Rules{{Holders: []string{"op-one"}}},
		ForwardAuth: &gateway.ForwardAuthConfig{Listen: "127.0.0.1:0", Format: "caddy"},
		Files: &gateway.FilesConfig{Bundle: "bundle.pem", CRLs: "crls.pem",
			CAs: []gateway.CAConfig{{Chain: filepath.Join(cfg.Dir, installation.ChainFile), Service: cfg.HTTP.URL}}},
	}, options("gateway")))
	w.t.Cleanup(func() { testkit.Check(w.t, w.gateway.Stop()) })
}

func (w *world) daemons() map[string]*daemon.Daemon {
	all := map[string]*daemon.Daemon{"service": w.service.Daemon, "gateway": w.gateway.Daemon}
	for _, m := range w.Members {
		all[m.Name] = m.Daemon
	}
	return all
}

// eventually repeats a step until it succeeds.
func (w *world) eventually(what string, step func() error) {
	w.t.Helper()
	deadline := time.Now().Add(time.Minute)
	for tick := time.Tick(150 * time.Millisecond); ; <-tick {
		err := step()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			w.t.Fatalf("day %d: waiting until %s: %v", time.Duration(w.ahead.Load())/day, what, err)
		}
	}
}

// gauges returns the series of a gauge. The key has the values of the labels, in the order of their names.
func gauges(d *daemon.Daemon, name string) map[string]float64 {
	series := map[string]float64{}
	for _, family := range testkit.Must(d.Metrics.Gather()) {
		for _, m := range family.Metric {
			if family.GetName() == name {
				var labels []string
				for _, l := range m.Label {
					labels = append(labels, l.GetValue())
				}
				series[strings.Join(labels, " ")] = m.Gauge.GetValue()
			}
		}
	}
	return series
}

// wantGauge waits until a series has a value.
func (w *world) wantGauge(d *daemon.Daemon, name, labels string, want float64) {
	w.t.Helper()
	w.eventually(fmt.Sprintf("%s{%s} is %v", name, labels, want), func() error {
		series := gauges(d, name)
		if got, ok := series[labels]; !ok || got != want {
			return fmt.Errorf("the series are %v", series)
		}
		return nil
	})
}
