package node

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"sync"
	"time"

	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/internal/reason"
	"github.com/quorate-pki/quorate/internal/share"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/commit"
	"github.com/quorate-pki/quorate/ledger/order"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// exchange brings this member's cosignatures to every peer, and takes theirs (step 7 of the commit path). For each peer
// there is one sender: what a peer has not taken waits for it, bounded, the newest kept. Every answer carries the
// peer's own newest cosignature, so whoever connects learns where the other stands.
type exchange struct {
	n        *Node
	http     *http.Client
	unproved *http.Client
	clocks   clocks
	builds   builds
	heeded   *share.Places // what peers sent and is looked at

	mu      sync.Mutex
	running context.Context // nil before start
	own     []byte          // this member's newest cosignature, as a note
	ownAt   commit.Statement
	want    *uint64              // the log that this member wants sealed
	boxes   map[string]*outbox   // by peer
	hears   map[string]time.Time // when a peer said something last, by this node's clock
	wg      sync.WaitGroup
}

// outbox is what one peer has not taken yet.
type outbox struct {
	bundle
	wake    chan struct{} // one token: there is something to send
	stop    context.CancelFunc
	leaving bool // no member of the newest set
	coming  bool // of a set that is not in force
	wants   bool // it said that it wants a log sealed
}

// heedEach is how many bundles of one peer are looked at at a time. An honest one sends the next when the last was
// answered, or when it waited for too long.
const heedEach = 2

const (
	againFirst     = 50 * time.Millisecond // after a peer did not answer; doubles
	againLast      = 2 * time.Second
	pathCosign     = "/peer/1/cosignatures"
	pathSubmit     = "/peer/1/transaction"
	pathRevocation = "/peer/1/revocation"
	pathEvidence   = "/peer/1/evidence"
	pathTrace      = "/peer/1/trace"
	pathVoted      = "/peer/1/voted"
	pathHead       = "/peer/1/checkpoint"
	pathTile       = "/peer/1/tile/"
	pathMembers    = "/peer/1/members"
	pathPosition   = "/peer/1/position/" // then the log and the index
	octetStream    = "application/octet-stream"
)

func newExchange(n *Node) *exchange {
	x := &exchange{n: n, http: n.cfg.Network.Client(), unproved: n.cfg.Network.Unproved(), boxes: map[string]*outbox{}, hears: map[string]time.Time{},
		heeded: share.NewPlaces(heedEach*ledger.MaxMembers, heedEach)}
	if wrap := n.cfg.WrapExchange; wrap != nil {
		x.http.Transport, x.unproved.Transport = wrap(x.http.Transport), wrap(x.unproved.Transport)
	}
	x.follow(n.members())
	return x
}

// start begins sending; it ends with ctx.
func (x *exchange) start(ctx context.Context) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.running = ctx
	for peer, b := range x.boxes {
		x.begin(peer, b)
	}
}

// begin sends to one peer, until it is none any more. With the lock.
func (x *exchange) begin(peer string, b *outbox) {
	ctx, cancel := context.WithCancel(x.running)
	b.stop = cancel
	x.wg.Go(func() { x.send(ctx, peer, b) })
}

// follow has an outbox for every other member of a set, and one fewer set long for those of the set before: they may
// lack what was signed last.
func (x *exchange) follow(set *ledger.MemberSet) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.open(set, false)
	for peer, b := range x.boxes {
		switch {
		case set.ByName(peer) != nil:
			b.leaving, b.coming = false, false
		case b.leaving:
			x.drop(peer)
		default:
			b.leaving = true
		}
	}
}

// meet has an outbox also for members of a set that is not in force, until it is given another; nil: for nobody.
func (x *exchange) meet(set *ledger.MemberSet) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for peer, b := range x.boxes {
		if b.coming && (set == nil || set.ByName(peer) == nil) {
			x.drop(peer)
		}
	}
	if set != nil {
		x.open(set, true)
	}
}

// open makes the outboxes that a set's members lack. With the lock.
func (x *exchange) open(set *ledger.MemberSet, coming bool) {
	for _, m := range set.Members {
		if m.Name == x.n.cfg.Member || x.boxes[m.Name] != nil {
			continue
		}
		b := &outbox{wake: make(chan struct{}, 1), coming: coming}
		if x.own != nil {
			b.Notes = [][]byte{x.own}
			b.poke()
		}
		if x.boxes[m.Name] = b; x.running != nil {
			x.begin(m.Name, b)
		}
	}
}

// drop ends an outbox. With the lock.
func (x *exchange) drop(peer string) {
	if stop := x.boxes[peer].stop; stop != nil {
		stop()
	}
	delete(x.boxes, peer)
}

// release puts this member's cosignature into every outbox. It is remembered.
func (x *exchange) release(s commit.Signed) {
	note := tlog.FormatNote(tlog.Checkpoint{Origin: x.n.members().Origin(s.Log), Size: s.Size, Root: s.Root}, []tlog.Signature{s.Signature})
	x.mu.Lock()
	if s.Log > x.ownAt.Log || s.Log == x.ownAt.Log && s.Size >= x.ownAt.Size { // else it is one of a height where the members changed, sent again
		x.own, x.ownAt = note, s.Statement
	}
	x.mu.Unlock()
	x.give(bundle{Notes: [][]byte{note}})
}

// give puts something into every outbox. What is this member's is remembered.
func (x *exchange) give(o bundle) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, b := range x.boxes {
		b.add(o)
		b.poke()
	}
}

// hear notes that a peer said something.
func (x *exchange) hear(peer string) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.hears[peer] = x.n.cfg.Now()
}

