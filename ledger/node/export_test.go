package node

import (
	"cmp"
	"context"
	"net"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/commit"
	"github.com/quorate-pki/quorate/ledger/order"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// ErrNotNow is the error of Propose while the node cannot propose a block.
var ErrNotNow = errNotNow

// Propose assembles a block of the transactions on top of the node's newest block, without waiting.
func (n *Node) Propose(ctx context.Context, txs ...[]byte) error {
	return n.ProposeAfter(ctx, app{n: n}.Last().Ref, 99, txs...)
}

// ProposeAfter assembles a block on top of prev.
func (n *Node) ProposeAfter(ctx context.Context, prev order.Ref, view uint64, txs ...[]byte) error {
	_, _, err := n.propose(ctx, 0, prev, view, txs)
	return err
}

// Occupy keeps the node's loop busy while it hashes one megabyte.
func (n *Node) Occupy(ctx context.Context) error {
	return n.run(ctx, func() error { ledger.Sum(make([]byte, 1<<20)); return nil })
}

// Hang blocks the node's loop until the channel is closed, as a hanging disk would.
func (n *Node) Hang(until <-chan struct{}) { n.work <- func() { <-until } }

// Ticked returns a channel that receives a value after each tick.
func (n *Node) Ticked() <-chan struct{} { return n.ticked }

// Order passes a transaction directly to the orderer.
func (n *Node) Order(ctx context.Context, tx []byte) error { return n.engine().Submit(ctx, tx) }

// NewTaker returns the take method of a new limiter.
func NewTaker() func(key, id ledger.Hash, now time.Time) bool { return newLimiter().take }

// IsSettled reports whether Settled would return at once.
func (n *Node) IsSettled(ctx context.Context) (bool, error) {
	p, err := n.signedSoFar(ctx)
	if err != nil {
		return false, err
	}
	h, err := n.Head(ctx)
	return p.within(h), err
}

// HandOver transfers the leadership to another member, if this member leads.
func (n *Node) HandOver() {
	if engine := n.raft(); engine != nil {
		engine.HandOver()
	}
}

// CatchUpWithFirstPending makes the node catch up to its oldest non-final block, as if a peer had finalised only that
// block. The cosign function returns the peer's signed checkpoint.
func (n *Node) CatchUpWithFirstPending(ctx context.Context, cosign func(tlog.Checkpoint) []byte) error {
	return n.run(ctx, func() error {
		from := n.machine.Final()
		x, err := state.Execute(from, n.machine.Above(0)[0].Block, n.facts)
		if err != nil {
			return err
		}
		entries := x.Entries
		blocks, err := applyEntries(from, entries)
		if err != nil {
			return err
		}
		last := blocks[0].State
		src := &source{note: cosign(tlog.Checkpoint{Origin: n.members().Origin(n.machine.Log()), Size: last.Size(), Root: last.Root()})}
		if src.target, err = verifiedBy(n.members(), src.note); err != nil {
			return err
		}
		return n.adopt(src, &part{from: from, entries: entries})
	})
}

// DeliverCosignature passes a cosignature to the node as if a peer had sent it.
func (n *Node) DeliverCosignature(ctx context.Context, cp tlog.Checkpoint, sig tlog.Signature) error {
	return n.run(ctx, func() error { return n.step(commit.Cosigned{Checkpoint: cp, Signature: sig}) })
}

// RunTick runs one tick, and returns the error that has stopped the node, if any.
func (n *Node) RunTick(ctx context.Context) error {
	return n.run(ctx, func() error { n.onTick(); return n.failed() })
}

// Deposed reports whether the node has told the orderer to stop following a leader.
func (n *Node) Deposed() bool { return n.deposals.Load() > 0 }

// AddPending stores a pending revocation without waiting for its result.
func (n *Node) AddPending(ctx context.Context, raw []byte) error {
	tx, err := n.parsed.submission(raw)
	if err != nil {
		return err
	}
	x, err := n.addRevocation(ctx, tx, raw)
	if x == nil {
		return err
	}
	return n.persistRevocation(ctx, x)
}

// AddDecidedPending adds a pending revocation for a transaction that is already final. This can happen to a node that
// has just caught up.
func (n *Node) AddDecidedPending(id ledger.Hash, index uint64) {
	now := n.cfg.Now()
	_, _ = n.revocations.take(&pendingRevocation{id: id, indexes: []uint64{index}, since: now, visible: true, expires: ledger.MillisOf(now.Add(time.Hour))})
}

// FillPending adds pending revocations for a key until its share is full, and returns their ids.
func (n *Node) FillPending(key ledger.Hash) (ids []ledger.Hash) {
	now := n.cfg.Now()
	for {
		id := ledger.Hash{0: byte(len(ids)), 1: byte(len(ids) >> 8), 31: key[0]}
		if _, err := n.revocations.take(&pendingRevocation{id: id, shares: []ledger.Hash{key}, since: now, submitted: now, sent: now, expires: ledger.MillisOf(now.Add(time.Hour))}); err != nil {
			return ids
		}
		ids = append(ids, id)
	}
}

// RemovePending removes a pending revocation, as if it had become final.
func (n *Node) RemovePending(id ledger.Hash) { n.removeRevocation(id) }

// Classify returns the submitter of a transaction, and whether the transaction is urgent.
func Classify(raw []byte) (string, bool) {
	who, lane := new(parseCache).classify(raw)
	return who, lane == order.Urgent
}

// Validate runs the check that the orderer makes before it stores a block.
func (n *Node) Validate(ctx context.Context, view uint64, block []byte) error {
	return app{n: n}.Validate(ctx, view, block)
}

// WithDial wraps the node's connections to the other members' orderers, so that a test can tamper with them.
func (c *Config) WithDial(dial func(log uint64, dial func(ctx context.Context, member string) (net.Conn, error)) func(ctx context.Context, member string) (net.Conn, error)) {
	c.dial = dial
}

// MaxMessage is the maximum size of a bundle, in bytes.
const MaxMessage = maxMessage

// ReadBundle decodes a bundle from the given cosigner. It returns the bundle encoded again, and the number of inputs
// that it contains for the commit machine.
func ReadBundle(raw []byte, cosigner string) (again []byte, inputs int, err error) {
	b, err := parseBundle(raw)
	if err != nil {
		return nil, 0, err
	}
	in, err := b.inputs(cosigner)
	return b.encode(), len(in), err
}

// MakeBundle encodes a bundle.
func MakeBundle(notes, votes, seals, openings [][]byte, want *uint64) []byte {
	return (&bundle{Notes: notes, Votes: votes, Seals: seals, Openings: openings, Want: want}).encode()
}

// WithOrders wraps the application that the orderer calls, so that a test can simulate a faulty leader.
func (c *Config) WithOrders(of func(order.App) order.App) { c.orders = of }

// WithoutNotes removes the matching cosignatures from an encoded bundle.
func WithoutNotes(raw []byte, pending func(note []byte) bool) ([]byte, error) {
	b, err := parseBundle(raw)
	if err != nil {
		return nil, err
	}
	b.Notes = slices.DeleteFunc(b.Notes, pending)
	return b.encode(), nil
}

// Outgoing returns the members that are excluded from leading the open log.
func (n *Node) Outgoing() []string { return n.orders.Load().outgoing }

// Checked reports whether the node knows that the certificate in a body has a valid signature, and would not check it
// again.
func (n *Node) Checked(body ledger.Hash) bool {
	n.facts.mu.Lock()
	defer n.facts.mu.Unlock()
	x, ok := n.facts.examined.get(body)
	if ok {
		return x.FoundSelfSigned()
	}
	_, ok = n.facts.valid.get(body)
	return ok
}

// Examine adds a body to a new cache under many different hashes, and returns the number of bytes that the cache keeps.
func Examine(body []byte, times int) (kept int) {
	f := newFactCache(state.Engines{})
	for i := range times {
		f.Operation(ledger.Hash{byte(i), byte(i >> 8), byte(i >> 16)}, body)
	}
	return (len(f.examined.new) + len(f.examined.old)) * len(body)
}

// StaysChecked reports whether the cache still knows that a certificate's signature is valid after it has examined the
// given number of other bodies.
func StaysChecked(body []byte, others int) bool {
	f := newFactCache(state.Engines{})
	if !f.Operation(ledger.Sum(body), body).SelfSigned() {
		return false
	}
	for i := range others {
		f.Operation(ledger.Hash{byte(i), byte(i >> 8), byte(i >> 16)}, nil)
	}
	return f.Operation(ledger.Sum(body), body).FoundSelfSigned()
}

// Enough reports whether answers from the given members suffice for a starting member to learn what it has signed.
func Enough(set *ledger.MemberSet, others ...string) bool {
	heard := map[string]bool{}
	for _, name := range others {
		heard[name] = true
	}
	return (&membership{newest: set}).enough(heard)
}

// RetryPending retries the pending revocations, as a tick does, and waits for their recheck.
func (n *Node) RetryPending(ctx context.Context) error {
	if err := n.run(ctx, func() error { n.tickLeaderTime(); return nil }); err != nil {
		return err
	}
	n.rechecking.Lock()
	n.recheckRevocations()
	n.rechecking.Unlock()
	return n.run(ctx, func() error { n.blameLeader(); return nil })
}

// Renew renews the node's cosignature if that is due, as a tick does.
func (n *Node) Renew(ctx context.Context) error {
	return n.run(ctx, func() error { return n.step(n.tick()) })
}

// KeepEvidence stores an evidence file, and reports whether it wrote one.
func (n *Node) KeepEvidence(against, about string) (bool, error) {
	return n.keepFile(against, about, []byte(about))
}

// LogsEvidence reports whether the node would log evidence against a member.
func (n *Node) LogsEvidence(member string, kept bool) bool { return n.shouldLogEvidence(member, kept) }

// WantSealed makes the node ask its peers to seal the open log.
func (n *Node) WantSealed(ctx context.Context) error {
	return n.run(ctx, func() error { n.announceWant(commit.Want{Log: n.machine.Log()}); return nil })
}

// WantedSeal returns the log that the node asks its peers to seal, or nil.
func (n *Node) WantedSeal() *uint64 {
	n.exchange.mu.Lock()
	defer n.exchange.mu.Unlock()
	return n.exchange.want
}

// PartOf returns the number of entries that this node fetches from another node's tiles in one part with the given
// deadline.
func (n *Node) PartOf(ctx context.Context, other *Node, until time.Time) (entries int, err error) {
	from, err := onLoop(ctx, n, func() (*state.State, error) { return n.machine.Final(), nil })
	if err != nil {
		return 0, err
	}
	h, err := other.Head(ctx)
	if err != nil {
		return 0, err
	}
	src := &source{target: &tlog.Verified{Checkpoint: tlog.Checkpoint{Origin: h.Origin, Size: h.Size, Root: h.Root}}, tiles: other.tiles, until: until}
	p, err := src.next(from, 0)
	if err != nil {
		return 0, err
	}
	return len(p.entries), nil
}

// Waiting reports whether the node would tell the commit machine that a transaction has waited for too long.
func (n *Node) Waiting(ctx context.Context) (bool, error) {
	return onLoop(ctx, n, func() (bool, error) { return n.tick().Waiting, nil })
}

// ReportOverdue tells a member that a transaction has waited here, without checking it.
func (n *Node) ReportOverdue(ctx context.Context, member string, raw []byte) error {
	_, err := n.exchange.post(ctx, member, pathOverdue, raw, 1<<10)
	return err
}

// UseUpRate spends all the tokens of an unregistered key at this node.
func (n *Node) UseUpRate(key ledger.Hash) {
	for i := byte(0); n.keys.take(key, ledger.Hash{1, i}, n.cfg.Now()); i++ {
	}
}

// WrapFacts changes the facts with which a node checks transactions and executes blocks.
func WrapFacts(cfg *Config, wrap func(state.Facts) state.Facts) { cfg.facts = wrap }

// Failed reports whether the node has stopped because of an error.
func (n *Node) Failed() bool { return n.failed() != nil }

// Accept checks a transaction as Submit does, but does not pass it to the orderer.
func (n *Node) Accept(ctx context.Context, raw []byte) error {
	tx, err := n.parsed.submission(raw)
	if err != nil {
		return err
	}
	return n.accept(ctx, tx)
}

// ProposeOnly makes a leader propose exactly the given transactions when its pool starts with trigger.
func ProposeOnly(cfg *Config, trigger []byte, txs [][]byte) {
	cfg.orders = func(a order.App) order.App { return fixedBlock{a, trigger, txs} }
}

type fixedBlock struct {
	order.App
	trigger []byte
	txs     [][]byte
}

func (f fixedBlock) Assemble(ctx context.Context, prev order.Ref, view uint64, txs [][]byte) ([]byte, order.Ref, error) {
	if slices.Equal(txs[0], f.trigger) {
		txs = f.txs
	}
	return f.App.Assemble(ctx, prev, view, txs)
}

// EditRecords changes the records of one kind on disk, without a block. The node must then be restarted.
func EditRecords[T any](ctx context.Context, n *Node, kind record.Kind, edit func(*T)) error {
	return n.run(ctx, func() error {
		for rec, err := range n.Records(ctx, kind, nil, nil) {
			var v T
			if err := cmp.Or(err, ledger.Decode(rec.Value, &v)); err != nil {
				return err
			}
			edit(&v)
			if err := n.store.db.Set(state.Key(kind, rec.Key), ledger.Encode(v), nil); err != nil {
				return err
			}
		}
		return nil
	})
}

// AcceptFromPeer checks a transaction as if a member had forwarded it.
func (n *Node) AcceptFromPeer(ctx context.Context, raw []byte) error {
	tx, err := n.parsed.submission(raw)
	if err != nil {
		return err
	}
	return n.acceptFrom(ctx, tx, true)
}
