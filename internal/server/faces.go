package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate-pki/quorate/console"
	"github.com/quorate-pki/quorate/identity/did"
	"github.com/quorate-pki/quorate/internal/input"
	"github.com/quorate-pki/quorate/internal/share"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/api"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/ocsp"
)

// faces are the addresses where a member answers users: its own, and one more for each channel that has an address of
// its own. What is not served at an address is not told there either, by no page of it.
type faces struct {
	m        *Member
	capacity *api.Capacity  // of all channels, wherever they are served
	pages    *share.Places  // of the consoles
	indexing sync.WaitGroup // the consoles' indexes

	mu  sync.Mutex
	All []*face // the first is the member's own
}

// face is one address and the channels that are served there.
type face struct {
	m        *Member
	address  string // as configured
	url      string
	Server   *http.Server
	stopping context.Context
	routes   atomic.Pointer[routes]
	channels atomic.Pointer[[]*Channel]
	apis     map[*Channel]http.Handler // of those that run
	consoles map[*Channel]http.Handler
	answered ocsp.Answered // by one responder after the other

	delegating sync.Mutex // guards answers, and is held while a CA gives it a certificate
	answers    *responder // nil while no channel runs here
}

// open listens at an address and serves what its routes are by then.
func (fs *faces) open(address string) (*face, error) {
	l, err := net.Listen("tcp", address)
	if err != nil {
		return nil, fmt.Errorf("listen: %w", err)
	}
	l = share.Listener(l, share.Parted(MaxConnections, 8, fs.m.cfg.proxied))
	f := &face{m: fs.m, address: address, url: "http://" + l.Addr().String(), apis: map[*Channel]http.Handler{},
		consoles: map[*Channel]http.Handler{}}
	f.routes.Store(&routes{})
	f.channels.Store(&[]*Channel{})
	var stop context.CancelFunc
	f.stopping, stop = context.WithCancel(context.Background())
	f.Server = &http.Server{Handler: f, ReadHeaderTimeout: 10 * time.Second, ReadTimeout: 20 * time.Second,
		WriteTimeout: 120 * time.Second, IdleTimeout: 120 * time.Second, MaxHeaderBytes: 64 << 10,
		ErrorLog: slog.NewLogLogger(fs.m.cfg.Log.Handler(), slog.LevelWarn)}
	f.Server.RegisterOnShutdown(stop)
	go func() { fs.m.ends(f.Server.Serve(l)) }()
	fs.All = append(fs.All, f)
	return f, nil
}

// MaxConnections are open at an address at a time. Each costs some 10 KiB while it says nothing; a file descriptor each
// is left for what else the node has open. An eighth of them is one client's.
const MaxConnections = 4096

// maxResolutions limits the DID resolutions in progress at an address. One client may have a quarter of them.
const maxResolutions = 1024

// ServeHTTP answers by the routes as they are now.
func (f *face) ServeHTTP(w http.ResponseWriter, r *http.Request) { f.routes.Load().ServeHTTP(w, r) }

// of is where a channel is served; nil: nowhere yet.
func (fs *faces) of(c *Channel) *face {
	for _, f := range fs.All {
		if c.listen == "" || c.listen == f.address {
			return f
		}
	}
	return nil
}

// url is where a channel's users are answered.
func (fs *faces) url(c *Channel) string {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	return fs.of(c).url
}

// expect makes room for a channel that does not run yet: its health is told where it will be served.
func (fs *faces) expect(c *Channel) error {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	f := fs.of(c)
	if f == nil {
		var err error
		if f, err = fs.open(c.listen); err != nil {
			return err
		}
	}
	known := append(slices.Clone(*f.channels.Load()), c)
	f.channels.Store(&known)
	if err := f.lay(); err != nil {
		known = known[:len(known)-1]
		f.channels.Store(&known)
		return err
	}
	return nil
}

// show serves a channel that runs from now on.
func (fs *faces) show(c *Channel) error {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	return fs.of(c).lay()
}

// again serves a channel by the keys that this member has now.
func (fs *faces) again(c *Channel) error {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	f := fs.of(c)
	before := f.apis[c]
	delete(f.apis, c)
	err := f.lay()
	if err != nil {
		f.apis[c] = before
	}
	return err
}

