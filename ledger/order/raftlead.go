package order

import (
	"context"
	"errors"
	"time"

	"github.com/hashicorp/raft"
)

// proposer turns the queue into blocks while this member leads, and gives up the lead when it cannot.
type proposer struct {
	cfg       *RaftConfig
	life      *lifecycle
	fsm       *fsm
	members   *membership
	transport *transport
	queue     *Queue

	notify   chan bool     // receives from the library whether this member leads
	queued   chan struct{} // signals that the queue may have a transaction
	excluded chan struct{} // signals that the excluded members have changed
}

// watch runs lead whenever this member is the leader. The library blocks until its notification is received, so watch
// must never block elsewhere.
func (p *proposer) watch() {
	end := func() {}
	defer func() { end() }()
	for {
		select {
		case leader := <-p.notify:
			end()
			end = func() {}
			if !leader {
				p.queue.Clear() // The members send their backlogs to the new leader.
			} else {
				ctx, cancel := context.WithCancel(p.life.ctx)
				end = cancel
				p.transport.leadership.Store(&ctx)
				p.life.tasks.Go(func() { p.lead(ctx) })
			}
		case <-p.life.ctx.Done():
			return
		}
	}
}

// startFirstElection makes this member a candidate in a new log, which has no leader to wait for. If that election
// fails, the next one starts after the usual timeout.
func (p *proposer) startFirstElection() {
	const bootstrapTerm = 1
	if p.transport.rejoining.Load() || p.fit() != nil || p.life.term() > bootstrapTerm {
		return
	}
	p.campaign(p.life.ctx)
}

// campaign makes this member a candidate for the next term at once.
func (p *proposer) campaign(ctx context.Context) {
	self := []byte(p.cfg.Self)
	header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: self, Addr: self}
	select {
	case p.transport.in <- raft.RPC{
		Command: &raft.TimeoutNowRequest{RPCHeader: header}, RespChan: make(chan raft.RPCResponse, 1)}:
	case <-ctx.Done():
	}
}

// monitorFitness keeps this member from leading while App.Fit returns an error. The member still votes and stores
// entries.
func (p *proposer) monitorFitness() {
	every := time.NewTicker(p.cfg.Heartbeat)
	defer every.Stop()
	fit := true
	for {
		select {
		case <-every.C:
		case <-p.life.ctx.Done():
			return
		}
		err := p.fit()
		if err == nil {
			fit = true
			continue
		}
		if p.life.ctx.Err() == nil && fit {
			p.cfg.Log.Warn("this member is not fit to be the leader", "err", err)
		}
		fit = false
		p.transport.silence(electionFor*p.cfg.Heartbeat + p.cfg.Stuck) // long enough to cover the next call of Fit
	}
}

func (p *proposer) fit() error {
	ctx, cancel := context.WithTimeout(p.life.ctx, p.cfg.Stuck)
	defer cancel()
	return p.fsm.app.Fit(ctx)
}

// lead proposes one block at a time during one term.
//
// A header's view is its Raft term, and the member signs only one header per height and view. lead reads the term
// before and after a successful barrier, which shows that this member is the leader of that term and not only a
// candidate. If a signed block fails for any reason, the member gives up the term instead of signing a replacement.
func (p *proposer) lead(ctx context.Context) {
	term := p.life.library().CurrentTerm()
	err := p.leadTerm(ctx, term)
	if err != nil && ctx.Err() == nil && !p.members.removesItself() {
		p.cfg.Log.Warn("this member is stepping down as leader", "term", term, "err", err)
		p.resign(ctx)
	}
}

// leadTerm proposes blocks until the term or ctx ends. After an error, the member must give up the term.
func (p *proposer) leadTerm(ctx context.Context, term uint64) error {
	if err := p.life.await(ctx, p.life.library().Barrier(p.cfg.Stuck)); err != nil {
		return err
	}
	if p.life.library().CurrentTerm() != term {
		return nil // the library sends a separate notification for the new term
	}
	p.life.settle()
	for {
		select {
		case <-p.queued:
			if err := p.propose(ctx, term); err != nil {
				return err
			}
		case <-p.excluded: // Between two blocks, a handover loses none.
			if !p.transport.mayLead(p.cfg.Self) {
				p.members.handOver(p.life.library())
			}
			if p.life.library().State() != raft.Leader {
				return nil
			}
		case <-ctx.Done():
			return nil
		}
	}
}

// take is the Source of this member's blocks.
func (p *proposer) take(check Check) ([]Item, error) {
	defer signal(p.queued) // There may be more.
	return p.queue.Take(check)
}

// resign stops sending Raft requests until this member is no longer the leader, and then long enough for the others to
// elect a new one. If the library is blocked on a hung disk, it would otherwise keep sending heartbeats, and followers
// would never replace it. Nobody can replace a sole voter, so that one starts the next term itself.
func (p *proposer) resign(ctx context.Context) {
	if p.members.soleVoter() {
		p.campaign(ctx)
		return
	}
	again := time.NewTicker(p.cfg.Heartbeat)
	defer again.Stop()
	for {
		p.transport.silence(electionFor * p.cfg.Heartbeat)
		select {
		case <-again.C:
		case <-ctx.Done():
			return
		}
	}
}

// propose assembles a block from the queue and commits it. It does nothing if no transaction is left.
func (p *proposer) propose(ctx context.Context, term uint64) error {
	if p.queue.Len() == 0 {
		return nil
	}
	// Not fsm.delivered, which skips blocks that were already final.
	block, ref, err := p.fsm.app.Assemble(ctx, p.fsm.newest(), term, p.take)
	if errors.Is(err, ErrNothing) {
		return nil
	}
	if err != nil {
		return err
	}
	// This comes after Assemble, which waits until the previous block is executed.
	if err := p.members.awaitRemovals(ctx); err != nil {
		return err
	}
	if err := p.commit(ctx, block); err != nil {
		return err
	}
	if p.fsm.delivered() != ref {
		return errors.New("this member's own block had no effect")
	}
	return nil
}

// commit replicates a block and waits until it is delivered here. It fails after RaftConfig.Stuck. The library also
// times out if a hung disk keeps it from accepting the entry.
func (p *proposer) commit(ctx context.Context, block []byte) error {
	done := futureResult(p.life.library().Apply(append([]byte{entryVersion}, block...), p.cfg.Stuck))
	stuck := time.NewTimer(p.cfg.Stuck)
	defer stuck.Stop()
	for {
		select {
		case err := <-done:
			select {
			case <-p.fsm.ordered:
				p.announceCommit()
			default:
			}
			return err
		case <-p.fsm.ordered:
			p.announceCommit() // followers need not wait for the execution here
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
func (p *proposer) announceCommit() {
	if len(p.life.library().GetConfiguration().Configuration().Servers) > 1 {
		p.life.library().Barrier(p.cfg.Stuck)
	}
}

// futureResult returns a channel that receives the future's error. At shutdown the library never completes futures that
// are queued for the state machine, so callers must also select on a context.
func futureResult(f raft.Future) <-chan error {
	done := make(chan error, 1)
	go func() { done <- f.Error() }()
	return done
}
