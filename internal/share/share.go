// Package share limits concurrent requests and connections, in total and per client. A client is an IPv4 address or an
// IPv6 /56 network, because one subscriber usually has several /64 networks (RFC 6177). The clients of one IPv6 /48 are
// one site, and count together when they compete with other sites. Behind a trusted proxy, package daemon supplies the
// client's real address.
//
// When all slots are in use, clients that hold fewer slots have priority. They can wait for a free slot, and a
// long-running request can be evicted for them. This prevents a few slow or very busy clients from holding every slot.
// A client that is at its own limit is rejected immediately, with no penalty for later requests.
package share

import (
	"cmp"
	"context"
	"errors"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"
)

// Errors from Take and Occupy.
var (
	// ErrFull means that all slots are in use.
	ErrFull = errors.New("all concurrency slots are in use")
	// ErrShare means that the client has reached its own limit.
	ErrShare = errors.New("this client has too many concurrent requests")
)

// IPv6Bits is the length of the IPv6 prefix that counts as one client.
const IPv6Bits = 56

// siteBits is the length of the IPv6 prefix that counts as one site.
const siteBits = 48

// Client returns the client identifier for a remote address of the form host:port.
func Client(remote string) string {
	a, err := netip.ParseAddrPort(remote)
	if err != nil {
		return remote // not an IP address; treat it as a single client
	}
	return ClientAt(a.Addr())
}

// ClientAt returns the client identifier for an IP address.
func ClientAt(ip netip.Addr) string {
	ip = ip.Unmap().WithZone("")
	if ip.Is6() {
		return netip.PrefixFrom(ip, IPv6Bits).Masked().String()
	}
	return ip.String()
}

// siteOf returns the /48 of an IPv6 client. Any other client is a site of its own.
func siteOf(client string) string {
	if !strings.Contains(client, "::/") {
		return client
	}
	network, err := netip.ParsePrefix(client)
	if err != nil {
		return client
	}
	return netip.PrefixFrom(network.Addr(), siteBits).Masked().String()
}

// Slots is a pool of concurrency slots with a total limit and a per-client limit. It is safe for concurrent use.
type Slots struct {
	total, each    int
	patience, wait time.Duration // see WithEviction
	pace           time.Duration // see WithPace

	mu       sync.Mutex
	taken    int
	evicting int // evicted requests that have not finished yet; at most total
	by       map[string][]*slot
	sites    map[string]int // slots that each site holds
	waiting  []*slot        // in order of arrival
}

// slot is a concurrency slot that a request holds or is waiting for.
type slot struct {
	client  string
	site    string
	end     func()        // evicts the holder; nil if it cannot be evicted
	given   chan struct{} // closed when the slot is granted; nil if the request did not wait
	since   time.Time     // when the slot was granted
	evicted bool
}

// NewSlots returns a pool of total slots, of which one client may hold at most each.
func NewSlots(total, each int) *Slots {
	return &Slots{total: total, each: each, by: map[string][]*slot{}, sites: map[string]int{}}
}

// These are the usual arguments of WithEviction. The wait is the longer one, so that a request which finds all slots in
// use can evict a holder before it gives up.
const (
	EvictAfter = 3 * time.Second
	SlotWait   = EvictAfter + time.Second
)

// NewDividedSlots returns a pool of total slots, of which one client may hold total/parts. A few clients can fill such
// a pool, so it evicts after EvictAfter, and a request waits for up to SlotWait.
func NewDividedSlots(total, parts int) *Slots {
	return NewSlots(total, total/parts).WithEviction(EvictAfter, SlotWait)
}

// WithEviction configures Occupy and returns p. When all slots are in use, Occupy waits for up to wait, and may evict a
// request that has held its slot for longer than patience. A patience of zero disables eviction.
func (p *Slots) WithEviction(patience, wait time.Duration) *Slots {
	p.patience = patience
	p.wait = wait
	return p
}

// WithPace makes each request hold its slot for at least d, and returns p. The pool then also limits the rate of
// requests, to its total in each period d, and shares that rate fairly among the clients that wait.
func (p *Slots) WithPace(d time.Duration) *Slots {
	p.pace = d
	return p
}

// Take acquires a slot for a client without waiting, or returns ErrShare or ErrFull. The caller must call leave exactly
// once to release the slot.
func (p *Slots) Take(client string) (leave func(), err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	x := &slot{client: client, site: siteOf(client)}
	if err := p.take(x); err != nil {
		return nil, err
	}
	return func() { p.leave(x) }, nil
}

