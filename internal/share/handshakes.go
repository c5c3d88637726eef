package share

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"net"
	"slices"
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
	// Queues, if not nil, returns how many queues a connection's client has instead of one. Each queue has its own
	// turns and pauses. With 0, the connection needs no turn. Queues is called after a read has succeeded.
	Queues func(net.Conn) int
}

// Handshakes makes a TLS server work on one handshake of each client at a time. Anybody can replay a ClientHello for
// nothing, but the answer takes a key exchange and a signature. One stranger could otherwise fill the processors, or
// the queue of a hardware module. No client waits for another. Handshakes is safe for concurrent use.
type Handshakes struct {
	cfg HandshakesConfig

	mu      sync.Mutex
	clients map[queueID]*handshakeQueue
}

// A queueID names one of a client's queues.
type queueID struct {
	client string
	index  int
}

// A handshakeQueue holds the handshakes of one client that wait for the turn. It exists while a handshake has the turn,
// and during the pause after it.
type handshakeQueue struct {
	id   queueID
	owed time.Duration // pauses that were too short to take; only the holder of the turn uses it

	// Handshakes.mu guards these lists. Closing one of the channels gives the turn to its handshake.
	fresh  []chan struct{} // handshakes for which the server has not signed yet
	signed []chan struct{}
}

// draw removes one waiting handshake at random, and returns nil if there is none.
//
// A host could exploit any fixed order to lock out the others behind its address. For example, the oldest handshake is
// also the next to be evicted, so none would finish under overload. All fresh handshakes together have the same chance
// as one signed handshake, so that the server finishes what it has paid for.
func (q *handshakeQueue) draw() chan struct{} {
	list := &q.signed
	if len(q.fresh) > 0 && rand.N(len(q.signed)+1) == 0 {
		list = &q.fresh
	}
	if len(*list) == 0 {
		return nil
	}
	at := rand.N(len(*list))
	drawn := (*list)[at]
	*list = slices.Delete(*list, at, at+1)
	return drawn
}

// NewHandshakes returns the queues of one listener.
func NewHandshakes(cfg HandshakesConfig) *Handshakes {
	return &Handshakes{cfg: cfg, clients: map[queueID]*handshakeQueue{}}
}

// Limit wraps an accepted connection for tls.Server. The caller must call Done after the handshake.
func (h *Handshakes) Limit(c net.Conn) *Handshake {
	return &Handshake{Conn: c, all: h, cancelled: make(chan struct{})}
}

// join adds a handshake to its client's queue. It returns a channel that is closed when the handshake has the turn.
func (h *Handshakes) join(id queueID, signed bool) (*handshakeQueue, chan struct{}) {
	h.mu.Lock()
	defer h.mu.Unlock()
	granted := make(chan struct{})
	q := h.clients[id]
	switch {
	case q == nil:
		q = &handshakeQueue{id: id}
		h.clients[id] = q
		close(granted)
	case signed:
		q.signed = append(q.signed, granted)
	default:
		q.fresh = append(q.fresh, granted)
	}
	return q, granted
}

// leave removes a handshake that has stopped waiting. If it has been drawn meanwhile, leave passes its turn on.
func (h *Handshakes) leave(q *handshakeQueue, granted chan struct{}) {
	leaving := func(c chan struct{}) bool { return c == granted }
	h.mu.Lock()
	q.fresh = slices.DeleteFunc(q.fresh, leaving)
	q.signed = slices.DeleteFunc(q.signed, leaving)
	h.mu.Unlock()
	select {
	case <-granted:
		h.passTurn(q)
	default:
	}
}

// passTurn lets another handshake of a queue go on.
func (h *Handshakes) passTurn(q *handshakeQueue) {
	h.mu.Lock()
	defer h.mu.Unlock()
	next := q.draw()
	if next == nil {
		delete(h.clients, q.id)
		return
	}
	close(next)
}

// A Handshake is a connection below a TLS server. It has its client's turn from the end of one read to the start of the
// next, so a silent connection delays nobody. After Done it is an ordinary connection.
type Handshake struct {
	net.Conn
	all       *Handshakes
	turn      atomic.Pointer[handshakeTurn] // nil between turns
	waited    time.Duration                 // only Read uses it, and package tls reads in one goroutine at a time
	first     firstRecord                   // only Read uses it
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

// A firstRecord finds the end of the first TLS record of a connection (RFC 8446, section 5.1).
type firstRecord struct {
	header [5]byte // the type, the version and the length
	read   int     // bytes so far, including the header
}

// completeAfter takes the next bytes of the connection, and reports whether the whole record has now arrived.
func (r *firstRecord) completeAfter(data []byte) bool {
	if r.read < len(r.header) {
		copy(r.header[r.read:], data)
	}
	r.read += len(data)
	return r.read >= len(r.header)+int(binary.BigEndian.Uint16(r.header[3:]))
}

// Read implements net.Conn. It returns ErrHandshakes if the turn does not come in time.
func (c *Handshake) Read(b []byte) (int, error) {
	c.endTurn(c.turn.Load())
	n, err := c.Conn.Read(b)
	if n == 0 || c.done.Load() {
		return n, err
	}
	// Package tls does no work on a part of a record. So a ClientHello that takes several reads needs only one turn.
	if !c.first.completeAfter(b[:n]) {
		return n, err
	}
	queues := 1
	if c.all.cfg.Queues != nil {
		queues = c.all.cfg.Queues(c.Conn)
	}
	if queues == 0 {
		return n, err
	}
	if err := c.awaitTurn(rand.N(queues)); err != nil {
		return 0, err
	}
	if c.signed.Load() {
		c.limitTurn()
	}
	return n, err
}

// awaitTurn waits in the client's queue with the given index.
func (c *Handshake) awaitTurn(index int) error {
	id := queueID{client: Client(c.RemoteAddr().String()), index: index}
	q, granted := c.all.join(id, c.signed.Load())
	arrived := time.Now()
	select {
	case <-granted:
		c.waited += time.Since(arrived)
		c.turn.Store(&handshakeTurn{queue: q, began: time.Now()})
		return nil
	case <-time.After(c.all.cfg.Patience - c.waited):
		c.all.leave(q, granted)
		return ErrHandshakes
	case <-c.cancelled:
		c.all.leave(q, granted)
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
