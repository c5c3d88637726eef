package node

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/commit"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// exchange sends this member's cosignatures to every peer and receives theirs. Each peer has a bounded outbox that
// keeps the newest items. Responses carry the peer's own newest cosignature, so the sender also learns its progress.
type exchange struct {
	cfg    *Config
	tasks  *tasks
	roster *roster
	peers  *peers

	deliver func(context.Context, []commit.Input) error // takes what the peers send; start sets it once

	mu       sync.Mutex
	own      []byte // this member's newest cosignature, as a note
	ownAt    commit.Statement
	want     *uint64              // the log that this member wants sealed, if any
	boxes    map[string]*outbox   // by peer
	lastSeen map[string]time.Time // when each peer last sent a message, by this node's clock
}

// outbox holds the messages that one peer has not yet acknowledged. It has two lanes, because a cosignature is
// ready half a round trip after the vote, and must not wait for the response to that vote.
type outbox struct {
	notes    lane // cosignatures, and the empty bundles that ask for one
	votes    lane // votes, seals and openings, which keep their order
	stop     context.CancelFunc
	leaving  bool // the peer is not in the newest member set
	incoming bool // the peer is only in a member set that is not yet active
	wants    bool // the peer wants a log sealed
}

// A lane is the part of an outbox that one goroutine sends, one bundle at a time.
type lane struct {
	bundle
	wake chan struct{} // signals that there is something to send
}

// inboundPerPeer is the number of bundles from one peer that are processed concurrently. An honest peer sends the next
// bundle of a lane only after a response or a timeout.
const inboundPerPeer = 2

const (
	retryMin     = 50 * time.Millisecond // delay after a failed request; doubles up to retryMax
	retryMax     = 2 * time.Second
	pathCosign   = "/peer/1/cosignatures"
	pathSubmit   = "/peer/1/transaction"
	pathEvidence = "/peer/1/evidence"
	pathTrace    = "/peer/1/trace"
	pathVoted    = "/peer/1/voted"
	pathHead     = "/peer/1/checkpoint"
	pathTile     = "/peer/1/tile/"
	pathMembers  = "/peer/1/members"
	pathPosition = "/peer/1/position/" // followed by the log number and the Raft index
	octetStream  = "application/octet-stream"
)

// start starts the senders, which pass the responses to deliver.
func (x *exchange) start(deliver func(context.Context, []commit.Input) error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.deliver = deliver
	for peer, b := range x.boxes {
		x.begin(peer, b)
	}
}

// begin starts the senders for one peer. The caller must hold x.mu.
func (x *exchange) begin(peer string, b *outbox) {
	ctx, cancel := context.WithCancel(x.tasks.ctx)
	b.stop = cancel
	x.tasks.start(func() { x.send(ctx, peer, &b.notes) })
	x.tasks.start(func() { x.send(ctx, peer, &b.votes) })
}

// follow creates an outbox for every other member of set. A member that has left keeps its outbox until the next
// membership change, because it may lack the last cosignatures.
func (x *exchange) follow(set *ledger.MemberSet) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.open(set, false)
	for peer, b := range x.boxes {
		switch {
		case set.ByName(peer) != nil:
			b.leaving = false
			b.incoming = false
		case b.leaving:
			x.drop(peer)
		default:
			b.leaving = true
		}
	}
}

// followPending creates outboxes for the members of a set that is not yet active, and drops those of the previous such
// set. A nil set only drops them.
func (x *exchange) followPending(set *ledger.MemberSet) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for peer, b := range x.boxes {
		if b.incoming && (set == nil || set.ByName(peer) == nil) {
			x.drop(peer)
		}
	}
	if set != nil {
		x.open(set, true)
	}
}

// open creates the missing outboxes for the members of set. The caller must hold x.mu.
func (x *exchange) open(set *ledger.MemberSet, incoming bool) {
	for _, m := range set.Members {
		if m.Name == x.cfg.Member || x.boxes[m.Name] != nil {
			continue
		}
		b := &outbox{incoming: incoming}
		b.notes.wake = make(chan struct{}, 1)
		b.votes.wake = make(chan struct{}, 1)
		if x.own != nil {
			b.notes.Notes = [][]byte{x.own}
			b.notes.poke()
		}
		x.boxes[m.Name] = b
		if x.deliver != nil {
			x.begin(m.Name, b)
		}
	}
}

// drop stops a peer's senders and removes its outbox. The caller must hold x.mu.
func (x *exchange) drop(peer string) {
	if stop := x.boxes[peer].stop; stop != nil {
		stop()
	}
	delete(x.boxes, peer)
}

// release puts this member's cosignature into every outbox. The signer memory must already contain it.
func (x *exchange) release(s commit.Signed) {
	note := tlog.FormatNote(tlog.Checkpoint{Origin: x.roster.members().Origin(s.Log), Size: s.Size, Root: s.Root},
		[]tlog.Signature{s.Signature})
	x.mu.Lock()
	// An older one is a resent cosignature on a membership change.
	if s.Log > x.ownAt.Log || s.Log == x.ownAt.Log && s.Size >= x.ownAt.Size {
		x.own = note
		x.ownAt = s.Statement
	}
	x.mu.Unlock()
	x.broadcast(bundle{Notes: [][]byte{note}})
}

