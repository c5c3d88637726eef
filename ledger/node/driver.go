package node

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/commit"
	"github.com/quorate-pki/quorate/ledger/cosign"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/node/final"
	"github.com/quorate-pki/quorate/ledger/order"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// The driver feeds the commit machine and performs its outputs. No other part calls the machine or the signer. Its
// methods run on the loop, or before the loop starts, except those in requests.go and those that take a context.
type driver struct {
	cfg       *Config
	store     *final.Store
	continued *continued
	loop      *loop
	tips      *tips
	facts     *factCache
	backlog   *order.Backlog
	waiters   *waiters
	failure   *failure
	roster    *roster
	keyring   *keyring
	peers     *peers
	exchange  *exchange
	evidence  *evidence
	ordering  *ordering
	guard     *guard
	candidacy *candidacy

	// Any goroutine may use these fields.
	last        atomic.Pointer[order.Ordered]     // the last durable block
	diverged    atomic.Bool                       // this member no longer signs, orders or catches up
	cosignTimes atomic.Pointer[map[string]uint64] // a copy that Health can read while a disk hangs
	ticked      chan struct{}                     // wakes a waiting Assemble
	missing     chan commit.FetchBlock            // blocks to fetch from peers

	machine    *commit.Machine
	opened     *ledger.OpeningMessage // opening of the newest log; nil in log 0
	noEffect   ledger.Hash            // header hash of the last block that had no effect
	finalIndex uint64                 // orderer's index of the final block
	tipVersion tipVersion
	stuckAt    uint64       // oldest non-final height at the last tick
	stuck      time.Time    // when stuckAt last changed
	review     order.Review // of the backlog, at the last tick
	backdated  bool         // a block has become final long after its date, since the last tick
	upgrade    upgradeWatch
	clockRead  ledger.Millis // at the last call of noticeClockStep
	resampling bool          // the clock has stepped since the last tick began

	signer      *cosign.Signer
	maySign     bool   // enough peers confirmed that the directory was not rolled back
	rejoins     bool   // the directory was wiped, or had never signed, at the start
	unsigned    bool   // the directory records that this member has never signed
	minSignSize uint64 // smallest tree size to sign; set before maySign
	votedTo     uint64 // a recovering member does not vote up to this height

	membershipFrom *state.State      // the final state that the roster was read from
	pendingSet     *ledger.MemberSet // member set of a non-final block that the node also connects to, or nil
	removedAt      time.Time         // when the node learned that this member was removed
}

// step feeds one input to the commit machine and performs its outputs. It runs on the loop.
//
// Any error is permanent, because memory may then be ahead of the disk. The node keeps serving final state, accepts
// nothing more, and must be restarted.
func (d *driver) step(in commit.Input) error {
	if err := d.failure.cause(); err != nil {
		return err
	}
	d.noticeClockStep()
	queue := []commit.Input{in}
	ordered := d.machine.Ordered()
	for len(queue) > 0 {
		out, err := d.machine.Step(queue[0], ledger.MillisOf(d.cfg.Now()))
		queue = queue[1:]
		if err != nil {
			return d.failure.fail(err)
		}
		d.updateTip() // before a client learns a result, and submits a transaction that depends on it
		for _, o := range out {
			next, err := d.perform(o)
			if err != nil {
				return d.failure.fail(err)
			}
			if next != nil {
				queue = append(queue, next)
			}
		}
	}
	d.storeCosignTimes()
	if err := d.refreshMembership(); err != nil {
		return d.failure.fail(err)
	}
	if d.resampling || ordered && !d.machine.Ordered() {
		d.wakeProposer()
	}
	d.connectPendingMembers()
	return nil
}

