package order

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/quorate-pki/quorate/ledger"
)

// watch runs lead whenever this member is the leader. The library blocks until its notification is received, so watch
// must never block elsewhere.
func (r *Raft) watch() {
	end := func() {}
	defer func() { end() }()
	for {
		select {
		case leader := <-r.notify:
			end()
			end = func() {}
			if !leader {
				r.queue.Clear() // The members send their backlogs to the new leader.
			} else {
				ctx, cancel := context.WithCancel(r.ctx)
				end = cancel
				r.transport.leadership.Store(&ctx)
				r.leading.Go(func() { r.lead(ctx) })
			}
		case <-r.ctx.Done():
			return
		}
	}
}

// startFirstElection makes this member a candidate in a new log, which has no leader to wait for. If that election
// fails, the next one starts after the usual timeout.
func (r *Raft) startFirstElection() {
	const bootstrapTerm = 1
	if r.transport.mute.Load() || r.fit() != nil || r.term() > bootstrapTerm {
		return
	}
	r.campaign(r.ctx)
}

// soleVoter reports whether this member wins an election with its own vote.
func (r *Raft) soleVoter() bool {
	return slices.Equal(r.voters(), []string{r.cfg.Self}) && !r.transport.mute.Load()
}

// campaign makes this member a candidate for the next term at once.
func (r *Raft) campaign(ctx context.Context) {
	self := []byte(r.cfg.Self)
	header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: self, Addr: self}
	select {
	case r.transport.in <- raft.RPC{
		Command: &raft.TimeoutNowRequest{RPCHeader: header}, RespChan: make(chan raft.RPCResponse, 1)}:
	case <-ctx.Done():
	}
}

// monitorFitness keeps this member from leading while App.Fit returns an error. The member still votes and stores
// entries.
func (r *Raft) monitorFitness() {
	every := time.NewTicker(r.cfg.Heartbeat)
	defer every.Stop()
	fit := true
	for {
		select {
		case <-every.C:
		case <-r.ctx.Done():
			return
		}
		err := r.fit()
		if err == nil {
			fit = true
			continue
		}
		if r.ctx.Err() == nil && fit {
			r.cfg.Log.Warn("this member is not fit to be the leader", "err", err)
		}
		fit = false
		r.transport.silence(electionFor*r.cfg.Heartbeat + r.cfg.Stuck) // long enough to cover the next call of Fit
	}
}

func (r *Raft) fit() error {
	ctx, cancel := context.WithTimeout(r.ctx, r.cfg.Stuck)
	defer cancel()
	return r.app.Fit(ctx)
}

// lead proposes one block at a time during one term.
//
// A header's view is its Raft term, and the member signs only one header per height and view. lead reads the term
// before and after a successful barrier, which shows that this member is the leader of that term and not only a
// candidate. If a signed block fails for any reason, the member gives up the term instead of signing a replacement.
func (r *Raft) lead(ctx context.Context) {
	term := r.raft.CurrentTerm()
	err := r.leadTerm(ctx, term)
	if err != nil && ctx.Err() == nil && !r.removesItself() {
		r.cfg.Log.Warn("this member is stepping down as leader", "term", term, "err", err)
		r.resign(ctx)
	}
}

// leadTerm proposes blocks until the term or ctx ends. After an error, the member must give up the term.
func (r *Raft) leadTerm(ctx context.Context, term uint64) error {
	if err := r.await(ctx, r.raft.Barrier(r.cfg.Stuck)); err != nil {
		return err
	}
	if r.raft.CurrentTerm() != term {
		return nil // the library sends a separate notification for the new term
	}
	r.settle()
	for {
		select {
		case <-r.queued:
			if err := r.propose(ctx, term); err != nil {
				return err
			}
		case <-r.excluded: // Between two blocks, a handover loses none.
			if !r.transport.mayLead(r.cfg.Self) {
				r.handOver(r.raft)
			}
			if r.raft.State() != raft.Leader {
				return nil
			}
		case <-ctx.Done():
			return nil
		}
	}
}

// take is the Source of this member's blocks.
func (r *Raft) take(check Check) ([]Item, error) {
	defer signal(r.queued) // There may be more.
	return r.queue.Take(check)
}

// resign stops sending Raft requests until this member is no longer the leader, and then long enough for the others to
// elect a new one. If the library is blocked on a hung disk, it would otherwise keep sending heartbeats, and followers
// would never replace it. Nobody can replace a sole voter, so that one starts the next term itself.
func (r *Raft) resign(ctx context.Context) {
	if r.soleVoter() {
		r.campaign(ctx)
		return
	}
	again := time.NewTicker(r.cfg.Heartbeat)
	defer again.Stop()
	for {
		r.transport.silence(electionFor * r.cfg.Heartbeat)
		select {
		case <-again.C:
		case <-ctx.Done():
			return
		}
	}
}