// broadcast adds o to every outbox. It must have either only cosignatures or none. This member's own statements in o
// must already be in the signer memory.
func (x *exchange) broadcast(o bundle) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, b := range x.boxes {
		l := &b.votes
		if len(o.Notes) > 0 {
			l = &b.notes
		}
		l.add(o)
		l.poke()
	}
}

// markSeen records that a peer has just sent a message.
func (x *exchange) markSeen(peer string) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.lastSeen[peer] = x.cfg.Now()
}

// countReachable returns how many other members of set sent a message within reachableFor. It also wakes the senders of
// peers that have been silent for a while.
func (x *exchange) countReachable(set *ledger.MemberSet, now time.Time) (count int) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, m := range set.Members {
		b := x.boxes[m.Name]
		if b == nil {
			continue
		}
		age := now.Sub(x.lastSeen[m.Name])
		if age >= 0 && age < reachableFor {
			count++
		}
		if age < 0 || age > reachableFor/3 {
			b.notes.poke()
		}
	}
	return count
}

func (l *lane) poke() {
	select {
	case l.wake <- struct{}{}:
	default:
	}
}

// setWant sets the log that all later bundles ask to seal. Nil withdraws the request.
func (x *exchange) setWant(log *uint64) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.want = log
}

// poll resends this member's newest cosignature, so that the peers respond with theirs.
func (x *exchange) poll() {
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, b := range x.boxes {
		if len(b.notes.Notes) == 0 && x.own != nil {
			b.notes.Notes = [][]byte{x.own}
		}
		b.notes.poke()
	}
}

// send delivers one lane until ctx ends, and retries with exponential backoff.
func (x *exchange) send(ctx context.Context, peer string, l *lane) {
	pause := retryMin
	for {
		select {
		case <-l.wake:
		case <-ctx.Done():
			return
		}
		x.mu.Lock()
		out := l.bundle
		l.bundle = bundle{}
		out.Want = x.want
		x.mu.Unlock()
		err := x.roundTrip(ctx, peer, out)
		if err == nil {
			pause = retryMin
			continue
		}
		x.cfg.Log.Debug("cannot send cosignatures to peer", "peer", peer, "err", err)
		x.mu.Lock()
		newer := l.bundle
		l.bundle = out
		l.add(newer)
		l.poke()
		x.mu.Unlock()
		if !sleep(ctx, pause, nil) {
			return
		}
		pause = min(2*pause, retryMax)
	}
}

// roundTrip sends a bundle to a peer and processes the response.
func (x *exchange) roundTrip(ctx context.Context, peer string, out bundle) error {
	raw, err := x.peers.post(ctx, peer, pathCosign, out.encode(), maxMessage)
	if err != nil {
		return err
	}
	_, err = x.receive(ctx, peer, false, raw)
	return err
}

// receive feeds a peer's bundle to the commit machine. A peer can cosign and request a seal only in its own name. The
// result asks reports whether the peer expects this member's newest cosignature in the response, which it does unless
// it sent only votes, seals or openings.
//
// Of a request with the peer's previous TLS key, only the signed statements count, because a thief may have that key.
func (x *exchange) receive(ctx context.Context, peer string, replacedKey bool, raw []byte) (asks bool, err error) {
	b, err := parseBundle(raw)
	if err != nil {
		return false, fmt.Errorf("cannot decode the message from %s: %w", peer, err)
	}
	name := x.roster.members().CosignerName(peer)
	in, err := b.inputs(name)
	if err != nil {
		return false, fmt.Errorf("%s sent %w", peer, err)
	}
	asks = len(b.Notes) > 0 || b.empty()
	if !replacedKey {
		x.markSeen(peer)
		if x.noteWant(peer, b.Want) {
			w := commit.Wanted{Member: name, None: b.Want == nil}
			if b.Want != nil {
				w.Log = *b.Want
			}
			in = append(in, w)
		}
	}
	if len(in) == 0 {
		return asks, nil
	}
	return asks, x.deliver(ctx, in)
}

// response returns the answer to a peer's bundle. If the peer asks, it has this member's newest cosignature.
func (x *exchange) response(asks bool) *bundle {
	x.mu.Lock()
	defer x.mu.Unlock()
	answer := &bundle{Want: x.want}
	if x.own != nil && asks {
		answer.Notes = [][]byte{x.own}
	}
	return answer
}

// noteWant records whether a peer wants a log sealed, and reports whether to notify the commit machine. It does so for
// every request and once for a withdrawal.
func (x *exchange) noteWant(peer string, want *uint64) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	b := x.boxes[peer]
	if b == nil {
		return false
	}
	before := b.wants
	b.wants = want != nil
	return before || b.wants
}
