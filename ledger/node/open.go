package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"runtime"
	"sync"
	"time"

	"github.com/quorate-pki/quorate/internal/durable/durablefs"
	"github.com/quorate-pki/quorate/internal/share"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/commit"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/node/final"
	"github.com/quorate-pki/quorate/ledger/order"
	"github.com/quorate-pki/quorate/ledger/peer"
	"github.com/quorate-pki/quorate/ledger/state"
)

// Open starts a member on an initialised directory.
func Open(ctx context.Context, cfg Config) (_ *Member, err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("opening the node in %s: %w", cfg.Dir, err)
		}
	}()
	if err := cfg.check(); err != nil {
		return nil, err
	}
	if cfg.Network == nil {
		return nil, errors.New("a member requires a peer network")
	}
	cfg = applyBuildTags(cfg)
	cfg.Resign = cmp.Or(cfg.Resign, 30*time.Second)
	cfg.Tick = cmp.Or(cfg.Tick, time.Second)
	cfg.Patience = cmp.Or(cfg.Patience, 10*time.Second)
	store, st, f, err := openDirectory(&cfg)
	if err != nil {
		return nil, err
	}
	plan, err := readContinued(&cfg)
	if err != nil {
		return nil, errors.Join(err, store.Close())
	}
	m := newMember(&cfg, store, plan)
	var giveUp context.CancelFunc
	m.keyring.patience, giveUp = context.WithCancel(m.following.ctx)
	defer context.AfterFunc(ctx, giveUp)()
	begun, err := m.load(ctx, st, f)
	if err != nil {
		return nil, errors.Join(err, m.Close())
	}
	if err := m.start(ctx, begun); err != nil {
		return nil, errors.Join(err, m.Close())
	}
	return m, nil
}

