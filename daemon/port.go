package daemon

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/internal/share"
	"github.com/quorate-pki/quorate/reason"
)

const unixPrefix = "unix:"

// A Listener describes an address at which a daemon serves HTTP.
type Listener struct {
	// Name labels the listener in metrics and errors.
	Name string
	// Address is host:port, or "unix:PATH" for a socket that only the process's user and group can use.
	Address string
	// Open, if not nil, is a listener that is open already. It takes the place of Address.
	Open net.Listener
	// TLS, if not nil, makes the listener serve HTTPS. See [Daemon.TLSConfig].
	TLS *tls.Config
	// Limits are the defaults that suit this listener. Settings.Limits override them. Exempt is ignored.
	Limits Limits
	// Private makes the listener ignore Settings.TrustedProxies and Settings.Limits, which describe the public side.
	Private bool
	// Probes makes the listener answer /healthz, /readyz and /readyz/COMPONENT.
	Probes bool
	// Ready, if not nil, answers /readyz and the paths below it in place of the daemon's checks.
	Ready http.Handler
	// Refuse, if not nil, writes the 429 response to a client that is over a limit, in the protocol's own format.
	// Retry-After is set already. The default is a problem document.
	Refuse func(http.ResponseWriter, *http.Request, *reason.Error)
	// Tune, if not nil, changes the timeouts or protocols of each server before it is used.
	Tune func(*http.Server)
}

// A Port is an open Listener. It keeps its connections within the limits.
type Port struct {
	net.Listener

	daemon  *Daemon
	cfg     Listener
	proxies proxies
	limiter *limiter
	metrics portMetrics

	handshakes *share.Handshakes // nil without TLS, or without limits for clients

	server   *http.Server       // nil if Accept opened the port
	accepted sync.WaitGroup     // the goroutines of Accept
	requests context.Context    // the base of each request's context
	abort    context.CancelFunc // ends requests
	handling sync.RWMutex       // read-locked by each request, and locked for good by shutDown
}

// Listen opens a listener, and serves handler there once the daemon has started.
func (d *Daemon) Listen(l Listener, handler http.Handler) (net.Addr, error) {
	return d.add(l, func(p *Port) { p.serve(handler) })
}

// Accept is like Listen, for a program that needs a TLS configuration and a server for each connection. It calls serve
// in a new goroutine for each connection. Serve uses [Port.NewServer], and must close the connection and return soon
// after the context of [Daemon.Stopping] ends.
func (d *Daemon) Accept(l Listener, serve func(*Port, net.Conn)) (net.Addr, error) {
	return d.add(l, func(p *Port) {
		p.limitHandshakes()
		p.accepted.Go(func() {
			if !d.awaitStart() {
				return
			}
			for {
				c, err := p.Accept()
				if err == nil {
					p.accepted.Go(func() {
						serve(p, c)
						connOf(c).endHandshake()
					})
				} else if Sleep(d.stopping, 100*time.Millisecond) {
					// The error may pass, like a lack of file descriptors.
					d.Log.Error("cannot accept a connection", "listener", l.Name, "error", err)
				}
				if d.stopping.Err() != nil {
					return
				}
			}
		})
	})
}

// add opens a listener that Stop will close, and passes it to serve.
func (d *Daemon) add(l Listener, serve func(*Port)) (net.Addr, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.stopping.Err() != nil {
		return nil, errors.New("the daemon is stopping")
	}
	p, err := d.open(l)
	if err != nil {
		return nil, err
	}
	d.ports = append(d.ports, p)
	serve(p)
	return p.Addr(), nil
}

func (d *Daemon) open(l Listener) (p *Port, err error) {
	configured := d.settings.Limits
	trusted := d.proxies
	if l.Private {
		configured = Limits{}
		trusted = nil
	}
	p = &Port{
		daemon:  d,
		cfg:     l,
		proxies: trusted,
		limiter: newLimiter(configured, l.Limits),
		metrics: d.traffic.of(l.Name),
	}
	switch socket, unix := strings.CutPrefix(l.Address, unixPrefix); {
	case l.Open != nil:
		p.Listener = l.Open
	case unix:
		p.Listener, err = listenUnix(d.settings.Path(socket))
	default:
		p.Listener, err = d.listen(l.Address)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", l.Name, err)
	}
	p.requests, p.abort = context.WithCancel(context.Background())
	return p, nil
}

// listenUnix listens on a socket that only the process's user and group can use. It replaces a socket that a crash
// left.
func listenUnix(path string) (net.Listener, error) {
	if err := durable.RefuseRoot(path); err != nil {
		return nil, input.Usage(err)
	}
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

// serve answers requests from the start of the daemon until shutDown.
func (p *Port) serve(handler http.Handler) {
	p.server = p.NewServer(handler)
	var l net.Listener = p
	if p.cfg.TLS != nil {
		p.limitHandshakes()
		l = tls.NewListener(p, p.cfg.TLS)
	}
	go func() {
		if !p.daemon.awaitStart() {
			return
		}
		if err := p.server.Serve(l); !errors.Is(err, http.ErrServerClosed) {
			p.daemon.Fail(fmt.Errorf("serving %s: %w", p.Addr(), err))
		}
	}()
}

// shutDown closes the port, gives its requests some time to finish, and returns when no handler is running.
func (p *Port) shutDown(grace time.Duration) {
	ctx, cancel := context.WithTimeout(context.Background(), grace)
	defer cancel()
	defer context.AfterFunc(ctx, p.abort)()
	if p.server != nil && p.server.Shutdown(ctx) != nil {
		_ = p.server.Close() // It can only fail to close the listener again.
	}
	_ = p.Close() // The server has closed it, unless it never ran.
	p.accepted.Wait()
	p.handling.Lock()
	p.abort()
}
