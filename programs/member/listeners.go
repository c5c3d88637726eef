package member

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/console"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/identity/did"
	"github.com/quorate-pki/quorate/internal/share"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/api"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/ocsp"
)

// listeners holds the addresses at which a member serves clients: its own, and one for each channel that has a separate
// address. No page at an address reveals a channel that is served elsewhere.
type listeners struct {
	m        *Member
	capacity *api.Capacity  // shared by all channels and addresses
	pages    *share.Slots   // of the consoles
	indexing sync.WaitGroup // the consoles' indexes
	answered ocsp.Answered  // OCSP counters, which outlive each responder

	mu  sync.Mutex
	All []*listener // the member's own address comes first
}

// A listener is one client address with the channels that it serves.
type listener struct {
	m        *Member
	address  string // as configured
	url      string
	routes   atomic.Pointer[routes]
	channels atomic.Pointer[[]*Channel]
	apis     map[*Channel]http.Handler // the API of each running channel
	consoles map[*Channel]http.Handler

	delegating sync.Mutex // guards answers; held while a CA uploads a responder certificate
	answers    *responder // nil while no channel is running at this address
}

// open starts an HTTP server at an address, without any routes. The caller holds the lock.
func (fs *listeners) open(address string) (*listener, error) {
	f := &listener{m: fs.m, address: address, apis: map[*Channel]http.Handler{}, consoles: map[*Channel]http.Handler{}}
	f.routes.Store(&routes{})
	f.channels.Store(&[]*Channel{})
	l := daemon.Listener{Name: "listen", Address: address, TLS: fs.m.Daemon.TLSConfig(), Probes: true, Ready: health(f.allChannels),
		Limits: daemon.Limits{Connections: MaxConnections, ClientConnections: MaxConnections / 8, ClientRate: clientRate},
		Tune:   func(s *http.Server) { s.ReadTimeout = 20 * time.Second }}
	var handler http.Handler = f
	if g := fs.m.gate; g != nil {
		handler, l.Ready = g.guard(f), g.probe(l.Ready)
	}
	at, err := fs.m.Daemon.Listen(l, handler)
	if err != nil {
		return nil, err
	}
	if f.url = "http://" + at.String(); l.TLS != nil {
		f.url = "https://" + at.String()
	}
	fs.All = append(fs.All, f)
	return f, nil
}

// clientRate is the default for one client's requests per second. One client may be an operator's service, which
// relays the OCSP requests of all its devices.
const clientRate = 5000

// MaxConnections is the default limit of connections at each address. One client may have an eighth. An idle connection
// costs about 10 KiB and a file descriptor, which the node also needs for its own files.
const MaxConnections = 4096

// maxResolutions limits the DID resolutions in progress at an address. One client may have a quarter of them.
const maxResolutions = 1024

// ServeHTTP dispatches a request by the current routes.
func (f *listener) ServeHTTP(w http.ResponseWriter, r *http.Request) { f.routes.Load().ServeHTTP(w, r) }

// allChannels returns the channels of this address, whether or not they are running.
func (f *listener) allChannels() []*Channel { return *f.channels.Load() }

// channels returns the channels of all addresses, with the main channel first.
func (fs *listeners) channels() (out []*Channel) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	for _, f := range fs.All {
		out = append(out, f.allChannels()...)
	}
	return out
}

// responders returns the OCSP responder of each address that has one.
func (fs *listeners) responders() (out []*responder) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	for _, f := range fs.All {
		if f.answers != nil { // rebuildRoutes sets it with fs.mu held.
			out = append(out, f.answers)
		}
	}
	return out
}

// forChannel returns the listener for a channel's address, or nil if that address is not open yet.
func (fs *listeners) forChannel(c *Channel) *listener {
	for _, f := range fs.All {
		if c.listen == "" || c.listen == f.address {
			return f
		}
	}
	return nil
}

// url returns the base URL at which a channel is served.
func (fs *listeners) url(c *Channel) string {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	return fs.forChannel(c).url
}

// addChannel opens the address of a channel that is not running yet, and adds the channel to the health checks there.
func (fs *listeners) addChannel(c *Channel) error {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	f := fs.forChannel(c)
	if f == nil {
		var err error
		if f, err = fs.open(c.listen); err != nil {
			return err
		}
	}
	known := append(slices.Clone(*f.channels.Load()), c)
	f.channels.Store(&known)
	if err := f.rebuildRoutes(); err != nil {
		known = known[:len(known)-1]
		f.channels.Store(&known)
		return err
	}
	return nil
}

// updateRoutes updates the routes after a channel has started or stopped.
func (fs *listeners) updateRoutes(c *Channel) error {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	return fs.forChannel(c).rebuildRoutes()
}

