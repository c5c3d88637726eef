// Package gateway makes unmodified proxies, VPN gateways and brokers enforce the ledger's revocations.
//
// A [Gateway] runs next to such a program and keeps a verified local view of the ledger (package mirror). From that
// view and its [Rules], it terminates mutual TLS for a TCP service, answers a proxy's forward-auth requests, terminates
// strongSwan's IKE SAs, and runs a hook command. For software that reads files, it also keeps a CA bundle and CRLs
// current. A light gateway keeps only a status snapshot. docs/guides/gateway has the recipes.
//
// [Rules.Decide] and Rules.decideSA make the decisions, and do no I/O. The other parts act on them. The TLS proxy
// registers a connection before its last check, so that no revocation can fall between the two. It checks the
// connection again when a log entry names its device, and every 400 ms. strongSwan reports a peer's identity but not
// its certificate, so index.go finds certificates by name.
package gateway

import (
	"context"
	"errors"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"reflect"
	"sync/atomic"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/mirror"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/daemon/trustpolicy"
	"github.com/quorate-pki/quorate/internal/outbound"
	"github.com/quorate-pki/quorate/reason"
)

const (
	retryPause     = time.Second           // after a part has failed
	rereadInterval = time.Second           // for the rules and the proxies' certificates
	pollInterval   = 20 * time.Millisecond // while waiting for the gateway to become ready
)

// A Gateway is a running "quorate gateway".
type Gateway struct {
	*daemon.Daemon
	// ForwardAuthAddr is the address of the forward-auth listener, or nil.
	ForwardAuthAddr net.Addr
	// TLSProxyAddrs are the addresses of the TLS proxies, in the order of the configuration.
	TLSProxyAddrs []net.Addr

	cfg          *Config
	rules        atomic.Pointer[Rules] // the current ones; cfg has those of the start
	rulesChanged chan struct{}         // wakes the tunnelWatcher
	started      time.Time
	http         *http.Client // fetches CRLs, and OCSP responses for charon
	source       source
	view         *mirror.Mirror // the same as source, or nil in a light gateway
	metrics      metrics
	filesWritten atomic.Bool
}

// A source knows the status of certificates. It is a mirror.Mirror or a mirror.Light.
type source interface {
	daemon.View
	Find(ctx context.Context, p *mirror.Peer, now time.Time) (*mirror.Certificate, error)
	Fresh(now time.Time) error
	Size() uint64
	Run(ctx context.Context)
	Close() error
}

// A part is background work that acts on the view.
type part struct {
	name string
	// watch works until ctx ends or it fails. It calls working each time it has done its work.
	watch  func(ctx context.Context, working func()) error
	report func(error) // sets the result of the part's readiness check
}

// Start opens the view and the listeners, and starts to follow the log. It succeeds even if no node is reachable.
func Start(cfg *Config, opts daemon.Options) (*Gateway, error) {
	if err := cfg.Check(); err != nil {
		return nil, err
	}
	if err := cfg.checkOutputs(); err != nil {
		return nil, err
	}
	d, err := daemon.New(cfg.Settings, opts)
	if err != nil {
		return nil, err
	}
	g := &Gateway{Daemon: d, cfg: cfg, started: d.Now(), rulesChanged: make(chan struct{}, 1),
		http: &http.Client{Transport: outbound.NamedTransport(), Timeout: 30 * time.Second}}
	g.rules.Store(new(cfg.Rules))
	if cfg.file != "" {
		d.Go(func(ctx context.Context) { daemon.Every(ctx, d.Log, "read the rules", rereadInterval, g.rereadRules) })
	}
	d.OnClose(func() error {
		g.http.CloseIdleConnections()
		return nil
	})
	if err := g.setUp(); err != nil {
		return nil, errors.Join(err, d.Stop())
	}
	g.metrics = newMetrics(d.Metrics, g.source)
	d.Start()
	return g, nil
}

// setUp adds the configured parts to the daemon, and opens the view and the listeners.
func (g *Gateway) setUp() error {
	if err := g.addParts(); err != nil {
		return err
	}
	if err := g.openView(); err != nil {
		return err
	}
	if err := g.listenForwardAuth(); err != nil {
		return err
	}
	return g.listenTLSProxies()
}

func (g *Gateway) addParts() error {
	add := func(name string, watch func(context.Context, func()) error) {
		p := &part{name: name, watch: watch, report: g.Reported(name)}
		g.Go(func(ctx context.Context) { g.runPart(ctx, p) })
	}
	if g.cfg.Files != nil {
		w, err := newFileWriter(g)
		if err != nil {
			return err
		}
		add("files", w.watch)
		g.CertificatesExpire("trust_store_ca", g.cfg.Path(g.cfg.Files.Bundle))
	}
	if g.cfg.StrongSwan != nil {
		w := newTunnelWatcher(g)
		g.Check("strongswan", w.checkProxy)
		g.Check("strongswan", w.checkConnections)
		g.Check("strongswan", w.checkRound)
		g.Check("strongswan", w.filter.check)
		add("strongswan", w.watch)
		// The probe shows the last check that fails. These two explain why the part does not report that it works.
		g.Check("strongswan", w.checkLeases)
		g.Check("strongswan", w.checkLists)
		if address := g.cfg.StrongSwan.StatusProxy; address != "" {
			listener := daemon.Listener{Name: "status_proxy", Address: address, Limits: daemon.ForOneClient()}
			if _, err := g.Listen(listener, w.proxy); err != nil {
				return err
			}
		}
	}
	if len(g.cfg.Hook) > 0 {
		add("hook", g.watchHook)
	}
	return nil
}