// perform carries out one output of the commit machine and returns the resulting input, if any. The machine treats the
// input after Sign or Finalise as proof that the write is durable, so perform returns only after the sync.
func (d *driver) perform(o commit.Output) (commit.Input, error) {
	switch o := o.(type) {
	case commit.Sign:
		s, err := d.signer.Sign(o)
		if err != nil {
			return nil, err
		}
		if (d.rejoins || d.unsigned) && s.Signed.Size > 0 {
			// The signer memory is now complete. After a crash before this point, the node asks its peers again.
			if err := d.finishRejoin(); err != nil {
				return nil, err
			}
		}
		return s, nil
	case commit.Release:
		d.exchange.release(o.Signed)
		return nil, nil
	case commit.Finalise:
		return d.finalise(o)
	case commit.Refresh:
		return nil, d.refresh(o)
	case commit.Discarded:
		d.cfg.Log.Warn("a block had no effect", "why", o.Why)
		d.noEffect = o.Header // The watchdog sends the block's transactions again.
		return nil, nil
	case commit.Conflict:
		return nil, d.evidence.keepConflict(o)
	case commit.Diverged:
		return nil, d.markDiverged(o.Why)
	case commit.Propose:
		return d.proposeOpening(o.Opening)
	case commit.Opened:
		return nil, d.persistOpening(o)
	case commit.Equivocation:
		return nil, d.evidence.equivocated(o)
	case commit.DoubleVote:
		return nil, d.evidence.votedTwice(o)
	case commit.Want:
		d.announceWant(o)
		return nil, nil
	case commit.FetchBlock:
		if b := d.continued.blocks[o.Header]; b != nil {
			return commit.Fetched{Block: b}, nil
		}
		select {
		case d.missing <- o:
		default: // Another fetch is running, and the machine will ask again.
		}
		return nil, nil
	case commit.SendVote:
		d.exchange.broadcast(bundle{Votes: [][]byte{o.Message.Encode()}})
		return nil, nil
	case commit.SendSeal:
		d.exchange.broadcast(bundle{Seals: [][]byte{o.Message.Encode()}})
		return nil, nil
	case commit.SendOpening:
		d.exchange.broadcast(bundle{Openings: [][]byte{o.Message.Encode()}})
		return nil, nil
	}
	return nil, fmt.Errorf("no way to perform %T", o)
}

// tickGuard performs the periodic work of the guard. An error stops the node.
func (d *driver) tickGuard() error {
	if err := d.guard.noticeRetry(); err != nil {
		return err
	}
	return d.guard.forwardStatements(d.machine.Final())
}

// onTick performs the periodic work of the machine and the guard.
func (d *driver) onTick() {
	d.resampling = false
	if d.failure.cause() == nil {
		if err := d.tickGuard(); err != nil {
			d.cfg.Log.Error("the node has failed and is stopping", "err", d.failure.fail(err))
		}
	}
	d.reviewBacklog()
	if d.maySign {
		before := d.failure.cause()
		if err := d.step(d.tick()); err != nil && before == nil { // log the failure only once
			d.cfg.Log.Error("the node has failed and is stopping", "err", err)
		}
		d.pollIfStuck()
		d.stopIfRemoved()
		d.wakeProposer()
	}
}

// An observation is what the other parts learn about the machine.
type observation struct {
	finalHeight, finalSize uint64
	pending                int  // blocks that wait for votes or cosignatures
	signing                bool // the member has started to sign
	overtaken              bool // an honest member has cosigned a larger tree
	quorumHeard            bool // the member and the peers that it has recently heard are a quorum
	hasLeader              bool // the orderer knows a leader
	halted                 bool // the member does not execute the next block
}

func (d *driver) observe() observation {
	m := d.machine
	set := d.roster.members()
	heard := 1 + d.exchange.countReachable(set, d.cfg.Now())
	return observation{
		finalHeight: m.Final().Channel().Height,
		finalSize:   m.Final().Size(),
		pending:     m.Pending(),
		signing:     d.maySign,
		overtaken:   m.Overtaken(),
		quorumHeard: uint64(heard) >= set.Quorum,
		hasLeader:   d.ordering.leaderView().leader != "",
		halted:      d.guard.halted(d.progress()),
	}
}

