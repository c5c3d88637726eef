package order

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// RaftConfig configures the Raft engine.
type RaftConfig struct {
	Dir     string   // the engine's own directory
	Self    string   // this member's name
	Members []string // names of the initial members, in the same order at every member
	// Quorum is the number of cosignatures that make a block final. The number of tolerated faults depends on it. The
	// default is a majority.
	Quorum int

	// Now returns the current members and quorum, according to the final state. The Raft configuration follows it. The
	// default always returns Members and Quorum.
	Now func() (names []string, quorum int)
	// Known returns the members of every set that this node has executed, oldest first. A leader's configuration
	// changes are checked against them. The default returns only Members.
	Known func() [][]string

	// Listen accepts connections from members. Each connection must have a Peer method that returns the name of the
	// authenticated member. The engine trusts that name.
	Listen net.Listener
	// Dial returns an authenticated connection to a member.
	Dial func(ctx context.Context, member string) (net.Conn, error)
	// Forward passes a transaction to another member's Raft.Forwarded. Submit returns its errors.
	Forward func(ctx context.Context, member string, tx Item) error
	// Position calls another member's Raft.Position, and must authenticate that member. It is required if there are
	// several members, because a snapshot is installed only if enough of them confirm it.
	Position func(ctx context.Context, member string, index uint64) (Position, error)

	// Storage opens the engine's stores in Dir. The default needs a real disk, because its database uses mmap.
	Storage func(dir string) (Storage, error)

	Log    *slog.Logger
	Failed func(error) // called once if the engine stops because of an error; optional

	// Excluded, if set, reports whether to exclude a member whatever the rotation decides. That keeps a provably
	// dishonest member from leading. It is called for every message.
	Excluded func(member string) bool

	// Requested, if set, reports whether members keep asking for another leader. See [Requests.Continue].
	Requested func() bool
	// Sealed is the number of the channel's earlier logs. It selects the members that may not lead a new log at first.
	Sealed uint64

	// Rejoin is the path, relative to Dir, of a marker file that exists if this member has lost its Raft log. The
	// member then stays out of elections until it has caught up, and removes the file.
	Rejoin string

	Heartbeat time.Duration // a follower starts an election after this long without a heartbeat; default 1 s
	Stuck     time.Duration // a leader steps down if its block is not committed in this time; default 10 s
	// Snapshot is the number of entries after which the log is compacted. Twice as many are kept for lagging members.
	// The default is 512. Large entries cause a snapshot sooner; see snapshotBytes.
	Snapshot uint64

	commitTimeout time.Duration // the library's CommitTimeout, which tests raise; zero selects the default
}

// Raft is the ordering engine, based on hashicorp/raft. It tolerates crashes of fewer than half of
// the members. A dishonest leader can halt it but can do nothing worse, because cosignatures, not Raft, decide what is
// final. Raft is safe for concurrent use.
//
// Server ids and addresses are member names. RaftConfig.Dial resolves them.
type Raft struct {
	cfg      *RaftConfig
	life     *lifecycle
	fsm      *fsm
	queue    Queue    // the transactions that wait for this member's blocks
	rotation rotation // owned by runRotation

	// Start sets these. Other goroutines may use them once the lifecycle has the library's instance.
	storage   Storage
	transport *transport
	positions *positions
	members   *membership
	proposer  *proposer
}

const (
	entryVersion   = 1    // first byte of every Raft entry; the block follows
	maxEntries     = 8    // entries per message, each at most one block
	cachedLogs     = 32   // entries in the log cache
	minTail        = 4096 // lower bound on the number of uncommitted entries that a follower accepts
	electionFor    = 3    // heartbeats for which a silenced member stays out of elections
	transferWait   = 3e9  // timeout in nanoseconds for transferring leadership in Close
	messageTimeout = 10e9 // network timeout in nanoseconds for one message
)