// lay makes the table of routes anew: a row for each channel that runs, and what is of all of them.
func (f *face) lay() error {
	var out routes
	var from []answeredFrom
	var first, home http.Handler
	var row *ledger.Member // of the first channel here that runs: whose responder key answers
	for _, c := range *f.channels.Load() {
		n, _ := c.running()
		if n == nil {
			continue
		}
		h := f.apis[c]
		if h == nil {
			var err error
			if h, err = f.api(c, n); err != nil {
				return err
			}
			f.apis[c] = h
		}
		if first == nil {
			first, home, row = h, f.console(c, n), c.inForce()
		}
		from = append(from, answeredFrom{c.Name, n, c.Data})
		out = append(out, route{"/v1/" + c.Name, h}, route{"/log/" + c.Name, h}, route{console.Prefix + "/" + c.Name, f.console(c, n)})
		if c == f.m.first {
			resolver := did.NewHandler(did.Config{Ledger: n, Now: f.m.cfg.Now, Logger: f.m.cfg.Log})
			out = append(out, route{did.Prefix, admitted(maxResolutions, f.m.cfg.proxied, resolver)})
		}
	}
	var answers *responder
	if first != nil {
		cfg, err := f.m.cfg.answering(row)
		if err != nil {
			return err
		}
		f.delegating.Lock()
		defer f.delegating.Unlock()
		if answers, err = newResponder(cfg, from, cfg.Now, &f.answered); err != nil {
			return err
		}
		f.answers = answers
		// What is no channel here is refused by the first: it knows how.
		out = append(out, route{"/v1", first}, route{"/log", first}, route{OCSPPrefix, answers})
	}
	all := func() []*Channel { return *f.channels.Load() }
	out = append(out, route{HealthPrefix, health(all, f.m.cfg.proxied)}, route{"/metrics", metrics(all, answers, f.m.cfg.Now, f.m.cfg.proxied)})
	if first == nil {
		out = append(out, route{"", notYet(all)})
	} else {
		out = append(out, route{"", withHomePage(home, ocspAnywhere(answers))})
	}
	f.routes.Store(&out)
	return nil
}

// api is the HTTP face of one channel.
func (f *face) api(c *Channel, n *node.Node) (http.Handler, error) {
	teller, err := teller(f.m.cfg, c.inForce())
	if err != nil {
		return nil, err
	}
	return api.New(api.Config{Channel: c.Name, Reader: n, Submit: n, Accuser: n, Epochs: n, Contracts: n, Sealed: n, Teller: teller, Settler: n,
		Delegations: &delegations{f, c.Data, n}, Submissions: &c.submissions, Logger: f.m.cfg.Log, Changed: n.Changed,
		Stopping: f.stopping.Done(), Capacity: f.m.Faces.capacity, Now: f.m.cfg.Now, OCSP: f.says}), nil
}

// says is what OCSP answers about a certificate at this address.
func (f *face) says(ctx context.Context, certificate []byte) (string, error) {
	f.delegating.Lock()
	answers := f.answers
	f.delegating.Unlock()
	return answers.looked().Says(ctx, certificate)
}

// stop takes no new requests and lets the ones at hand end.
func (fs *faces) stop() error {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	errs := make([]error, len(fs.All))
	var wg sync.WaitGroup
	for i, f := range fs.All {
		wg.Go(func() {
			ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
			defer cancel()
			if errs[i] = f.Server.Shutdown(ctx); errs[i] != nil {
				// Whoever still talks is cut off: the node waits for its readers, and they for their clients.
				errs[i] = f.Server.Close()
			}
		})
	}
	wg.Wait()
	fs.indexing.Wait()
	return errors.Join(errs...)
}

// answering is cfg with the responder key that a member set gives the member.
func (cfg MemberConfig) answering(row *ledger.Member) (MemberConfig, error) {
	key, err := cfg.Keys.ResponderIn(row)
	if err != nil {
		return cfg, input.Usage(fmt.Errorf("keys: %w", err))
	}
	keys := *cfg.Keys
	keys.Responder, cfg.Keys = key, &keys
	return cfg, nil
}

// teller is who signs that certificates are unknown: the member, by the key it signs OCSP answers with.
func teller(cfg MemberConfig, row *ledger.Member) (api.Teller, error) {
	cfg, err := cfg.answering(row)
	if err != nil {
		return api.Teller{}, err
	}
	key, err := ledger.NewSigner(cfg.Keys.Responder, row.Keys[ledger.KeyResponder])
	if err != nil {
		return api.Teller{}, fmt.Errorf("the responder key: %w", err)
	}
	return api.Teller{Member: row.Number, Key: key}, nil
}
