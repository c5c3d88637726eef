package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// checkTimeout is how long [Nodes.Check] waits for the configured nodes.
const checkTimeout = 1500 * time.Millisecond

// Nodes has the calls that decide which nodes a client uses.
//
// A client uses only the nodes in Config.Nodes while they work. If none of them answers a request, or if [Nodes.Check]
// finds them stale, the client also uses the URLs that the members have announced. It stops doing so at the first Check
// that succeeds. An answer that could grant access without a proof never comes from those; see [WithAnnounced].
type Nodes struct{ c *Client }

// Nodes returns the calls that decide which nodes c uses.
func (c *Client) Nodes() Nodes { return Nodes{c} }

// URLs returns the base URLs of the nodes that are in use, with the configured ones first. A configured URL may have a
// password. Send requests to them only with [Client.HTTP], which checks the address of an announced one.
func (ns Nodes) URLs() []string {
	all := *ns.c.transport.urls.Load()
	return slices.Clone(all[:min(len(all), ns.c.transport.nodes.Count())])
}

// Configured returns those of [Nodes.URLs] that the user has configured. A caller that sends its own requests uses only
// these for an answer that it cannot verify.
func (ns Nodes) Configured() []string {
	return slices.DeleteFunc(ns.URLs(), func(node string) bool { return !ns.c.transport.isConfigured(node) })
}

// All is like [Client.Each], but also has the announced nodes that are not in use. They come last.
func (ns Nodes) All() []*Client { return ns.c.with(*ns.c.transport.urls.Load()...).Each() }

// SetAnnounced replaces the announced URLs. The list must come from [Nodes.Announcements], because SetAnnounced does
// not verify it. It has no effect without Config.Announced. A client with Config.Reader takes only HTTPS URLs, because
// its token would otherwise let an eavesdropper read the private channel.
func (ns Nodes) SetAnnounced(list []ledger.Announcement) {
	t := ns.c.transport
	all := slices.Clone(ns.c.cfg.Nodes)
	for _, a := range list {
		u, err := url.Parse(a.URL)
		if err != nil || a.URL == "" {
			continue
		}
		if ns.c.guarded && !hasServer(all, u) && (t.cfg.Reader == nil || u.Scheme == "https") {
			all = append(all, a.URL)
		}
	}
	t.urls.Store(&all)
	if t.nodes.Count() > len(t.cfg.Nodes) {
		t.nodes.Resize(len(all))
	}
}

// hasServer reports whether one of the URLs has the same scheme, host and port as u.
func hasServer(urls []string, u *url.URL) bool {
	return slices.ContainsFunc(urls, func(text string) bool {
		other, err := url.Parse(text)
		return err == nil && other.Scheme == u.Scheme && ledger.TokenHost(other) == ledger.TokenHost(u)
	})
}

// Check asks the configured nodes for a verified checkpoint that is at most a minute old. If they have none, the client
// uses the announced nodes too, until the next Check. Without announced nodes, Check sends no request.
func (ns Nodes) Check(ctx context.Context) {
	c := ns.c
	t := ns.c.transport
	if len(*t.urls.Load()) == len(c.cfg.Nodes) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	own := c.with(c.cfg.Nodes...)
	own.transport.nodes.Prefer(t.nodes.First())
	asOf, err := withFreshest(own, func(t time.Time) time.Time { return t }, func() (time.Time, error) {
		_, v, err := own.Checkpoint(ctx)
		if err != nil {
			return time.Time{}, err
		}
		return time.Unix(int64(v.Time), 0), nil
	})
	if err != nil || own.transport.nodes.Behind(asOf, c.cfg.Now()) {
		t.useAnnounced()
	} else {
		t.nodes.Resize(len(c.cfg.Nodes))
	}
}

// useAnnounced adds the announced nodes to those in use, and makes the next request start at one of them.
func (t *transport) useAnnounced() {
	if all := len(*t.urls.Load()); t.nodes.Count() < all {
		t.nodes.Resize(all)
		t.nodes.Prefer(len(t.cfg.Nodes))
	}
}

// url returns the base URL of a node. The list may have shrunk since the node was chosen, and any other will do then.
func (t *transport) url(node int) string {
	all := *t.urls.Load()
	return all[node%len(all)]
}

// ErrNotAllowed means that the client has not connected to an announced URL, because of its address.
var ErrNotAllowed = errors.New("the client may not use this member's node")

// A router sends the requests for the configured nodes through the user's transport, and all others through the one
// that checks addresses. So an announced URL never gets the user's dialer, proxy or client certificate.
type router struct {
	configured []string
	own, other http.RoundTripper
}

// withRouter returns a copy of cfg.HTTP that reaches all servers but cfg.Nodes through cfg.Announced.
func withRouter(cfg Config) *http.Client {
	out := *cfg.HTTP
	out.Transport = router{cfg.Nodes, cmp.Or(out.Transport, http.DefaultTransport), cfg.Announced}
	return &out
}

func (rt router) RoundTrip(r *http.Request) (*http.Response, error) {
	if hasServer(rt.configured, r.URL) {
		return rt.own.RoundTrip(r)
	}
	resp, err := rt.other.RoundTrip(r)
	if code, _ := reason.CodeOf(err); code == reason.AddressRefused {
		// The code is dropped, because an error with a reason code counts as a node's answer.
		return nil, fmt.Errorf("%w: %v", ErrNotAllowed, err)
	}
	return resp, err
}