func (g *Gateway) openView() error {
	// The client skips a node whose checkpoint is a minute old.
	policy, err := trustpolicy.Open(trustpolicy.Config{File: g.cfg.Path(g.cfg.Policy), Copy: g.cfg.policyCopy(),
		Client: client.Config{Nodes: g.cfg.Nodes, Now: g.Now, MaxAge: time.Minute}, Outbound: g.cfg.Outbound,
		Log: g.Log})
	if err != nil {
		return err
	}
	maxAge, err := g.cfg.maxAge()
	if err != nil {
		return err
	}
	state := g.cfg.Path(g.cfg.State)
	if err := g.checkSavedFiles(); err != nil {
		return err
	}
	used := filepath.Join(state, "view")
	unused := filepath.Join(state, "light")
	if g.cfg.Light {
		used, unused = unused, used
	}
	// The other mode's state will lack the revocations from now on, so a later change back must not resume from it.
	if err := os.RemoveAll(unused); err != nil {
		return err
	}
	if g.cfg.Light {
		g.source, err = mirror.OpenLight(mirror.LightConfig{Client: policy.Client(), Dir: used, MaxAge: maxAge,
			Admits: func(c *mirror.Certificate) bool { return g.rules.Load().Decide(c, g.Now()) == nil }, Log: g.Log})
	} else {
		g.view, err = mirror.Open(mirror.Config{Client: policy.Client(), Dir: used, MaxAge: maxAge,
			Hooks: []mirror.Hook{{Name: hookName, Apply: index}}, Log: g.Log})
		g.source = g.view
	}
	if err != nil {
		return err
	}
	g.OnClose(g.source.Close)
	g.Go(g.source.Run)
	g.Go(policy.Run)
	policy.Monitor(g.Daemon)
	g.Follows(g.source)
	g.WatchDisk(g.cfg.Path(g.cfg.State))
	g.Check("decisions", func(context.Context) error { return g.source.Fresh(g.Now()) })
	g.Check("view", func(context.Context) error {
		if err := g.source.Fresh(g.Now()); err != nil {
			return err
		}
		return daemon.CheckRecent(g.source.AsOf(), g.Now())
	})
	return nil
}

// decide looks a peer's certificate up. It returns the certificate, which may be nil, and why the
// gateway refuses it, or nil.
func (g *Gateway) decide(ctx context.Context, p *mirror.Peer) (*mirror.Certificate, *reason.Error) {
	now := g.Now()
	c, err := g.source.Find(ctx, p, now)
	if err != nil {
		return nil, asRefusal(err)
	}
	return c, g.rules.Load().Decide(c, now)
}

// rereadRules takes the rules from the configuration file again, because a restart would close every connection.
func (g *Gateway) rereadRules(context.Context) error {
	cfg, err := ReadConfig(g.cfg.file)
	if err != nil {
		return err
	}
	old := g.rules.Swap(&cfg.Rules)
	if !reflect.DeepEqual(&cfg.Rules, old) {
		g.Log.Info("using the changed rules")
		select {
		case g.rulesChanged <- struct{}{}:
		default:
		}
	}
	return nil
}

// runPart waits until the view has read the whole log once. It then runs a part, and starts it again after each
// failure.
func (g *Gateway) runPart(ctx context.Context, p *part) {
	if waitUntil(ctx, func() bool { return !g.view.AsOf().IsZero() }) != nil {
		return
	}
	var logged string
	for {
		err := p.watch(ctx, func() {
			if logged != "" {
				g.Log.Info("working again", "part", p.name)
			}
			logged = ""
			p.report(nil)
		})
		if ctx.Err() != nil {
			return
		}
		p.report(err)
		if err.Error() != logged {
			logged = err.Error()
			g.Log.Warn("failed; trying again", "part", p.name, "error", err)
		}
		if !daemon.Sleep(ctx, retryPause) {
			return
		}
	}
}

// WaitReady waits until the view is younger than max_age and the files, if any, are written. The program next to the
// gateway can start then, although /readyz may still fail. WaitReady fails only if ctx ends.
func (g *Gateway) WaitReady(ctx context.Context) error {
	return waitUntil(ctx, func() bool {
		return g.source.Fresh(g.Now()) == nil && (g.cfg.Files == nil || g.filesWritten.Load())
	})
}

func waitUntil(ctx context.Context, done func() bool) error {
	for !done() {
		if !daemon.Sleep(ctx, pollInterval) {
			return ctx.Err()
		}
	}
	return nil
}