// Occupy is like Take, but waits for a slot as configured by WithEviction, or until ctx is done. To evict the request,
// the pool calls end, at most once and never after leave. end must not block, and must cause leave to be called soon.
func (p *Slots) Occupy(ctx context.Context, client string, end func()) (leave func(), err error) {
	x := &slot{client: client, site: siteOf(client), end: end}
	leave = func() { p.leave(x) }
	p.mu.Lock()
	err = p.take(x)
	if err != ErrFull || p.wait == 0 {
		p.mu.Unlock()
		return leave, err
	}
	x.given = make(chan struct{})
	p.waiting = append(p.waiting, x)
	p.mu.Unlock()
	enough := time.NewTimer(p.wait)
	defer enough.Stop()
	select {
	case <-x.given:
		return leave, nil
	case <-enough.C:
	case <-ctx.Done():
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	at := slices.Index(p.waiting, x)
	if at < 0 {
		return leave, nil // the slot was granted just as the wait ended
	}
	p.waiting = slices.Delete(p.waiting, at, at+1)
	if ctx.Err() != nil {
		return nil, ErrFull
	}
	return leave, p.take(x) // another request may have become evictable
}

// take grants x a slot, and evicts another request if necessary. The caller must hold p.mu.
func (p *Slots) take(x *slot) error {
	has := len(p.by[x.client])
	now := time.Now()
	waits := 0
	for _, y := range p.waiting {
		if y.client == x.client {
			waits++
		}
	}
	if has+waits >= p.each {
		return ErrShare
	}
	if p.taken >= p.total {
		y := p.evictionCandidate(x, now)
		if y == nil || p.evicting >= p.total {
			return ErrFull
		}
		p.remove(y)
		y.evicted = true
		p.evicting++
		y.end()
	}
	p.give(x, now)
	return nil
}

// give records that x holds a slot. The caller must hold p.mu.
func (p *Slots) give(x *slot, now time.Time) {
	x.since = now
	p.taken++
	p.sites[x.site]++
	p.by[x.client] = append(p.by[x.client], x)
}

// evictionCandidate returns the slot to evict for the request x, or nil. It picks the oldest evictable slot of the site
// and the client that hold the most. Another site, or another client of the same site, must keep at least as many slots
// as that of x will have. A site's only slot is thus never evicted, which stops slow clients from evicting each other.
// The caller must hold p.mu.
func (p *Slots) evictionCandidate(x *slot, now time.Time) (out *slot) {
	if p.patience == 0 {
		return nil
	}
	for _, held := range p.by {
		lead := p.sites[held[0].site] - p.sites[x.site]
		if held[0].site == x.site {
			lead = len(held) - len(p.by[x.client])
		}
		if lead < 2 || out != nil && p.compareHoldings(held[0], out) <= 0 {
			continue
		}
		evictable := func(y *slot) bool { return y.end != nil && now.Sub(y.since) > p.patience }
		if at := slices.IndexFunc(held, evictable); at >= 0 {
			out = held[at]
		}
	}
	return out
}

// compareHoldings orders requests by the slots that their sites and clients hold. The caller must hold p.mu.
func (p *Slots) compareHoldings(a, b *slot) int {
	return cmp.Or(p.sites[a.site]-p.sites[b.site], len(p.by[a.client])-len(p.by[b.client]))
}

// leave releases x and grants the slot to the waiting client that holds the fewest.
func (p *Slots) leave(x *slot) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if x.evicted {
		p.evicting--
		return
	}
	if p.pace > 0 {
		if rest := p.pace - time.Since(x.since); rest > 0 {
			x.end = nil
			time.AfterFunc(rest, func() { p.leave(x) })
			return
		}
	}
	p.remove(x)
	if len(p.waiting) == 0 {
		return
	}
	next := slices.MinFunc(p.waiting, p.compareHoldings)
	p.waiting = slices.DeleteFunc(p.waiting, func(y *slot) bool { return y == next })
	p.give(next, time.Now())
	close(next.given)
}

// remove records that x no longer holds a slot. The caller must hold p.mu.
func (p *Slots) remove(x *slot) {
	p.taken--
	p.sites[x.site]--
	if p.sites[x.site] == 0 {
		delete(p.sites, x.site)
	}
	held := p.by[x.client]
	held = slices.DeleteFunc(held, func(y *slot) bool { return y == x })
	if len(held) == 0 {
		delete(p.by, x.client)
		return
	}
	p.by[x.client] = held
}
