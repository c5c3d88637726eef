package share

import (
	"math"
	"slices"
	"sync"
	"sync/atomic"
)

// reserve is the part of a pool, one in this many connections, that protected connections must leave to newcomers.
const reserve = 64

// Connections is a pool of open connections that never refuses a newcomer in favour of a client that holds more. When
// the pool is full, it evicts a connection of the site that holds the most, and there of the client that holds the
// most. It takes the connection that has been idle for longest, or the oldest one if all are busy.
//
// A protected connection neither counts in that choice nor is chosen, unless protected connections have nearly filled
// the pool. Connections is safe for concurrent use.
type Connections struct {
	total int
	ticks atomic.Uint64 // orders the moments at which connections become idle

	mu                sync.Mutex
	others, protected holdings
}

// A Connection is a slot in a pool of [Connections]. It is idle at first.
type Connection struct {
	pool   *Connections
	client string
	evict  func()
	opened uint64        // the pool's ticks when the connection was added
	idle   atomic.Uint64 // the pool's ticks when the connection became idle, or busy
	in     *holdings     // nil once the connection has left the pool; guarded by pool.mu
}

const busy = math.MaxUint64

// NewConnections returns a pool for total connections. A negative total means no limit.
func NewConnections(total int) *Connections { return &Connections{total: total} }

// Add adds a connection of a [Client] that may hold each connections, or any number if each is negative. The caller
// must call Remove when the connection ends.
//
// If that exceeds a limit, Add calls the evict function of one connection, which may be the new one. It then returns
// ErrShare for the client's limit and ErrFull for the total. The function evict must close its connection without
// blocking.
func (p *Connections) Add(client string, each int, evict func()) (c *Connection, exceeded error) {
	c = &Connection{pool: p, client: client, evict: evict, opened: p.ticks.Add(1)}
	c.idle.Store(c.opened)
	p.mu.Lock()
	p.others.add(c)
	victim, exceeded := p.victim(client, each)
	if victim != nil {
		victim.in.remove(victim)
	}
	p.mu.Unlock()
	if victim != nil {
		victim.evict()
	}
	return c, exceeded
}

// victim returns the connection to evict now that a client has added one, or nil. The caller must hold p.mu.
func (p *Connections) victim(client string, each int) (*Connection, error) {
	own := p.others.of(client)
	switch {
	case each >= 0 && len(own)+len(p.protected.of(client)) > each:
		return mostIdle(own), ErrShare
	case p.total < 0 || p.others.size+p.protected.size <= p.total:
		return nil, nil
	case p.protected.size > 0 && p.others.size <= max(1, p.total/reserve):
		return mostIdle(p.protected.largest()), ErrFull
	}
	return mostIdle(p.others.largest()), ErrFull
}

// mostIdle returns the connection that has been idle for longest, or the first one if all are busy.
func mostIdle(list []*Connection) *Connection {
	best := list[0]
	since := list[0].idle.Load()
	for _, c := range list[1:] {
		if idle := c.idle.Load(); idle < since {
			best = c
			since = idle
		}
	}
	return best
}

// Busy records that the connection is serving a request.
func (c *Connection) Busy() { c.idle.Store(busy) }

// Idle records that the connection is waiting for a request.
func (c *Connection) Idle() { c.idle.Store(c.pool.ticks.Add(1)) }

// Protect records that the connection's peer is authenticated.
func (c *Connection) Protect() {
	c.pool.mu.Lock()
	defer c.pool.mu.Unlock()
	if c.in == &c.pool.others {
		c.in.remove(c)
		c.pool.protected.add(c)
	}
}

// Remove frees the connection's slot. It does nothing if the connection has been evicted or removed.
func (c *Connection) Remove() {
	c.pool.mu.Lock()
	defer c.pool.mu.Unlock()
	if c.in != nil {
		c.in.remove(c)
	}
}

// holdings are connections, grouped by site and client. The zero value is empty.
type holdings struct {
	size  int
	sites map[string]*holding
}

// A holding has the connections of one site.
type holding struct {
	size    int
	oldest  uint64                   // when the site's oldest connection was added
	clients map[string][]*Connection // oldest first
}

func (h *holdings) of(client string) []*Connection {
	if s := h.sites[siteOf(client)]; s != nil {
		return s.clients[client]
	}
	return nil
}

func (h *holdings) add(c *Connection) {
	if h.sites == nil {
		h.sites = map[string]*holding{}
	}
	site := siteOf(c.client)
	s := h.sites[site]
	if s == nil {
		s = &holding{oldest: c.opened, clients: map[string][]*Connection{}}
		h.sites[site] = s
	}
	s.clients[c.client] = append(s.clients[c.client], c)
	s.size++
	h.size++
	c.in = h
}

func (h *holdings) remove(c *Connection) {
	site := siteOf(c.client)
	s := h.sites[site]
	at := slices.Index(s.clients[c.client], c)
	s.clients[c.client] = slices.Delete(s.clients[c.client], at, at+1)
	if len(s.clients[c.client]) == 0 {
		delete(s.clients, c.client)
	}
	s.oldest = math.MaxUint64
	for _, list := range s.clients {
		s.oldest = min(s.oldest, list[0].opened)
	}
	s.size--
	if s.size == 0 {
		delete(h.sites, site)
	}
	h.size--
	c.in = nil
}

// largest returns the connections of the largest client of the largest site. Among equals it chooses the one with the
// oldest connection, so that a newcomer is the last to go. The holdings must not be empty.
func (h *holdings) largest() (list []*Connection) {
	var site *holding
	for _, s := range h.sites {
		if site == nil || s.size > site.size || s.size == site.size && s.oldest < site.oldest {
			site = s
		}
	}
	for _, l := range site.clients {
		if len(l) > len(list) || len(l) == len(list) && l[0].opened < list[0].opened {
			list = l
		}
	}
	return list
}