// NewRaft returns a Raft engine. The caller must start it.
func NewRaft(cfg RaftConfig) *Raft {
	if cfg.Heartbeat == 0 {
		cfg.Heartbeat = time.Second
	}
	if cfg.Stuck == 0 {
		cfg.Stuck = 10 * time.Second
	}
	if cfg.Snapshot == 0 {
		cfg.Snapshot = 512
	}
	if cfg.Quorum == 0 {
		cfg.Quorum = len(cfg.Members)/2 + 1
	}
	if cfg.Now == nil {
		cfg.Now = func() ([]string, int) { return cfg.Members, cfg.Quorum }
	}
	if cfg.Known == nil {
		cfg.Known = func() [][]string { return [][]string{cfg.Members} }
	}
	life := newLifecycle(&cfg)
	return &Raft{cfg: &cfg, life: life, fsm: newFSM(&cfg, life), rotation: rotation{beat: cfg.Heartbeat}}
}

// Start resumes after app.Last(). It can be called only once. It returns as soon as the engine runs, without waiting
// for a leader. The only member of a channel needs nobody else, so its Start returns once it leads and has delivered
// its log.
func (r *Raft) Start(ctx context.Context, app App) error {
	if err := r.life.start(); err != nil {
		return err
	}
	r.fsm.resume(app)
	defer context.AfterFunc(ctx, r.life.cancelUnlessStarted)()
	if err := r.start(); err != nil {
		r.life.fail(err)
		return fmt.Errorf("starting raft: %w", err)
	}
	r.life.tasks.Go(r.proposer.watch)
	r.life.tasks.Go(r.proposer.monitorFitness)
	r.life.tasks.Go(r.members.followMembers)
	r.life.tasks.Go(func() { r.runRotation(r.life.ctx) })
	if names, _ := r.cfg.Now(); len(names) > 1 || !r.members.soleVoter() {
		return nil
	}
	select {
	case <-r.life.settled:
	case <-r.life.ctx.Done():
		return ErrStopped
	case <-ctx.Done():
		return ctx.Err()
	}
	return r.life.failure()
}

// libraryConfig returns the library's settings.
func (r *Raft) libraryConfig() *raft.Config {
	c := raft.DefaultConfig()
	c.LocalID = raft.ServerID(r.cfg.Self)
	c.HeartbeatTimeout = r.cfg.Heartbeat
	c.ElectionTimeout = r.cfg.Heartbeat
	c.LeaderLeaseTimeout = r.cfg.Heartbeat
	c.MaxAppendEntries = maxEntries
	c.SnapshotThreshold = r.cfg.Snapshot
	c.TrailingLogs = 2 * r.cfg.Snapshot // see limitTrailing
	c.SnapshotInterval = 5 * r.cfg.Heartbeat
	c.NoLegacyTelemetry = true
	c.ShutdownOnRemove = false // Only the first Shutdown waits for the library, and Close must be that one.
	// The library sends an empty message after this much silence, and a new block waits for its response. Followers
	// need it rarely, because announceCommit tells them of each block.
	c.CommitTimeout = cmp.Or(r.cfg.commitTimeout, min(r.cfg.Heartbeat/2, 250*time.Millisecond))
	c.Logger = newEngineLog(r.life.ctx, r.cfg.Log, time.Now)
	return c
}

// connect opens the stores, and creates the parts that need them. It returns the log store for the library. The
// argument initial is the configuration with which the log begins.
func (r *Raft) connect(initial raft.Configuration, log hclog.Logger) (raft.LogStore, error) {
	var err error
	if r.cfg.Storage != nil {
		r.storage, err = r.cfg.Storage(r.cfg.Dir)
	} else {
		r.storage, err = openStorage(r.cfg.Dir, log)
	}
	if err != nil {
		return nil, err
	}
	cache, err := raft.NewLogCache(cachedLogs, r.storage.Logs)
	if err != nil {
		return nil, err
	}
	logs := checkedLogs{LogStore: cache, log: r.cfg.Log, life: r.life, fsm: r.fsm}

	r.fsm.snapshots = r.storage.Snapshots
	r.positions = &positions{cfg: r.cfg, life: r.life, fsm: r.fsm, logs: logs}
	r.transport = newTransport(r.life.ctx, *r.cfg, hasEntry(logs, r.storage.Snapshots), vet{
		initial:        raft.EncodeConfiguration(initial),
		known:          r.cfg.Known,
		term:           r.life.term,
		leader:         r.life.leader,
		applied:        r.life.applied,
		tail:           max(8*r.cfg.Snapshot, minTail),
		checkFinalKept: r.positions.checkFinalKept,
		block:          r.fsm.validate,
	}, r.positions.vetSnapshot, log)
	r.members = &membership{cfg: r.cfg, life: r.life, transport: r.transport}
	r.proposer = &proposer{
		cfg:       r.cfg,
		life:      r.life,
		fsm:       r.fsm,
		members:   r.members,
		transport: r.transport,
		queue:     &r.queue,
		notify:    make(chan bool),
		queued:    make(chan struct{}, 1),
		excluded:  make(chan struct{}, 1),
	}
	return logs, nil
}

