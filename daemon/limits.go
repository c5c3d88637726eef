package daemon

import (
	"cmp"
	"fmt"
	"net/netip"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate-pki/quorate/internal/share"
)

// Unlimited turns one of the Limits off.
const Unlimited = -1

const (
	burstSeconds   = 10      // a client may save up the requests of this many seconds
	maxClients     = 1 << 16 // idle clients that a listener remembers, at about 250 bytes each
	clientTurns    = 4       // turns that one client may take in one round of the scheduler
	fewConnections = 16      // open connections that a client may have before its reads take turns
)

// turnLength is the time for which a client's requests and reads may start after one of them has taken a turn.
const turnLength = 500 * time.Microsecond

// Limits are the limits of one listener. A client is an IPv4 address or an IPv6 /56, as in package share. A field that
// is 0 has its default, which lets a few thousand devices share one address.
type Limits struct {
	// Connections limits the open connections of all clients together. The default is 16384.
	Connections int `json:"connections,omitempty"`
	// ClientConnections limits one client's open connections. The default is 1024.
	ClientConnections int `json:"client_connections,omitempty"`
	// ClientRequests limits one client's requests in progress. The default is 1024.
	ClientRequests int `json:"client_requests,omitempty"`
	// ClientRate limits one client's requests per second, with bursts of ten seconds' worth. The default is 1000.
	ClientRate int `json:"client_rate,omitempty"`
	// Exempt lists the addresses and networks to which the three limits for one client do not apply. Their work still
	// takes turns, because one host behind an exempt NAT could otherwise occupy the processors or the TLS key.
	Exempt []string `json:"exempt,omitempty"`
}

// ForOneClient returns the limits of a listener whose only client is a program next to the daemon, such as a proxy. A
// limit on that client would let one of its own clients lock all the others out.
func ForOneClient() Limits {
	return Limits{ClientConnections: Unlimited, ClientRequests: Unlimited, ClientRate: Unlimited}
}

func (l Limits) validate() error {
	if n := min(l.Connections, l.ClientConnections, l.ClientRequests, l.ClientRate); n < Unlimited {
		return fmt.Errorf("%d is not a limit: use a positive number, or -1 for no limit", n)
	}
	for _, text := range l.Exempt {
		if _, err := parseNetwork(text); err != nil {
			return fmt.Errorf("exempt: %w", err)
		}
	}
	return nil
}

// A limiter enforces the Limits of one listener.
type limiter struct {
	limits Limits
	exempt []netip.Prefix
	pool   *share.Connections

	mu      sync.Mutex
	clients map[netip.Addr]*usage
}

// usage is what one client is using.
type usage struct {
	connections, requests int
	tokens                share.Bucket
	waiting               int           // requests in awaitTurn
	turns                 chan struct{} // semaphore of takeTurn
	turnEnds              atomic.Pointer[time.Time]
}

// takeTurn returns at once during a turn of the client. Otherwise it starts one, and moves the caller to the back of
// the run queue, where at most clientTurns goroutines of the client wait at once.
//
// A turn is a length of time, so a costly request uses one up, and cheap ones share it. A yield for each request would
// cost a good part of a cached OCSP answer.
func (u *usage) takeTurn() {
	if u.hasTurn() {
		return
	}
	u.turns <- struct{}{}
	if !u.hasTurn() {
		u.turnEnds.Store(new(time.Now().Add(turnLength)))
		runtime.Gosched()
	}
	<-u.turns
}

func (u *usage) hasTurn() bool {
	end := u.turnEnds.Load()
	return end != nil && time.Until(*end) > 0
}

// newLimiter returns a limiter with the configured limits, or else the listener's, or else the defaults.
func newLimiter(configured, listener Limits) *limiter {
	l := &limiter{clients: map[netip.Addr]*usage{}, limits: Limits{
		Connections:       cmp.Or(configured.Connections, listener.Connections, 16384),
		ClientConnections: cmp.Or(configured.ClientConnections, listener.ClientConnections, 1024),
		ClientRequests:    cmp.Or(configured.ClientRequests, listener.ClientRequests, 1024),
		ClientRate:        cmp.Or(configured.ClientRate, listener.ClientRate, 1000),
	}}
	l.pool = share.NewConnections(l.limits.Connections)
	for _, text := range configured.Exempt {
		network, _ := parseNetwork(text) // validate has parsed it
		l.exempt = append(l.exempt, network)
	}
	return l
}