// newMember connects the parts of a member, and starts none. Each part refers only to those that are made before it.
func newMember(cfg *Config, store *final.Store, continued *continued) *Member {
	loop := newLoop()
	tasks := newTasks()
	tips := new(tips)
	facts := newFactCache(cfg.Engines)
	parsed := new(parseCache)
	backlog := order.NewBacklog(cfg.Patience)
	facts.wrap = cfg.facts
	contracts := newContracts(cfg, store, facts, 0)
	waiters := &waiters{backlog: backlog, of: map[ledger.Hash][]chan answer{}}
	failure := newFailure(waiters)
	roster := &roster{cfg: cfg}
	keyring := &keyring{cfg: cfg, roster: roster}

	peers := &peers{cfg: cfg, store: store, continued: continued, tasks: tasks, failure: failure, roster: roster,
		clocks:          clocks{self: cfg.Member, samples: map[string]clockSample{}},
		builds:          newPeerBuilds(),
		http:            cfg.wrapClient(cfg.Network.Client()),
		unauthenticated: cfg.wrapClient(cfg.Network.UnauthenticatedClient())}
	announcer := &announcer{cfg: cfg, tasks: tasks, roster: roster, peers: peers, sending: map[string]*sync.Mutex{}}
	exchange := &exchange{cfg: cfg, tasks: tasks, roster: roster, peers: peers, boxes: map[string]*outbox{},
		lastSeen: map[string]time.Time{}}
	evidence := &evidence{cfg: cfg, store: store, loop: loop, tasks: tasks, roster: roster, peers: peers,
		accused: map[string]bool{}, completed: map[string]bool{}, warned: map[string]time.Time{}}
	ordering := &ordering{cfg: cfg, failure: failure, roster: roster, peers: peers, evidence: evidence,
		requests: order.NewRequests(cfg.Patience), logChanged: make(chan struct{}, 1)}
	guard := &guard{cfg: cfg, tasks: tasks, facts: facts, failure: failure, roster: roster, peers: peers,
		ordering: ordering, contractCode: &contracts.running}
	postQuantum := &postQuantum{cfg: cfg, store: store, roster: roster, peers: peers,
		signing: share.NewSlots(inboundPerPeer*2*ledger.MaxMembers, inboundPerPeer)}

	candidacy := &candidacy{cfg: cfg, store: store, failure: failure, roster: roster, keyring: keyring, peers: peers}

	driver := &driver{cfg: cfg, store: store, continued: continued, loop: loop, tips: tips, facts: facts,
		backlog: backlog, waiters: waiters, failure: failure, roster: roster, keyring: keyring,
		peers: peers, exchange: exchange, evidence: evidence, ordering: ordering, guard: guard, candidacy: candidacy,
		ticked: make(chan struct{}, 1), missing: make(chan commit.FetchBlock), upgrade: upgradeWatch{log: cfg.Log}}

	catchUp := &catchUp{cfg: cfg, loop: loop, tasks: tasks, failure: failure, roster: roster, peers: peers,
		exchange: exchange, driver: driver}
	intake := &intake{cfg: cfg, store: store, loop: loop, tips: tips, facts: facts, parsed: parsed, backlog: backlog,
		waiters: waiters, failure: failure, ordering: ordering, driver: driver, turns: newCheckTurns(),
		limiter:    newLimiter(),
		shortLived: newLimiter()}
	watchdog := &watchdog{cfg: cfg, tasks: tasks, backlog: backlog, roster: roster, keyring: keyring, peers: peers,
		ordering: ordering, intake: intake}
	app := app{cfg: cfg, loop: loop, facts: facts, parsed: parsed, waiters: waiters, roster: roster,
		peers: peers, keyring: keyring, evidence: evidence, ordering: ordering, driver: driver, catchUp: catchUp,
		warming: make(chan struct{}, runtime.GOMAXPROCS(0))}
	door := &doorkeeper{cfg: cfg, store: store, failure: failure, keyring: keyring, peers: peers, driver: driver,
		intake: intake, requests: share.NewSlots(requestsPerCandidate*maxCandidates, requestsPerCandidate)}
	peerAPI := &peerAPI{cfg: cfg, store: store, loop: loop, watchdog: watchdog, roster: roster, peers: peers,
		exchange: exchange, evidence: evidence, ordering: ordering, postQuantum: postQuantum, driver: driver,
		intake: intake, door: door, inbound: share.NewSlots(inboundPerPeer*2*ledger.MaxMembers, inboundPerPeer),
		announcing: share.NewSlots(ledger.MaxAnnouncements, 1)}
	return &Member{cfg: cfg, store: store, continued: continued, loop: loop, tasks: tasks, tips: tips,
		waiters: waiters, failure: failure, roster: roster, keyring: keyring,
		peers: peers, announcer: announcer, exchange: exchange, evidence: evidence, ordering: ordering, guard: guard,
		postQuantum: postQuantum, driver: driver, catchUp: catchUp, intake: intake, watchdog: watchdog,
		Reader: store.Reader, contracts: contracts, app: app, server: cfg.Network.ServeHTTP(peerAPI.handler()),
		door: door, candidacy: candidacy, following: newTasks()}
}

// load reads everything that restricts what the member may sign or serve, and then creates the commit machine. It
// returns the blocks that the open log starts with.
func (m *Member) load(ctx context.Context, st *state.State, f *layout.Final) (begun []*ledger.Block, err error) {
	if err := m.loadMembers(st); err != nil {
		return nil, err
	}
	if err := m.announcer.start(); err != nil {
		return nil, err
	}
	if m.driver.opened, begun, err = m.driver.readOpened(); err != nil {
		return nil, err
	}
	if err := m.driver.openSigner(st, f); err != nil {
		return nil, err
	}
	diverged, err := m.driver.divergence(st, f)
	if err != nil {
		return nil, err
	}
	if err := m.guard.openAttempts(); err != nil {
		return nil, err
	}
	if err := m.guard.loadStatements(); err != nil {
		return nil, err
	}
	if err := m.evidence.load(); err != nil {
		return nil, err
	}
	return begun, m.driver.openFirstMachine(ctx, st, f, diverged)
}