// start starts the library, and begins an election if this member need not wait for one.
func (r *Raft) start() error {
	var servers raft.Configuration
	for _, m := range r.cfg.Members {
		servers.Servers = append(servers.Servers, raft.Server{ID: raft.ServerID(m), Address: raft.ServerAddress(m)})
	}
	c := r.libraryConfig()
	logs, err := r.connect(servers, c.Logger)
	if err != nil {
		return err
	}
	c.NotifyCh = r.proposer.notify

	// The transport must know that this member has lost its log before the library can vote.
	if err := r.checkRejoin(); err != nil {
		return err
	}
	fresh, err := r.bootstrap(c, logs, servers)
	if err != nil {
		return fmt.Errorf("writing the initial configuration: %w", err)
	}
	if fresh && r.cfg.Sealed > 0 {
		r.rotation.open(time.Now(), r.observe(), r.cfg.Sealed)
		r.transport.exclude(r.rotation.out, r.rotation.from)
	}
	engine, err := raft.NewRaft(c, r.fsm, logs, checkedVotes{r.storage.Votes, &r.transport.rejoining},
		r.storage.Snapshots, r.transport)
	if err != nil {
		return err
	}
	r.life.attach(engine)
	if r.cfg.Listen != nil {
		go r.transport.accept(r.cfg.Listen) // Peers may be waiting, and checking their messages needs the engine.
	}

	if r.members.soleVoter() {
		r.life.tasks.Go(func() { r.proposer.campaign(r.life.ctx) })
	} else if fresh && r.cfg.Members[0] == r.cfg.Self && r.transport.mayLead(r.cfg.Self) {
		r.life.tasks.Go(r.proposer.startFirstElection)
	}
	return nil
}

// twoCannotElect explains why one of two members cannot recover its log from the other.
const twoCannotElect = "this member has lost its Raft log and may not vote, so two members cannot elect a leader; stop both nodes and run quorate node continue plan"

// checkRejoin keeps a member that lost its log out of elections. Its vote could elect a leader that lacks entries which
// this member had helped to commit. The marker file is removed only after those entries are back on disk.
func (r *Raft) checkRejoin() error {
	if r.cfg.Rejoin == "" {
		return nil
	}
	marker := filepath.Join(r.cfg.Dir, r.cfg.Rejoin)
	_, err := os.Stat(marker)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	r.transport.caughtUp = func() {
		if err := os.Remove(marker); err != nil {
			r.cfg.Log.Info("this member has recovered its log but cannot remove the recovery marker", "err", err)
		}
	}
	r.transport.rejoining.Store(true)
	return err
}

// Submit passes on a transaction that the caller has checked. The leader adds it to its queue, and a follower forwards
// it to the leader. A nil error does not mean that it is ordered, and a crash may lose it. Resubmit it until it appears
// in a block or expires. Execution removes duplicates.
func (r *Raft) Submit(ctx context.Context, tx Item) error {
	if leader := r.life.leader(); leader != "" && leader != r.cfg.Self {
		return r.cfg.Forward(ctx, leader, tx)
	}
	return r.Forwarded(tx)
}

