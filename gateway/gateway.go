// Package gateway makes unmodified proxies, VPN gateways and brokers enforce the ledger's revocations.
//
// A [Gateway] runs next to such a program and keeps a verified local view of the ledger (package view). From that view
// and its [Rules], it answers a proxy's forward-auth requests, terminates strongSwan's IKE SAs, and runs a hook command.
// For software that reads files, it also keeps a CA bundle and CRLs current. docs/guides/gateway has the recipes.
package gateway

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate-pki/quorate/internal/input"
	"github.com/quorate-pki/quorate/ledger/client"
	"github.com/quorate-pki/quorate/ledger/mirror"
)

const (
	retryPause   = time.Second           // after a part has failed
	pollInterval = 20 * time.Millisecond // while waiting for the gateway to become ready
)

// Options are the parts of a gateway's environment. The zero value is valid.
type Options struct {
	Log *slog.Logger     // the default discards everything
	Now func() time.Time // the default is time.Now
}

// A Gateway is a running "quorate gateway".
type Gateway struct {
	// ForwardAuthAddr and MonitorAddr are the addresses of the listeners, or nil.
	ForwardAuthAddr, MonitorAddr net.Addr
	// Failed receives an error if a listener stops working.
	Failed <-chan error

	cfg          *Config
	log          *slog.Logger
	now          func() time.Time
	started      time.Time
	http         *http.Client // fetches CRLs
	view         *mirror.Mirror
	metrics      metrics
	parts        []*part
	filesWritten atomic.Bool

	servers  []*http.Server
	failed   chan error
	cancel   context.CancelFunc
	running  sync.WaitGroup
	requests sync.RWMutex // read-locked by each request, so that the view is not closed during one
}

// A part is background work that acts on the view.
type part struct {
	name string
	// watch works until ctx ends or it fails. It calls working each time it has done its work.
	watch func(ctx context.Context, working func()) error
	err   atomic.Pointer[error] // points to nil while the part works
}

// Start opens the view and the listeners, and starts to follow the log. It succeeds even if no node is reachable.
func Start(cfg *Config, opts Options) (*Gateway, error) {
	if err := cfg.check(); err != nil {
		return nil, err
	}
	g := &Gateway{cfg: cfg, log: opts.Log, now: opts.Now, failed: make(chan error, 2), http: &http.Client{Timeout: 30 * time.Second}}
	if g.log == nil {
		g.log = slog.New(slog.DiscardHandler)
	}
	if g.now == nil {
		g.now = time.Now
	}
	g.started, g.Failed = g.now(), g.failed
	if err := g.addParts(); err != nil {
		return nil, err
	}
	if err := g.openView(); err != nil {
		return nil, err
	}
	g.metrics = newMetrics(g.view)
	var ctx context.Context
	ctx, g.cancel = context.WithCancel(context.Background())
	var err error
	if cfg.ForwardAuth != nil {
		g.ForwardAuthAddr, err = g.serve(cfg.ForwardAuth.Listen, http.HandlerFunc(g.forwardAuth))
	}
	if cfg.Monitor != "" && err == nil {
		g.MonitorAddr, err = g.serve(cfg.Monitor, g.monitor())
	}
	if err != nil {
		return nil, errors.Join(err, g.Stop())
	}
	g.running.Go(func() { g.view.Run(ctx) })
	for _, p := range g.parts {
		g.running.Go(func() { g.runPart(ctx, p) })
	}
	return g, nil
}

func (g *Gateway) addParts() error {
	add := func(name string, watch func(context.Context, func()) error) {
		p := &part{name: name, watch: watch}
		p.err.Store(new(errors.New("it has not started yet")))
		g.parts = append(g.parts, p)
	}
	if g.cfg.Files != nil {
		w, err := newFileWriter(g)
		if err != nil {
			return err
		}
		add("files", w.watch)
	}
	if g.cfg.StrongSwan != nil {
		add("strongswan", g.watchStrongSwan)
	}
	if len(g.cfg.Hook) > 0 {
		add("hook", g.watchHook)
	}
	return nil
}