// heard is how many others of a set said something lately. Who has been silent for a while is spoken to.
func (x *exchange) heard(set *ledger.MemberSet, now time.Time) (count int) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, m := range set.Members {
		b := x.boxes[m.Name]
		if b == nil {
			continue
		}
		age := now.Sub(x.hears[m.Name])
		if age >= 0 && age < heardFor {
			count++
		}
		if age < 0 || age > heardFor/3 {
			b.poke()
		}
	}
	return count
}

func (b *outbox) poke() {
	select {
	case b.wake <- struct{}{}:
	default:
	}
}

// wants says with every bundle from now on which log this member wants sealed; nil: none.
func (x *exchange) wants(log *uint64) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.want = log
}

// ask sends the newest cosignature again, to learn the peers'.
func (x *exchange) ask() {
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, b := range x.boxes {
		if len(b.Notes) == 0 && x.own != nil {
			b.Notes = [][]byte{x.own}
		}
		b.poke()
	}
}

// send serves one outbox.
func (x *exchange) send(ctx context.Context, peer string, b *outbox) {
	pause := againFirst
	for {
		select {
		case <-b.wake:
		case <-ctx.Done():
			return
		}
		x.mu.Lock()
		out := b.bundle
		b.bundle = bundle{}
		out.Want = x.want
		x.mu.Unlock()
		err := x.tell(ctx, peer, out)
		if err == nil {
			pause = againFirst
			continue
		}
		x.n.cfg.Log.Debug("a peer does not take cosignatures", "peer", peer, "err", err)
		x.mu.Lock()
		newer := b.bundle
		b.bundle = out
		b.add(newer)
		b.poke()
		x.mu.Unlock()
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return
		}
		pause = min(2*pause, againLast)
	}
}

// tell sends something to a peer and takes what it answers.
func (x *exchange) tell(ctx context.Context, peer string, out bundle) error {
	raw, err := x.post(ctx, peer, pathCosign, out.encode(), maxMessage)
	if err != nil {
		return err
	}
	_, err = x.take(ctx, peer, raw)
	return err
}

// take feeds the machine what a peer says. A peer cosigns and wants for itself only. asks: it is answered with this
// member's newest cosignature, which whoever sends nothing but votes does not wait for.
func (x *exchange) take(ctx context.Context, peer string, raw []byte) (asks bool, err error) {
	b, err := parseBundle(raw)
	if err != nil {
		return false, fmt.Errorf("a message of %s is not one of these versions: %w", peer, err)
	}
	name := x.n.members().CosignerName(peer)
	in, err := b.inputs(name)
	if err != nil {
		return false, fmt.Errorf("%s sent %w", peer, err)
	}
	asks = len(b.Notes) > 0 || b.empty()
	x.hear(peer)
	x.mu.Lock()
	wanted := x.wanted(peer, b.Want)
	x.mu.Unlock()
	if wanted {
		w := commit.Wanted{Member: name, None: b.Want == nil}
		if b.Want != nil {
			w.Log = *b.Want
		}
		in = append(in, w)
	}
	if len(in) == 0 {
		return asks, nil
	}
	return asks, x.n.run(ctx, func() error {
		if !x.n.cleared {
			return ledger.ErrBusy // the peer sends it again
		}
		for _, i := range in {
			if err := x.n.step(i); err != nil {
				return err
			}
		}
		return nil
	})
}

// wanted notes what a peer wants, and reports whether the machine is to be told: whenever it wants something, and once
// when it does no more. With the lock.
func (x *exchange) wanted(peer string, want *uint64) bool {
	b := x.boxes[peer]
	if b == nil {
		return false
	}
	before := b.wants
	b.wants = want != nil
	return before || b.wants
}

// forward is Raft's Forward: its errors say what Submit's do. What only says that the leader cannot is ErrBusy.
func (x *exchange) forward(ctx context.Context, leader string, tx []byte) error {
	_, err := x.post(ctx, leader, pathSubmit, tx, 1<<10)
	if code, ok := reason.CodeOf(err); ok && (code == reason.Busy || code == reason.Stopping || code == reason.Diverged || code == reason.RateLimited) || err != nil && !ok {
		return fmt.Errorf("the leader %s did not take it (%v): %w", leader, err, order.ErrBusy)
	}
	return err
}

func (x *exchange) post(ctx context.Context, peer, path string, body []byte, limit int64) ([]byte, error) {
	return x.do(ctx, http.MethodPost, peer, path, body, limit)
}

func (x *exchange) do(ctx context.Context, method, peer, path string, body []byte, limit int64) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, method, "http://"+peer+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Content-Type", octetStream)
	req.Header.Set(headerRules, strconv.FormatUint(ledger.NewestRules, 10))
	resp, err := x.http.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	x.clocks.note(peer, resp.Header.Get("Date"))
	x.builds.note(peer, resp.Header.Get(headerRules))
	return readAnswer(resp, peer, limit)
}

// hearsay is what whoever answers at a peer's address has at a path, and is believed in nothing.
func (x *exchange) hearsay(ctx context.Context, peer, path string, limit int64) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, "GET", "http://"+peer+path, nil)
	if err != nil {
		return nil, err
	}
	resp, err := x.unproved.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	return readAnswer(resp, peer, limit)
}

func readAnswer(resp *http.Response, peer string, limit int64) ([]byte, error) {
	if resp.StatusCode != http.StatusOK {
		return nil, problem.Read(resp)
	}
	data, err := io.ReadAll(io.LimitReader(resp.Body, limit+1))
	if err == nil && int64(len(data)) > limit {
		err = fmt.Errorf("%s answers more than %d bytes", peer, limit)
	}
	return data, err
}