// Urge passes a checked transaction to [Queue.Urge]. A follower records it too, because it may be the next leader.
func (r *Raft) Urge(member string, tx Item) { r.queue.Urge(member, tx) }

// Forwarded queues a transaction that the caller has checked. It returns ErrBusy if this member is not the leader, or
// if the queue is full and the transaction belongs to its largest sender.
func (r *Raft) Forwarded(tx Item) error {
	if _, err := r.life.running(); err != nil {
		return err
	}
	if r.life.leader() != r.cfg.Self {
		return fmt.Errorf("this member is not the leader: %w", ErrBusy)
	}
	dropped := r.queue.Add(tx)
	signal(r.proposer.queued)
	if slices.Contains(dropped, tx.ID) { // The members send other dropped transactions again.
		return ErrBusy
	}
	return nil
}

// Status describes the engine and its health.
func (r *Raft) Status() Status {
	names, quorum := r.cfg.Now()
	healthy, failure := r.life.health()
	s := Status{
		Engine:    "raft",
		Height:    r.fsm.delivered().Height,
		Healthy:   healthy,
		Tolerates: fmt.Sprintf("crash of %d of %d members", min((len(names)-1)/2, len(names)-quorum), len(names)),
	}
	if failure != nil {
		s.Error = failure.Error()
	}
	engine := r.life.library()
	if engine == nil {
		return s
	}
	_, leader := engine.LeaderWithID()
	s.Leader = string(leader)
	s.View = engine.CurrentTerm()
	switch {
	case !s.Healthy:
	case r.transport.rejoining.Load() && leader == "" && len(names) == 2:
		s.Healthy = false
		s.Error = twoCannotElect
	case r.transport.rejoining.Load():
		s.Healthy = false
		s.Error = "this member is recovering its Raft log and stays out of elections until it has caught up"
	case leader == "":
		s.Healthy = false
		s.Error = "no leader"
	}
	return s
}

// Close stops the engine and waits for all App calls to return. A leader first transfers its leadership, so that the
// others need not wait for a timeout.
func (r *Raft) Close() error { return r.end(true) }

// Retire is like Close but does not transfer leadership. Use it when the log is sealed.
func (r *Raft) Retire() error { return r.end(false) }

func (r *Raft) end(handOn bool) error {
	engine, first := r.life.stop()
	if !first {
		return nil
	}
	if handOn && engine != nil {
		handed := make(chan struct{})
		go func() {
			defer close(handed)
			r.members.handOver(engine)
		}()
		select {
		case <-handed:
		case <-time.After(transferWait):
		}
	}
	r.life.cancel()
	var errs []error
	if engine != nil {
		errs = append(errs, r.life.shutdown(engine).Error())
	}
	r.life.tasks.Wait()
	if r.transport != nil {
		errs = append(errs, r.transport.Close())
	}
	if r.storage.Close != nil {
		errs = append(errs, r.storage.Close())
	}
	return errors.Join(errs...)
}

// HandOver transfers leadership to another member, if this member leads and another is eligible.
func (r *Raft) HandOver() {
	if engine, err := r.life.running(); err == nil {
		r.members.handOver(engine)
	}
}

// Stranded reports whether this engine can never elect a leader again. That happens to the last member if the other one
// stops before the configuration has dropped it, because nobody can dial a removed member for its vote.
func (r *Raft) Stranded() bool {
	names, _ := r.cfg.Now()
	if _, err := r.life.running(); err != nil || !slices.Equal(names, []string{r.cfg.Self}) {
		return false
	}
	isOther := func(name string) bool { return name != r.cfg.Self }
	return r.life.leader() == "" && slices.ContainsFunc(r.members.voters(), isOther)
}

// Position returns this member's position at a log index, for a peer. Its errors are ErrNoPosition and ErrStopped.
func (r *Raft) Position(index uint64) (Position, error) {
	engine, err := r.life.running()
	if err != nil {
		return Position{}, err
	}
	if index > engine.AppliedIndex() {
		return Position{}, ErrNoPosition
	}
	return r.positions.at(index)
}