// progress returns what the guard must know about the log.
func (d *driver) progress() progress { return progress{d.machine.Final().Channel().Height, d.opened} }

// execute implements commit.Config.Execute.
func (d *driver) execute(parent *state.State, b *ledger.Block) (*state.Executed, error) {
	x, err := d.guard.execute(d.progress(), parent, b)
	if err != nil {
		return nil, err
	}
	d.continued.resetClock(x.State)
	return x, nil
}

// tick returns the periodic input for the commit machine.
func (d *driver) tick() commit.Tick {
	return commit.Tick{Heard: 1 + d.exchange.countReachable(d.roster.members(), d.cfg.Now()),
		Halted: d.guard.halted(d.progress()), Waiting: d.review.Overdue != nil, Stranded: d.ordering.stranded()}
}

// pollIfStuck asks the peers for their cosignatures when a block is still not final one tick later.
func (d *driver) pollIfStuck() {
	waiting := uint64(0)
	if d.machine.Pending() > 0 {
		waiting = d.machine.Final().Channel().Height + 1
	}
	if waiting != 0 && waiting == d.stuckAt || d.store.Origin() == "" {
		d.exchange.poll()
	}
	if waiting != d.stuckAt {
		d.stuckAt = waiting
		d.stuck = d.cfg.Now()
	}
}

// noticeClockStep contacts the peers at once if the clock has jumped forward, as it does after a suspend. That has
// discarded the samples of their clocks, and the next block would otherwise wait for up to two ticks.
func (d *driver) noticeClockStep() {
	now := ledger.MillisOf(d.cfg.Now())
	if d.clockRead != 0 && now >= d.clockRead+sampleLifetime {
		d.resampling = true
		d.exchange.poll()
	}
	d.clockRead = now
}

// wakeProposer makes a waiting Assemble try again.
func (d *driver) wakeProposer() {
	select {
	case d.ticked <- struct{}{}:
	default:
	}
}

// updateTip replaces the tip if the loop's state has changed. It runs on the loop, or before the loop starts.
func (d *driver) updateTip() {
	m := d.machine
	if d.lastFinal().Height != m.Final().Channel().Height {
		return // the index is ahead of the machine until the input Persisted
	}
	now := tipVersion{ofHead: m.Head(), ofFinal: m.Final(), diverged: m.Divergence() != nil}
	if d.guard.halted(d.progress()) {
		now.haltedAt = d.guard.unfinished(d.progress()).Height
	}
	if d.tipVersion == now {
		return
	}
	d.tipVersion = now
	d.tips.replace(&tip{View: d.store.NewView(m.Final()), tipVersion: now,
		executed: m.Head().Freeze(), final: m.Final().Freeze(), divergence: m.Divergence(),
		read: generations[[]byte]{most: keptReads}})
}

// logTimeAhead returns how far the newest block's time is ahead of this node's clock, or 0 if that is within
// ledger.MaxTimeAhead. Block times never decrease, so setting the clock back by an hour stops new blocks for an hour.
func (d *driver) logTimeAhead() time.Duration {
	head := d.machine.Head().Channel().Time
	now := ledger.MillisOf(d.cfg.Now())
	if head+1 <= now+ledger.MaxTimeAhead {
		return 0
	}
	return time.Duration(head+1-now) * time.Millisecond
}