func reached(used, limit int) bool { return limit != Unlimited && used >= limit }

func (l *limiter) exempts(ip netip.Addr) bool {
	return slices.ContainsFunc(l.exempt, func(network netip.Prefix) bool { return network.Contains(ip) })
}

// usageOf returns the record of the client at an address. The caller must hold l.mu.
func (l *limiter) usageOf(ip netip.Addr, now time.Time) *usage {
	if ip.Is6() {
		ip = netip.PrefixFrom(ip, share.IPv6Bits).Masked().Addr()
	}
	u := l.clients[ip]
	if u == nil {
		l.makeRoom()
		u = &usage{
			tokens: share.FullBucket(burstSeconds*float64(l.limits.ClientRate), now),
			turns:  make(chan struct{}, clientTurns),
		}
		l.clients[ip] = u
	}
	return u
}

// makeRoom forgets arbitrary idle clients until the table has room. A forgotten client gets a new burst, which is worth
// nothing to an attacker that has enough addresses to fill the table.
func (l *limiter) makeRoom() {
	for ip, u := range l.clients {
		if len(l.clients) < maxClients {
			return
		}
		if u.connections == 0 && u.requests == 0 && u.waiting == 0 {
			delete(l.clients, ip)
		}
	}
}

// attribute counts a connection against its client. The caller passes the result to disconnect.
func (l *limiter) attribute(ip netip.Addr, now time.Time) *usage {
	l.mu.Lock()
	defer l.mu.Unlock()
	u := l.usageOf(ip, now)
	u.connections++
	return u
}

func (l *limiter) disconnect(u *usage) {
	if u == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	u.connections--
}

// awaitTurn lets the daemon's other work run before a client's request starts. It reports false at once if
// ClientRequests requests of that client are waiting already, unless the client is exempt.
//
// Go divides the processors among goroutines, so a client with hundreds of busy connections would get nearly all the
// time. A rate limit cannot prevent that on a machine that is too slow for the rate. Here a client gets clientTurns
// turns in one round of the scheduler. That delays nobody while a processor is idle. A turn does not wait for the
// handler, so a request that waits for the network does not hold up the next one.
func (l *limiter) awaitTurn(ip netip.Addr, now time.Time) bool {
	if l.limits.ClientRequests == Unlimited {
		return true
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	u := l.usageOf(ip, now)
	if reached(u.waiting, l.limits.ClientRequests) && !l.exempts(ip) {
		return false
	}
	u.waiting++
	l.mu.Unlock()
	u.takeTurn()
	l.mu.Lock()
	u.waiting--
	return true
}

// awaitReadTurn lets the daemon's other work run before it processes bytes from a client that has many connections.
// This covers the work that is not a request, such as TLS handshakes and HTTP/2 control frames. Every read needs a
// turn, because the client decides which read completes a costly message. The limit on connections bounds the reads
// that wait.
func (l *limiter) awaitReadTurn(u *usage) {
	if u == nil || l.limits.ClientRequests == Unlimited {
		return
	}
	l.mu.Lock()
	many := u.connections > fewConnections
	l.mu.Unlock()
	if many {
		u.takeTurn()
	}
}

// begin counts a request, or returns the name of the limit that refuses it. The caller passes u to end.
func (l *limiter) begin(ip netip.Addr, now time.Time) (u *usage, exceeded string) {
	if l.exempts(ip) {
		return nil, ""
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	u = l.usageOf(ip, now)
	if reached(u.requests, l.limits.ClientRequests) {
		return nil, "client_requests"
	}
	if rate := float64(l.limits.ClientRate); rate != Unlimited {
		if !u.tokens.Has(burstSeconds*rate, rate, now) {
			return nil, "client_rate"
		}
		u.tokens.Take()
	}
	u.requests++
	return u, ""
}

func (l *limiter) end(u *usage) {
	if u == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	u.requests--
}