// propose assembles a block from the queue and commits it. It does nothing if no transaction is left.
func (r *Raft) propose(ctx context.Context, term uint64) error {
	if r.queue.Len() == 0 {
		return nil
	}
	// Not r.delivered, which skips blocks that were already final.
	block, ref, err := r.app.Assemble(ctx, r.newest(), term, r.take)
	if errors.Is(err, ErrNothing) {
		return nil
	}
	if err != nil {
		return err
	}
	// This comes after Assemble, which waits until the previous block is executed.
	if err := r.awaitRemovals(ctx); err != nil {
		return err
	}
	if err := r.commit(ctx, block); err != nil {
		return err
	}
	if r.delivered() != ref {
		return errors.New("this member's own block had no effect")
	}
	return nil
}

// commit replicates a block and waits until it is delivered here. It fails after RaftConfig.Stuck. The library also
// times out if a hung disk keeps it from accepting the entry.
func (r *Raft) commit(ctx context.Context, block []byte) error {
	done := futureResult(r.raft.Apply(append([]byte{entryVersion}, block...), r.cfg.Stuck))
	stuck := time.NewTimer(r.cfg.Stuck)
	defer stuck.Stop()
	for {
		select {
		case err := <-done:
			select {
			case <-r.ordered:
				r.announceCommit()
			default:
			}
			return err
		case <-r.ordered:
			r.announceCommit() // followers need not wait for the execution here
		case <-ctx.Done():
			return ctx.Err()
		case <-stuck.C:
			return errors.New("too few members have acknowledged the block")
		}
	}
}

// announceCommit appends a barrier so that followers learn at once that a block is committed. Otherwise they would
// learn it only with the next entry or after the commit timeout, and the next block may have to wait for their votes on
// this one. A leader without followers saves that write.
func (r *Raft) announceCommit() {
	if len(r.raft.GetConfiguration().Configuration().Servers) > 1 {
		r.raft.Barrier(r.cfg.Stuck)
	}
}

// futureResult returns a channel that receives the future's error. At shutdown the library never completes futures that
// are queued for the state machine, so callers must also select on a context.
func futureResult(f raft.Future) <-chan error {
	done := make(chan error, 1)
	go func() { done <- f.Error() }()
	return done
}

// await waits for a future until ctx ends, and for at most RaftConfig.Stuck.
func (r *Raft) await(ctx context.Context, f raft.Future) error {
	ctx, cancel := context.WithTimeout(ctx, r.cfg.Stuck)
	defer cancel()
	select {
	case err := <-futureResult(f):
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (r *Raft) delivered() Ref {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.head
}

// newest returns the last delivered block, or the app's final block if catching up has made that newer.
func (r *Raft) newest() Ref {
	head := r.delivered()
	last := r.app.Last().Ref
	if last.Height > head.Height {
		return last
	}
	return head
}

// fsm delivers committed entries to the app.
type fsm struct{ r *Raft }

var _ raft.ConfigurationStore = fsm{}

// Apply implements raft.FSM.
func (f fsm) Apply(l *raft.Log) any {
	defer func() { f.r.history.applied(appliedAt{l.Index, l.Term, f.r.newest()}) }()
	f.r.countReplay(l)
	block, err := entryBlock(l.Data)
	if err != nil {
		return nil // an invalid entry that a majority stored has no effect at any member
	}
	h, hash, err := ledger.BlockHeader(block)
	if err != nil || h.View != l.Term {
		return nil // likewise
	}
	return f.r.deliver(Ordered{Ref: Ref{Height: h.Height, Hash: hash, View: l.Term}, Index: l.Index, Block: block})
}

// StoreConfiguration implements raft.ConfigurationStore. It does nothing, because checkedLogs records configurations.
// Without this method, the library would not compact the log up to a configuration entry.
func (fsm) StoreConfiguration(uint64, raft.Configuration) {}

// deliver passes a block to the app unless it is already final. It runs only on the library's apply goroutine.
func (r *Raft) deliver(o Ordered) error {
	r.mu.Lock()
	problem := r.err
	r.mu.Unlock()
	if problem != nil {
		return problem
	}
	if o.Height <= r.app.Last().Height {
		return nil
	}
	signal(r.ordered) // Only the leader waits for this.
	_, err := r.app.Deliver(r.ctx, o)
	if errors.Is(err, ErrNoEffect) {
		return nil
	}
	if errors.Is(err, ErrLater) {
		r.mu.Lock()
		r.later = true
		r.mu.Unlock()
		return nil
	}
	if err != nil {
		r.fail(err)
		return err
	}
	r.mu.Lock()
	r.head = o.Ref
	r.mu.Unlock()
	return nil
}
