// Package node runs a [Member] or a [Replica] of one channel. A member accepts transactions, performs the disk and
// network operations that ledger/commit asks for, and answers readers. DESIGN.md describes its parts, the data flow and
// every crash point.
//
// A result that Submit returns is durable and stays provable. Readers see only final state. If the disk fails, the node
// stops instead of guessing. Decisions that belong to ledger/state or ledger/commit must never be made here.
//
// One goroutine, called "the loop" in this package, owns the commit machine and performs the writes.
//
// If a block crashes the process twice, the node halts before it, until a quorum has refused the transaction at fault
// (docs/decisions/15-crashing-blocks.md). The node collects ML-DSA cosignatures beside the commit protocol, after a
// block is final (docs/decisions/23-post-quantum-proofs.md).
package node

import (
	"context"
	"errors"
	"net/http"
	"sync/atomic"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/commit"
	"github.com/quorate-pki/quorate/ledger/node/final"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/ledger/wire"
)

// A Member is the running node of a member. It implements record.Reader and ledger.Submitter, and is safe for
// concurrent use. It connects the parts that do the work, and starts and stops them. No part refers to it.
type Member struct {
	*final.Reader
	*contracts

	cfg         *Config
	store       *final.Store
	continued   *continued
	loop        *loop
	tasks       *tasks
	tips        *tips
	waiters     *waiters
	failure     *failure
	roster      *roster
	keyring     *keyring
	peers       *peers
	announcer   *announcer
	exchange    *exchange
	evidence    *evidence
	ordering    *ordering
	guard       *guard
	postQuantum *postQuantum
	driver      *driver
	catchUp     *catchUp
	intake      *intake
	watchdog    *watchdog
	door        *doorkeeper
	candidacy   *candidacy

	app    app          // the template for the application of each log's orderer
	server *http.Server // serves the peers
	// following has the goroutines that must end before the orderer, because they may start one or wait for a key.
	following *tasks
	healthy   atomic.Pointer[wire.Health] // last result of loopHealth
	closed    atomic.Bool
}

var _ ledger.Submitter = (*Member)(nil)

// Close stops accepting transactions, finishes the current block and closes the node's files. Waiting clients get
// ledger.ErrStopping, although their transactions may still be committed. Later calls do nothing.
func (m *Member) Close() error {
	if m.closed.Swap(true) {
		return nil
	}
	m.store.StopServing()
	m.following.stop()
	var errs []error
	if engine := m.ordering.raft(); engine != nil {
		errs = append(errs, engine.Close()) // A leader needs the loop and the network to hand over.
	}
	m.tasks.cancel()
	// These errors only concern closed connections, and peers retry.
	_ = m.server.Close()
	_ = m.cfg.Network.Close()
	m.loop.stop()
	m.waiters.answerAll(ledger.ErrStopping)
	m.tasks.stop()
	m.driver.flushCheckpoint()
	m.tips.replace(nil)
	return errors.Join(append(errs, m.guard.close(), m.driver.closeSigner(), m.store.Close())...)
}

// onTick performs the periodic work of all parts. It runs on the loop.
func (m *Member) onTick() {
	m.driver.onTick()
	seen := m.driver.observe()
	m.watchdog.ask(m.driver.complaint())
	if seen.signing {
		m.catchUp.ifStalled(seen)
		m.catchUp.ifCutOff(seen)
		m.evidence.process()
	}
}

// Ready waits until the node can answer readers, which requires a checkpoint that a quorum has cosigned. A sole member
// that was restored also waits for the first block of its new log. Until then its newest block is older than those
// that were lost, so whatever readers date by it, such as the number of a CRL, would go back.
func (m *Member) Ready(ctx context.Context) error {
	for next := m.store.Ready(); ; {
		if err := awaitSignal(ctx, next, m.failure, m.tasks); err != nil {
			return err
		}
		next = m.store.Changed()
		v, err := m.store.Acquire()
		if err != nil {
			return err
		}
		log := tlog.Checkpoint{Origin: v.Head.Origin}.Log()
		v.Release()
		if log >= m.continued.Log && !m.awaitsReset() || len(m.roster.others()) > 0 {
			return nil
		}
	}
}

// Failure waits until the node has failed and returns the cause, or returns nil if ctx ends first. A failed node serves
// final state but accepts no transactions. The caller should close and reopen it.
func (m *Member) Failure(ctx context.Context) error { return m.failure.wait(ctx) }

// Submit implements ledger.Submitter.
func (m *Member) Submit(ctx context.Context, submission []byte) (ledger.Result, error) {
	return m.intake.submit(ctx, submission)
}

// DryRun implements ledger.Submitter. It uses the newest executed state.
func (m *Member) DryRun(ctx context.Context, submission []byte) ([]ledger.Verdict, error) {
	// The block that the loop is executing may be final at the member that the client asked before.
	if err := m.loop.await(ctx); err != nil {
		return nil, err
	}
	return m.dryRun(ctx, submission, func(try func(*state.State) error) error {
		t, err := m.tips.acquire()
		if err != nil {
			return err
		}
		defer t.Release()
		return try(t.headState(ctx))
	})
}

// AwaitPostQuantum waits until post-quantum reads see everything that is final now. It gives up after two seconds, and
// at once if the members have already failed to cosign for that long. Such reads then see an older checkpoint, or fail.
func (m *Member) AwaitPostQuantum(ctx context.Context) { m.postQuantum.await(ctx) }

// Handover returns the receipt of the first epoch that names the member set with the given number. A quorum of the set
// before has cosigned its checkpoint with ML-DSA. If none has within two seconds, the error has the code
// reason.HandoverUnproved. It is ledger.ErrNotFound for the first set and for an unknown one.
func (m *Member) Handover(ctx context.Context, number uint64) ([]byte, error) {
	return m.postQuantum.handoverReceipt(ctx, number)
}

// followLog starts a new orderer whenever a new log opens, until ctx ends.
func (m *Member) followLog(ctx context.Context) {
	for {
		select {
		case <-m.ordering.logChanged:
		case <-ctx.Done():
			return
		}
		if err := m.order(ctx); err != nil && ctx.Err() == nil {
			m.cfg.Log.Error("the node has failed and is stopping", "err", m.failure.fail(err))
		}
	}
}

// order starts the orderer of the open log, after stopping that of an earlier log. It does nothing if the right one is
// running.
func (m *Member) order(ctx context.Context) error {
	if m.driver.diverged.Load() {
		return nil // a running orderer continues, but its blocks have no effect
	}
	log, err := m.driver.openLog(ctx)
	if err != nil {
		return err
	}
	if m.ordering.runs(log) {
		return nil
	}
	m.ordering.retire()
	// Notify the machine even if no orderer was running, because the log may have opened while the node was starting.
	if err := m.driver.feed(ctx, commit.Begun{Log: log}); err != nil {
		return err
	}
	if log < m.continued.Log {
		return nil // As a leader in this log, the member could sign a header that conflicts with one that it has lost.
	}
	from, err := onLoop(ctx, m.loop, func() (origin, error) { return m.driver.originOf(log) })
	if errors.Is(err, errOpeningUnknown) {
		m.cfg.Log.Info("waiting for a peer to send the log's opening", "log", log)
		return nil // order is called again when the opening arrives
	}
	if err != nil {
		return err
	}
	app := m.app
	app.log = log
	app.start = from.start
	return m.ordering.start(ctx, log, from.members, app)
}
