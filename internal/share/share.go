// Package share sees to it that nobody gets all of anything: places are bounded in total and for each client, and so
// are the connections of a listener. A client is an IPv4 address, or an IPv6 network of 56 bits: a subscriber has
// several of 64 (RFC 6177). Behind a proxy all clients have the proxy's address.
//
// Where all places are taken, those with fewer of them come first: they may wait for one that is left, and whoever has
// held one for long makes room. Else a few clients who are slow, or ask without pause, would have them all. Who has his
// share never waits: he is refused, and as welcome as anybody when he asks again.
package share

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"
)

// Why a place is refused.
var (
	// ErrFull: all places are taken, by whomever.
	ErrFull = errors.New("all places are taken")
	// ErrShare: this client has as many as one may have.
	ErrShare = errors.New("this client has its share")
)

// Client is whom a remote address, host:port, belongs to.
func Client(remote string) string {
	a, err := netip.ParseAddrPort(remote)
	if err != nil {
		return remote // of no network: one client
	}
	ip := a.Addr().Unmap().WithZone("")
	if ip.Is6() {
		return netip.PrefixFrom(ip, 56).Masked().String()
	}
	return ip.String()
}

// Places are bounded in total and for each client. Safe for concurrent use.
type Places struct {
	total, each    int
	patience, wait time.Duration // see Shared

	mu      sync.Mutex
	taken   int
	going   int // whose place was given away, and who have not left yet: no more than total
	by      map[string][]*place
	waiting []*place // the first come first
}

// place is one that is taken, or waited for.
type place struct {
	client string
	end    func()        // has who is there leave soon; nil: nothing can
	given  chan struct{} // closed when it is taken; nil for who never waited
	since  time.Time     // when it was taken
	going  bool
}

// NewPlaces makes total places, of which one client may have each.
func NewPlaces(total, each int) *Places {
	return &Places{total: total, each: each, by: map[string][]*place{}}
}

// Parted makes total places, of which one client may have one of so many equal parts. Where all clients come by a
// proxy, which sees to it that none of them takes all, one address may have them all.
func Parted(total, parts int, proxied bool) *Places {
	if proxied {
		parts = 1
	}
	return NewPlaces(total, total/parts)
}

// Shared has Occupy wait for a place while all are taken, and those who have held one for longer than patience make room.
// With patience zero nobody does.
func (p *Places) Shared(patience, wait time.Duration) *Places {
	p.patience, p.wait = patience, wait
	return p
}

// Take gives a client a place until leave is called, once; or ErrShare, or ErrFull. It never waits.
func (p *Places) Take(client string) (leave func(), err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	x := &place{client: client}
	if err := p.take(x); err != nil {
		return nil, err
	}
	return func() { p.leave(x) }, nil
}

// Occupy is Take of a place that is shared: it is waited for until ctx ends, and may have to give way. end is called
// then, at most once and never after leave, and has to see to it that leave is called soon. It must not wait.
func (p *Places) Occupy(ctx context.Context, client string, end func()) (leave func(), err error) {
	x := &place{client: client, end: end}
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
		return leave, nil // given at the same moment
	}
	p.waiting = slices.Delete(p.waiting, at, at+1)
	if ctx.Err() != nil {
		return nil, ErrFull
	}
	return leave, p.take(x) // somebody may have been there for long by now
}

// take needs the lock.
func (p *Places) take(x *place) error {
	has, now := len(p.by[x.client]), time.Now()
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
		y := p.longest(has, now)
		if y == nil || p.going >= p.total {
			return ErrFull
		}
		p.remove(y)
		y.going = true
		p.going++
		y.end()
	}
	p.give(x, now)
	return nil
}

// give needs the lock.
func (p *Places) give(x *place, now time.Time) {
	x.since = now
	p.taken++
	p.by[x.client] = append(p.by[x.client], x)
}

// longest is the place that gives way to a client who has so many: of who has most, and keeps as many as that client will
// have, the one that was taken first. So nobody's only place goes, or slow clients would drive each other out. Nil when
// there is none. It needs the lock.
func (p *Places) longest(has int, now time.Time) (out *place) {
	if p.patience == 0 {
		return nil
	}
	has++
	for _, held := range p.by {
		for _, x := range held {
			if len(held) > has && x.end != nil && now.Sub(x.since) > p.patience {
				out, has = x, len(held)
				break
			}
		}
	}
	return out
}

// leave hands a place on to who has fewest of those that wait.
func (p *Places) leave(x *place) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if x.going {
		p.going--
		return
	}
	p.remove(x)
	if len(p.waiting) == 0 {
		return
	}
	next := slices.MinFunc(p.waiting, func(a, b *place) int { return len(p.by[a.client]) - len(p.by[b.client]) })
	p.waiting = slices.DeleteFunc(p.waiting, func(y *place) bool { return y == next })
	p.give(next, time.Now())
	close(next.given)
}

// remove needs the lock.
func (p *Places) remove(x *place) {
	p.taken--
	held := p.by[x.client]
	if held = slices.DeleteFunc(held, func(y *place) bool { return y == x }); len(held) == 0 {
		delete(p.by, x.client)
		return
	}
	p.by[x.client] = held
}

// Listener accepts from l while there are places. Connections without one are closed at once.
func Listener(l net.Listener, p *Places) net.Listener { return &listener{l, p} }

type listener struct {
	net.Listener
	places *Places
}

func (l *listener) Accept() (net.Conn, error) {
	for {
		c, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		leave, err := l.places.Take(Client(c.RemoteAddr().String()))
		if err != nil {
			_ = c.Close() // it was never used
			continue
		}
		return &conn{Conn: c, leave: sync.OnceFunc(leave)}, nil
	}
}

// conn gives its place back when it is closed.
type conn struct {
	net.Conn
	leave func()
}

func (c *conn) Close() error {
	defer c.leave()
	return c.Conn.Close()
}