// mayPropose returns why this member cannot propose the block after prev, or nil. It never allows a second header for
// one height and view, because two such headers are evidence of misbehaviour. It runs on the loop.
func (d *driver) mayPropose(log uint64, prev order.Ref, view uint64) error {
	if log != d.machine.Log() {
		return fmt.Errorf("log %d is sealed", log)
	}
	if d.machine.Ordered() || d.machine.Pending() >= ledger.MaxPending || d.logTimeAhead() > 0 {
		return errNotNow
	}
	if err := d.failure.cause(); err != nil {
		return err
	}
	if err := d.machine.Outdated(); err != nil {
		return err
	}
	if err := d.machine.Divergence(); err != nil {
		return err
	}
	ch := d.machine.Head().Channel()
	// The height of prev may be higher: the last delivered block had no effect, or a quorum voted for another one.
	if prev.Height < ch.Height {
		return fmt.Errorf("the orderer builds on height %d, this node is at %d", prev.Height, ch.Height)
	}
	if prev.View == view && prev.Height > ch.Height {
		return fmt.Errorf("this member's block at height %d of view %d had no effect, and it must not sign another in the same view", prev.Height, view)
	}
	return nil
}

// openMachine replaces the commit machine with one that starts at st, at startup and after each part of a catch-up.
// Readers see st only if the stored checkpoint is for exactly that state.
func (d *driver) openMachine(st *state.State, f *layout.Final, memory *commit.Signed) error {
	d.continued.resetClock(st)
	var cosigners []tlog.Signature
	finalLog := uint64(0)
	reached := false // whether the state is at the checkpoint; false before the first one and while catching up
	if len(f.Checkpoint) > 0 {
		cp, sigs, err := tlog.ParseNote(f.Checkpoint)
		if err != nil {
			return fmt.Errorf("the stored checkpoint: %w", err)
		}
		reached = cp.Size == f.Size
		if reached { // otherwise the member set that cosigned it may not be known yet
			if _, err := final.Verify(f.Checkpoint, st); err != nil {
				return fmt.Errorf("the stored checkpoint: %w", err)
			}
		}
		if cp.Size < f.Size || reached && cp.Root != f.Root {
			return errors.New("the stored checkpoint does not match the stored log")
		}
		if reached {
			// drop the log's signature
			cosigners = slices.DeleteFunc(sigs, func(s tlog.Signature) bool { return s.Name == cp.Origin })
			finalLog, _ = d.roster.members().LogOf(cp.Origin)
		}
	}
	// The peers' newest cosignatures carry over, because a peer that recovers may ask for its own.
	var seen commit.Traces
	if d.machine != nil {
		seen = d.machine.Traces()
	}
	log := max(finalLog, st.Channel().Log)
	if o := d.opened; o != nil && o.Decoded.Log < log {
		d.opened = nil // a newer opening is already in the log
	} else if o != nil {
		log = o.Decoded.Log
	}
	millis := func(d time.Duration) ledger.Millis { return ledger.Millis(d.Milliseconds()) }
	machine, err := commit.New(commit.Config{
		FinalLog:       finalLog,
		Opened:         d.opened,
		Promises:       d.promises(st, log),
		BlockKeys:      d.signer.BlockKeys(),
		ContestedAfter: millis(d.cfg.ContestedAfter),
		StuckAfter:     millis(d.cfg.StuckAfter),
		OpenAfter:      millis(d.cfg.OpenAfter),
		Final:          st,
		Cosigners:      cosigners,
		Keys:           d.signer.VKeys(),
		FindKey:        func(id ledger.Hash) bool { return d.keyring.find(id) != nil },
		Self:           d.roster.members().CosignerName(d.cfg.Member),
		Memory:         memory,
		RenewInterval:  millis(d.cfg.Resign),
		Execute:        d.execute,
		QuorumTime:     d.peers.clocks.quorumTime,
		MinSize:        d.minSignSize,
		Seen:           seen,
	})
	if err != nil {
		return err
	}
	d.machine = machine
	machine.LetStale(d.letsStale()) // Catching up must not make statuses fresh.
	d.exchange.setWant(nil)         // a new machine has not asked to seal anything
	d.storeCosignTimes()
	if err := d.refreshMembership(); err != nil {
		return err
	}
	d.setFinal(st)
	d.updateTip()
	d.ordering.signalLogChange() // the open log may have changed
	if !reached {
		return nil // the node publishes once a quorum has cosigned
	}
	return d.publish(f.Checkpoint, st)
}