// loadMembers gives the stored member sets to the roster, the network and the exchange.
func (m *Member) loadMembers(st *state.State) error {
	current, err := membershipOf(st, st)
	if err != nil {
		return err
	}
	current.newest = current.set
	m.roster.sets.Store(current)
	if current.removed(m.cfg.Member) {
		return fmt.Errorf("%w by member set %d or before", ErrRemoved, current.set.Number)
	}
	if err := m.cfg.Network.Follow(current.set, current.before); err != nil {
		// A recovering member may have destroyed its keys for the first member set. It discovers its current set later.
		rejoins, statErr := durablefs.Exists(m.cfg.FS, path.Join(m.cfg.Dir, layout.Rejoin))
		if statErr != nil || !rejoins {
			return fmt.Errorf("%w: %w", ErrKeys, errors.Join(err, statErr))
		}
	}
	m.exchange.follow(current.set)
	return nil
}

// start starts the goroutines. The member signs only after a quorum has reported its last cosignature. If too few peers
// answer at once, start returns and the member keeps asking.
func (m *Member) start(ctx context.Context, begun []*ledger.Block) (err error) {
	// A recovering member has already asked, and a diverged one never signs.
	known := m.driver.newRecall()
	enough := m.driver.rejoins || m.driver.diverged.Load()
	// A member that starts a moment earlier calls this member's orderer before it runs. With the listener open, that
	// connection waits. A refusal would cost the caller its election, and both members would log a warning.
	log := m.driver.machine.Log()
	orderer := m.cfg.Network.Streams(peer.RaftOf(log))
	m.loop.start(m.cfg.Tick, loopHooks{tick: m.onTick, after: m.driver.updateTip})
	m.tasks.start(func() { m.driver.flushCheckpoints(m.tasks.ctx) })
	m.startPeers() // Members that start together must be able to answer each other.
	if !enough {
		if enough, err = known.ask(ctx); err != nil {
			return err
		}
	}
	if enough {
		if err := m.startSigning(ctx, begun); err != nil {
			return err
		}
	}
	if !m.ordering.runs(log) {
		_ = orderer.Close() // That orderer starts much later or never, so its callers must not wait.
	}
	following := m.following.ctx
	m.following.start(func() {
		if !enough { // the node answers readers while it waits
			err := m.startSigningAfter(following, known, begun)
			if err != nil && following.Err() == nil {
				m.cfg.Log.Error("the node has failed and is stopping", "err", m.failure.fail(err))
			}
		}
		m.followLog(following)
	})
	if len(m.cfg.MLDSAKeys) > 0 {
		m.following.start(func() { m.postQuantum.collect(following) })
		m.following.start(func() { m.postQuantum.collectHandovers(following) })
	}
	return nil
}

// startSigningAfter waits until enough peers have answered the recall, and then lets the member sign.
func (m *Member) startSigningAfter(ctx context.Context, known *recall, begun []*ledger.Block) error {
	if err := known.wait(ctx); err != nil {
		return err
	}
	return m.startSigning(ctx, begun)
}

// startPeers starts sending to the other members and serving them.
func (m *Member) startPeers() {
	m.exchange.start(m.driver.receive)
	m.tasks.start(func() { m.catchUp.fetchMissingBlocks(m.tasks.ctx) })
	m.tasks.start(func() { m.watchdog.followLeader(m.tasks.ctx) })
	m.tasks.start(func() { m.door.watch(m.tasks.ctx) })
	requests := m.cfg.Network.Streams(peer.Exchange)
	m.tasks.start(func() { _ = m.server.Serve(requests) })
	if m.cfg.Listen == nil {
		return
	}
	m.tasks.start(func() {
		if err := m.cfg.Network.Serve(m.cfg.Listen); err != nil {
			_ = m.failure.fail(fmt.Errorf("listening for peers: %w", err))
		}
	})
}

// startSigning lets the member sign, catches up and starts the orderer.
func (m *Member) startSigning(ctx context.Context, begun []*ledger.Block) error {
	if err := m.driver.startSigning(ctx, begun); err != nil {
		return err
	}
	m.catchUp.once(ctx)
	if err := m.failure.cause(); err != nil {
		return err
	}
	if m.continued.reset != nil {
		m.tasks.start(func() { m.completeReset(m.tasks.ctx) })
	}
	m.tasks.start(func() { m.catchUp.awaitAdmission(m.tasks.ctx) })
	if err := m.order(ctx); err != nil {
		return err
	}
	m.tasks.start(func() { m.candidacy.run(m.tasks.ctx) }) // A candidate that cannot order blocks must not join.
	return nil
}