// reloadKeys rebuilds a channel's API with the member's current keys.
func (fs *listeners) reloadKeys(c *Channel) error {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	f := fs.forChannel(c)
	before := f.apis[c]
	delete(f.apis, c)
	err := f.rebuildRoutes()
	if err != nil {
		f.apis[c] = before
	}
	return err
}

// rebuildRoutes rebuilds the routing table, with routes for each running channel and those that all channels share.
func (f *listener) rebuildRoutes() error {
	var out routes
	var from []ocspChannel
	var first, home http.Handler
	var row *ledger.Member // from the first running channel; selects the responder key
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
			first, home, row = h, f.console(c, n), c.currentRow()
		}
		from = append(from, ocspChannel{c.Name, n, c.Data})
		out = append(out, route{"/v1/" + c.Name, h}, route{"/log/" + c.Name, h}, route{console.Prefix + "/" + c.Name, f.console(c, n)})
		if c == f.m.first && (c.replica == nil || c.genesis.Main == nil) { // DIDs are on the main channel.
			resolver := did.NewHandler(did.Config{Ledger: n, Now: f.m.cfg.Now, Logger: f.m.cfg.Log})
			out = append(out, route{did.Prefix, limitConcurrency(maxResolutions, resolver)})
		}
	}
	if first == nil {
		f.routes.Store(&routes{{"", notYet(f.allChannels)}})
		return nil
	}
	cfg, err := f.m.cfg.withResponderKey(row)
	if err != nil {
		return err
	}
	// The lock keeps a delegation that arrives now from going only to the responder that is being replaced.
	f.delegating.Lock()
	defer f.delegating.Unlock()
	answers, err := newResponder(cfg, from, cfg.Now, &f.m.Listeners.answered)
	if err != nil {
		return err
	}
	f.answers = answers
	// The first channel's API rejects requests for unknown channels.
	out = append(out, route{"/v1", first}, route{"/log", first}, route{OCSPPrefix, answers},
		route{"", withHomePage(home, ocspAnywhere(answers))})
	f.routes.Store(&out)
	return nil
}

// api returns the HTTP API of one channel.
func (f *listener) api(c *Channel, n *node.Node) (_ http.Handler, err error) {
	cfg := api.Config{Channel: c.Name, Reader: n, Submit: n, Epochs: n, Contracts: n, Sealed: n, PostQuantum: n, Settler: n,
		Delegations: &delegations{f, c.Data, n}, Submissions: &c.submissions, Logger: f.m.cfg.Log, Changed: n.Changed,
		Stopping: f.m.Daemon.Stopping().Done(), Capacity: f.m.Listeners.capacity, Now: f.m.cfg.Now, OCSP: f.ocspStatus}
	if r := c.replica; r != nil {
		cfg.Submit, cfg.Settler, cfg.PostQuantum = r, r, nil
	} else if cfg.AbsenceSigner, err = absenceSigner(f.m.cfg, c.currentRow()); err != nil {
		return nil, err
	}
	return api.New(cfg), nil
}

// ocspStatus returns the OCSP status that this address gives for a certificate.
func (f *listener) ocspStatus(ctx context.Context, certificate []byte) (string, error) {
	f.delegating.Lock()
	answers := f.answers
	f.delegating.Unlock()
	return answers.refreshed().DescribeStatus(ctx, certificate)
}

// stop stops accepting requests, and waits for those in progress and for the consoles' indexes.
func (fs *listeners) stop() error {
	err := fs.m.Daemon.Stop()
	fs.mu.Lock()
	defer fs.mu.Unlock()
	fs.indexing.Wait()
	return err
}

// withResponderKey returns a copy of cfg whose responder key matches the member's entry in a member set.
func (cfg MemberConfig) withResponderKey(row *ledger.Member) (MemberConfig, error) {
	if cfg.replica != nil {
		return cfg, nil
	}
	key, err := cfg.Keys.ResponderIn(row)
	if err != nil {
		return cfg, input.Usage(fmt.Errorf("keys: %w", err))
	}
	keys := *cfg.Keys
	keys.Responder, cfg.Keys = key, &keys
	return cfg, nil
}

// absenceSigner returns the signer of statements that a certificate is not published. It uses the member's responder key.
func absenceSigner(cfg MemberConfig, row *ledger.Member) (api.AbsenceSigner, error) {
	cfg, err := cfg.withResponderKey(row)
	if err != nil {
		return api.AbsenceSigner{}, err
	}
	key, err := ledger.NewSigner(cfg.Keys.Responder, row.Keys[ledger.KeyResponder])
	if err != nil {
		return api.AbsenceSigner{}, fmt.Errorf("the responder key: %w", err)
	}
	return api.AbsenceSigner{Member: row.Number, Key: key}, nil
}