func (g *Gateway) openView() error {
	policy, err := input.ReadPolicy(g.cfg.path(g.cfg.Policy))
	if err != nil {
		return err
	}
	// An origin is CONSORTIUM/CHANNEL/NUMBER. The client skips a node whose checkpoint is a minute old.
	c, err := client.New(client.Config{Nodes: slices.Clone(g.cfg.Nodes), Channel: path.Base(path.Dir(policy.Origin)),
		Policy: policy, Now: g.now, MaxAge: time.Minute})
	if err != nil {
		return err
	}
	maxAge, err := g.cfg.maxAge()
	if err != nil {
		return err
	}
	g.view, err = mirror.Open(mirror.Config{Client: c, Dir: filepath.Join(g.cfg.path(g.cfg.State), "view"), MaxAge: maxAge,
		Hooks: []mirror.Hook{{Name: hookName, Apply: index}}, Log: g.log})
	return err
}

// runPart waits until the view has read the whole log once. It then runs a part, and starts it again after each failure.
func (g *Gateway) runPart(ctx context.Context, p *part) {
	up := g.metrics.up.WithLabelValues(p.name)
	if waitUntil(ctx, func() bool { return !g.view.AsOf().IsZero() }) != nil {
		return
	}
	var logged string
	for {
		err := p.watch(ctx, func() {
			if logged != "" {
				g.log.Info("working again", "part", p.name)
			}
			logged = ""
			p.err.Store(new(error))
			up.Set(1)
		})
		if ctx.Err() != nil {
			return
		}
		p.err.Store(&err)
		up.Set(0)
		if err.Error() != logged {
			logged = err.Error()
			g.log.Warn("failed; trying again", "part", p.name, "error", err)
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(retryPause):
		}
	}
}

// serve serves a handler at "unix:PATH" or at HOST:PORT.
func (g *Gateway) serve(address string, handler http.Handler) (net.Addr, error) {
	var l net.Listener
	var err error
	if socket, ok := strings.CutPrefix(address, "unix:"); ok {
		l, err = listenUnix(g.cfg.path(socket))
	} else {
		l, err = net.Listen("tcp", address)
	}
	if err != nil {
		return nil, err
	}
	server := &http.Server{ReadHeaderTimeout: 10 * time.Second, IdleTimeout: 5 * time.Minute, MaxHeaderBytes: 64 << 10,
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if !g.requests.TryRLock() {
				http.Error(w, "the gateway is stopping", http.StatusServiceUnavailable)
				return
			}
			defer g.requests.RUnlock()
			handler.ServeHTTP(w, r)
		})}
	g.servers = append(g.servers, server)
	g.running.Go(func() {
		if err := server.Serve(l); !errors.Is(err, http.ErrServerClosed) {
			g.failed <- fmt.Errorf("serving %s: %w", address, err)
		}
	})
	return l.Addr(), nil
}

// listenUnix listens on a socket that only the process's user and group can use. It replaces a socket that a crash left.
func listenUnix(path string) (net.Listener, error) {
	if info, err := os.Lstat(path); err == nil && info.Mode().Type() == fs.ModeSocket {
		if conn, err := net.Dial("unix", path); err == nil {
			return nil, errors.Join(fmt.Errorf("another process listens on %s", path), conn.Close())
		}
		if err := os.Remove(path); err != nil {
			return nil, err
		}
	}
	l, err := net.Listen("unix", path)
	if err != nil {
		return nil, err
	}
	if err := os.Chmod(path, 0o660); err != nil {
		return nil, errors.Join(err, l.Close())
	}
	return l, nil
}

// WaitReady waits until the view is fresh and the files, if any, are written. The program next to the gateway can start
// then. WaitReady fails only if ctx ends.
func (g *Gateway) WaitReady(ctx context.Context) error {
	return waitUntil(ctx, func() bool { return g.view.Fresh(g.now()) == nil && (g.cfg.Files == nil || g.filesWritten.Load()) })
}

func waitUntil(ctx context.Context, done func() bool) error {
	for !done() {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(pollInterval):
		}
	}
	return nil
}

// Stop closes the listeners, ends all work and closes the view. It must be called once.
func (g *Gateway) Stop() (err error) {
	for _, server := range g.servers {
		err = errors.Join(err, server.Close())
	}
	g.cancel()
	g.running.Wait()
	g.requests.Lock() // never unlocked, so that no later request reads the closed view
	g.http.CloseIdleConnections()
	return errors.Join(err, g.view.Close())
}
