package node

import (
	"context"
	"errors"
	"net"
	"path"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/commit"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/node/final"
	"github.com/quorate-pki/quorate/ledger/order"
	"github.com/quorate-pki/quorate/ledger/order/ordertest"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// ErrNotNow is the error of Propose while the node cannot propose a block.
var ErrNotNow = errNotNow

// Propose assembles a block of the transactions on top of the node's newest block, without waiting.
func (m *Member) Propose(ctx context.Context, txs ...[]byte) error {
	return m.ProposeAfter(ctx, m.app.Last().Ref, 99, txs...)
}

// ProposeAfter assembles a block on top of prev.
func (m *Member) ProposeAfter(ctx context.Context, prev order.Ref, view uint64, txs ...[]byte) error {
	_, _, err := m.app.propose(ctx, 0, prev, view, ordertest.Source(txs...))
	return err
}

// Occupy keeps the node's loop busy while it hashes one megabyte.
func (m *Member) Occupy(ctx context.Context) error {
	return m.loop.run(ctx, func() error { ledger.Sum(make([]byte, 1<<20)); return nil })
}

// AwaitLoop waits until the node's loop has finished what it is doing.
func (m *Member) AwaitLoop(ctx context.Context) error { return m.loop.await(ctx) }

// SaveRoster returns a function that calls f on the loop, while the roster is put back to what it is now.
func (m *Member) SaveRoster() func(ctx context.Context, f func()) error {
	saved := m.roster.sets.Load()
	return func(ctx context.Context, f func()) error {
		return m.loop.run(ctx, func() error {
			current := m.roster.sets.Swap(saved)
			defer m.roster.sets.Store(current)
			f()
			return nil
		})
	}
}

// Hang blocks the node's loop until the channel is closed, as a hanging disk would.
func (m *Member) Hang(until <-chan struct{}) { m.loop.work <- func() { <-until } }

// Ticked returns a channel that receives a value after each tick.
func (m *Member) Ticked() <-chan struct{} { return m.driver.ticked }

// Order passes a transaction directly to the orderer.
func (m *Member) Order(ctx context.Context, tx []byte) error {
	return m.ordering.submit(ctx, ordertest.Item(tx))
}

// NewTaker returns the take method of a new limiter.
func NewTaker() func(key, id ledger.Hash, now time.Time) bool { return newLimiter().take }

// IsSettled reports whether Settled would return at once.
func (m *Member) IsSettled(ctx context.Context) (bool, error) {
	p, err := m.driver.signedSoFar(ctx)
	if err != nil {
		return false, err
	}
	h, err := m.store.Head(ctx)
	return p.within(h), err
}

// HandOver transfers the leadership to another member, if this member leads.
func (m *Member) HandOver() {
	if engine := m.ordering.raft(); engine != nil {
		engine.HandOver()
	}
}

// CatchUpWithFirstPending makes the node catch up to its oldest non-final block, as if a peer had finalised only that
// block. The cosign function returns the peer's signed checkpoint.
func (m *Member) CatchUpWithFirstPending(ctx context.Context, cosign func(tlog.Checkpoint) []byte) error {
	return m.loop.run(ctx, func() error {
		from := m.driver.machine.Final()
		x, err := state.Execute(from, m.driver.machine.Above(0)[0].Block, m.intake.facts)
		if err != nil {
			return err
		}
		entries := x.Entries
		blocks, err := applyEntries(from, entries)
		if err != nil {
			return err
		}
		last := blocks[0].State
		src := &source{
			note: cosign(tlog.Checkpoint{
				Origin: m.roster.members().Origin(m.driver.machine.Log()), Size: last.Size(), Root: last.Root(),
			}),
		}
		if src.target, err = final.VerifyBy(m.roster.members(), src.note); err != nil {
			return err
		}
		return m.driver.adopt(src, &part{from: from, entries: entries})
	})
}

// DeliverCosignature passes a cosignature to the node as if a peer had sent it.
func (m *Member) DeliverCosignature(ctx context.Context, cp tlog.Checkpoint, sig tlog.Signature) error {
	return m.loop.run(ctx, func() error { return m.driver.step(commit.Cosigned{Checkpoint: cp, Signature: sig}) })
}

// RunTick runs one tick, and returns the error that has stopped the node, if any.
func (m *Member) RunTick(ctx context.Context) error {
	return m.loop.run(ctx, func() error { m.onTick(); return m.failure.cause() })
}

// Validate runs the check that the orderer makes before it stores a block.
func (m *Member) Validate(ctx context.Context, view uint64, block []byte) error {
	return m.app.Validate(ctx, view, block)
}

// WithDial wraps the node's connections to the other members' orderers, so that a test can tamper with them.
func (c *Config) WithDial(
	dial func(
		log uint64, dial func(ctx context.Context, member string) (net.Conn, error),
	) func(ctx context.Context, member string) (net.Conn, error),
) {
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

// HasVotes reports whether raw is an encoded bundle with votes.
func HasVotes(raw []byte) bool {
	b, err := parseBundle(raw)
	return err == nil && len(b.Votes) > 0
}

// WithoutNotes removes the matching cosignatures from an encoded bundle.
func WithoutNotes(raw []byte, pending func(note []byte) bool) ([]byte, error) {
	b, err := parseBundle(raw)
	if err != nil {
		return nil, err
	}
	b.Notes = slices.DeleteFunc(b.Notes, pending)
	return b.encode(), nil
}

// Checked reports whether the node knows that the certificate in a body has a valid signature, and would not check it
// again.
func (m *Member) Checked(body ledger.Hash) bool {
	m.intake.facts.mu.Lock()
	defer m.intake.facts.mu.Unlock()
	x, ok := m.intake.facts.examined.get(body)
	if ok {
		return x.FoundSelfSigned()
	}
	_, ok = m.intake.facts.valid.get(body)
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

// Enough reports whether answers from the given members suffice for ca-a to learn what it has signed.
func Enough(set *ledger.MemberSet, others ...string) bool {
	heard := map[string]bool{}
	for _, name := range others {
		heard[name] = true
	}
	return (&membership{newest: set}).enough("ca-a", heard)
}

// KeepEvidence stores an evidence file, and reports whether it wrote one.
func (m *Member) KeepEvidence(against, about string) (bool, error) {
	return m.evidence.keepFile(against, about, []byte(about))
}

// LogsEvidence reports whether the node would log evidence against a member.
func (m *Member) LogsEvidence(member string, kept bool) bool {
	return m.evidence.shouldLog(member, kept)
}

// KeepContradiction stores a proof of misbehaviour, as the node does when it has found one.
func (m *Member) KeepContradiction(ctx context.Context, c *ledger.Contradiction) error {
	return m.loop.run(ctx, func() error { return m.evidence.keepContradiction(c) })
}

// LastSeen returns when a peer last sent a message that counts towards a reachable quorum.
func (m *Member) LastSeen(peer string) time.Time {
	m.exchange.mu.Lock()
	defer m.exchange.mu.Unlock()
	return m.exchange.lastSeen[peer]
}

// WantSealed makes the node ask its peers to seal the open log.
func (m *Member) WantSealed(ctx context.Context) error {
	return m.loop.run(ctx, func() error { m.driver.announceWant(commit.Want{Log: m.driver.machine.Log()}); return nil })
}

// WantedSeal returns the log that the node asks its peers to seal, or nil.
func (m *Member) WantedSeal() *uint64 {
	m.exchange.mu.Lock()
	defer m.exchange.mu.Unlock()
	return m.exchange.want
}

// PartOf returns the number of entries that this node fetches from another node's tiles in one part with the given
// deadline.
func (m *Member) PartOf(ctx context.Context, other *Member, until time.Time) (entries int, err error) {
	from, err := onLoop(ctx, m.loop, func() (*state.State, error) { return m.driver.machine.Final(), nil })
	if err != nil {
		return 0, err
	}
	h, err := other.Head(ctx)
	if err != nil {
		return 0, err
	}
	src := &source{
		target: &tlog.Verified{Checkpoint: tlog.Checkpoint{Origin: h.Origin, Size: h.Size, Root: h.Root}},
		tiles:  other.store.Tiles(),
		until:  until,
	}
	p, err := src.next(from, 0)
	if err != nil {
		return 0, err
	}
	return len(p.entries), nil
}

// Waiting reports whether the node would tell the commit machine that a transaction has waited for too long.
func (m *Member) Waiting(ctx context.Context) (bool, error) {
	return onLoop(ctx, m.loop, func() (bool, error) {
		m.driver.reviewBacklog()
		return m.driver.tick().Waiting, nil
	})
}

// UseUpRate spends all the tokens of an unregistered key at this node.
func (m *Member) UseUpRate(key ledger.Hash) {
	for i := byte(0); m.intake.limiter.take(key, ledger.Hash{1, i}, m.cfg.Now()); i++ {
	}
}

// WrapFacts changes the facts with which a node checks transactions and executes blocks.
func WrapFacts(cfg *Config, wrap func(state.Facts) state.Facts) { cfg.facts = wrap }

// Failed reports whether the node has stopped because of an error.
func (m *Member) Failed() bool { return m.failure.cause() != nil }

// Accept checks a transaction as Submit does, but does not pass it to the orderer.
func (m *Member) Accept(ctx context.Context, raw []byte) error {
	tx, err := m.intake.parsed.submission(raw)
	if err != nil {
		return err
	}
	_, err = m.intake.accept(ctx, tx, raw, true)
	return err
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

func (f fixedBlock) Assemble(
	ctx context.Context, prev order.Ref, view uint64, txs order.Source,
) ([]byte, order.Ref, error) {
	block := ordertest.Take(txs)
	if len(block) > 0 && slices.Equal(block[0], f.trigger) {
		block = f.txs
	}
	return f.App.Assemble(ctx, prev, view, ordertest.Source(block...))
}

// EditRecords closes a node, and changes its records of one kind on disk, without a block.
func EditRecords[T any](m *Member, kind record.Kind, edit func(*T)) error {
	if err := m.Close(); err != nil {
		return err
	}
	db := testkit.Must(pebble.Open(path.Join(m.cfg.Dir, layout.Index), &pebble.Options{FS: m.cfg.FS}))
	it := testkit.Must(db.NewIter(&pebble.IterOptions{
		LowerBound: state.Key(kind, nil), UpperBound: state.Key(kind+1, nil)}))
	var errs []error
	for ok := it.First(); ok; ok = it.Next() {
		var v T
		err := ledger.Decode(it.Value(), &v)
		edit(&v)
		errs = append(errs, err, db.Set(it.Key(), ledger.Encode(v), pebble.Sync))
	}
	return errors.Join(append(errs, it.Close(), db.Close())...)
}

// AcceptFromPeer checks a transaction as if a member had forwarded it.
func (m *Member) AcceptFromPeer(ctx context.Context, raw []byte) error {
	_, err := m.intake.acceptFromPeer(ctx, raw)
	return err
}

// Hold accepts a transaction and passes it to the orderer once, as for a client that then hangs up. It returns the id.
func (m *Member) Hold(ctx context.Context, raw []byte) (ledger.Hash, error) {
	it, err := m.intake.acceptFromPeer(ctx, raw)
	if err == nil {
		err = m.intake.hold(it)
	}
	if err == nil {
		_ = m.ordering.submit(ctx, it)
	}
	return it.ID, err
}

// These are paths of the API for peers.
const (
	PathSubmit        = pathSubmit
	PathLeaderRequest = pathLeaderRequest
)

// Post sends a request to another member.
func (m *Member) Post(ctx context.Context, member, path string, body []byte) error {
	_, err := m.peers.post(ctx, member, path, body, 1<<10)
	return err
}

// LeaderRequested reports whether the node counts requests for another leader.
func (m *Member) LeaderRequested() bool { return m.ordering.requests.Continue(m.cfg.Now()) }

// CatchUpToSelf does what the node does after it has caught up, although its final state is the same as before.
func (m *Member) CatchUpToSelf(ctx context.Context) error {
	h, d := testkit.Must(m.Head(ctx)), m.driver
	return m.loop.run(ctx, func() error {
		f := &layout.Final{Size: h.Size, Root: h.Root, Checkpoint: h.Note}
		err := d.openMachine(d.machine.Final(), f, d.machine.Memory())
		d.answerRecorded()
		return errors.Join(err, d.step(d.tick()))
	})
}

// LogTime returns the time of the newest executed block.
func (m *Member) LogTime() ledger.Millis {
	t := testkit.Must(m.tips.acquire())
	defer t.Release()
	return t.headState(context.Background()).Channel().Time
}

// Backdate makes a leader date each block a millisecond after the last, while on reports true.
func Backdate(cfg *Config, on func() bool) {
	cfg.orders = func(a order.App) order.App { return backdater{a.(app), on} }
}

type backdater struct {
	app
	on func() bool
}

func (b backdater) Assemble(
	ctx context.Context, prev order.Ref, view uint64, txs order.Source,
) ([]byte, order.Ref, error) {
	if b.on() {
		cfg := *b.cfg
		cfg.Now = func() time.Time { return time.Unix(0, 0) }
		b.cfg = &cfg
	}
	return b.app.Assemble(ctx, prev, view, txs)
}

// DistrustItself makes a sole member let statuses go stale, as one of several would.
func DistrustItself(cfg *Config) { cfg.distrustsItself = true }
