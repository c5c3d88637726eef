package share

import (
	"crypto/sha256"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// ErrHandshakes means that a handshake has waited too long behind others of the same client.
var ErrHandshakes = errors.New("this client has too many TLS handshakes waiting")

const (
	// minPause is about what a timer can measure. Shorter pauses add up until they reach it.
	minPause = time.Millisecond
	// maxPause keeps a slow key or a busy machine from multiplying its own delay.
	maxPause = 20 * time.Millisecond
	// maxCheck limits a turn once the server has signed. A check of the client that takes longer is waiting for
	// something, such as the network.
	maxCheck = 20 * time.Millisecond
)

// HandshakesConfig configures [Handshakes].
type HandshakesConfig struct {
	// Pause is the time between two turns of one client, as a multiple of the time that the first one took. For
	// example, 1 gives a client half of one processor. No pause is longer than 20 ms.
	Pause int
	// Patience is how long a handshake may wait in all. It should be shorter than the clients' timeout, or the server
	// answers only clients that have left.
	Patience time.Duration
	// Exempt, if not nil, reports whether a connection may skip the queue. It is called after a read has succeeded.
	Exempt func(net.Conn) bool
}

// Handshakes makes a TLS server work on one handshake of each client at a time. Anybody can replay a ClientHello for
// nothing, but the answer takes a key exchange and a signature. One stranger could otherwise fill the processors, or
// the queue of a hardware module. No client waits for another. Handshakes is safe for concurrent use.
type Handshakes struct {
	cfg HandshakesConfig

	mu      sync.Mutex
	clients map[string]*handshakeQueue
}

// A handshakeQueue holds the handshakes of one client that have the turn or wait for it.
type handshakeQueue struct {
	client string
	turn   chan struct{} // full while a handshake has the turn, and during the pause after it
	owed   time.Duration // pauses that were too short to take; guarded by turn
	length int           // guarded by Handshakes.mu
}

// NewHandshakes returns the queues of one listener.
func NewHandshakes(cfg HandshakesConfig) *Handshakes {
	return &Handshakes{cfg: cfg, clients: map[string]*handshakeQueue{}}
}

// Limit wraps an accepted connection for tls.Server. The caller must call Done after the handshake.
func (h *Handshakes) Limit(c net.Conn) *Handshake {
	return &Handshake{Conn: c, all: h, cancelled: make(chan struct{})}
}

func (h *Handshakes) join(client string) *handshakeQueue {
	h.mu.Lock()
	defer h.mu.Unlock()
	q := h.clients[client]
	if q == nil {
		q = &handshakeQueue{client: client, turn: make(chan struct{}, 1)}
		h.clients[client] = q
	}
	q.length++
	return q
}

func (h *Handshakes) leave(q *handshakeQueue) {
	h.mu.Lock()
	defer h.mu.Unlock()
	q.length--
	if q.length == 0 {
		delete(h.clients, q.client)
	}
}

// passTurn lets the next handshake of a queue go on.
func (h *Handshakes) passTurn(q *handshakeQueue) {
	<-q.turn
	h.leave(q)
}

// A Handshake is a connection below a TLS server. It has its client's turn from the end of one read to the start of the
// next, so a silent connection delays nobody. After Done it is an ordinary connection.
type Handshake struct {
	net.Conn
	all       *Handshakes
	turn      atomic.Pointer[handshakeTurn] // nil between turns
	waited    time.Duration                 // only Read uses it, and package tls reads in one goroutine at a time
	signed    atomic.Bool
	done      atomic.Bool
	cancel    sync.Once
	cancelled chan struct{}
}

// A handshakeTurn is one turn of a Handshake.
type handshakeTurn struct {
	queue *handshakeQueue
	began time.Time
}

// Read implements net.Conn. It returns ErrHandshakes if the turn does not come in time.
func (c *Handshake) Read(b []byte) (int, error) {
	c.endTurn(c.turn.Load())
	n, err := c.Conn.Read(b)
	if n == 0 || c.done.Load() {
		return n, err
	}
	if exempt := c.all.cfg.Exempt; exempt != nil && exempt(c.Conn) {
		return n, err
	}
	if err := c.awaitTurn(); err != nil {
		return 0, err
	}
	if c.signed.Load() {
		c.limitTurn()
	}
	return n, err
}

func (c *Handshake) awaitTurn() error {
	q := c.all.join(Client(c.RemoteAddr().String()))
	arrived := time.Now()
	select {
	case q.turn <- struct{}{}:
		c.waited += time.Since(arrived)
		c.turn.Store(&handshakeTurn{queue: q, began: time.Now()})
		return nil
	case <-time.After(c.all.cfg.Patience - c.waited):
		c.all.leave(q)
		return ErrHandshakes
	case <-c.cancelled:
		c.all.leave(q)
		return net.ErrClosed
	}
}

// limitTurn ends the present turn after maxCheck.
func (c *Handshake) limitTurn() {
	if turn := c.turn.Load(); turn != nil {
		time.AfterFunc(maxCheck, func() { c.endTurn(turn) })
	}
}

// endTurn starts the pause after a turn. It does nothing if the turn is nil or has ended.
func (c *Handshake) endTurn(turn *handshakeTurn) {
	if turn == nil || !c.turn.CompareAndSwap(turn, nil) {
		return
	}
	q := turn.queue
	q.owed += time.Since(turn.began) * time.Duration(c.all.cfg.Pause)
	if q.owed < minPause {
		c.all.passTurn(q)
		return
	}
	pause := min(q.owed, maxPause)
	q.owed = 0
	time.AfterFunc(pause, func() { c.all.passTurn(q) })
}

// Write implements net.Conn. Package tls writes the ServerHello together with the signature. So the server has finished
// with its key when it first writes, unless it only asks for a second ClientHello.
func (c *Handshake) Write(b []byte) (int, error) {
	if !c.signed.Load() && !asksForRetry(b) {
		c.signed.Store(true)
		c.limitTurn()
	}
	return c.Conn.Write(b)
}

// asksForRetry reports whether a server's record is a HelloRetryRequest (RFC 8446, section 4.1.3), or the
// ChangeCipherSpec that follows one (appendix D.4).
func asksForRetry(record []byte) bool {
	const changeCipherSpec = 20
	const randomAt = 11 // after the record's header, the message's header and the version
	if len(record) > 0 && record[0] == changeCipherSpec {
		return true
	}
	if len(record) < randomAt+sha256.Size {
		return false
	}
	return [sha256.Size]byte(record[randomAt:]) == sha256.Sum256([]byte("HelloRetryRequest"))
}

// Done records that the handshake has succeeded or failed. Further calls do nothing.
func (c *Handshake) Done() {
	c.done.Store(true)
	c.endTurn(c.turn.Load())
}

// Cancel makes a read fail that waits for its turn. Any goroutine may call it.
func (c *Handshake) Cancel() { c.cancel.Do(func() { close(c.cancelled) }) }

// Close implements net.Conn. It does not end a turn, because a client can have its own connections closed while their
// signatures are still in progress.
func (c *Handshake) Close() error {
	c.Cancel()
	return c.Conn.Close()
}
