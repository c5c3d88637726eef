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
	"sync"
	"time"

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

	// Banned, if set, reports whether to reject all messages from a member, to keep a provably dishonest member from
	// leading. It is called for every message.
	Banned func(member string) bool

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
// final.
//
// Server ids and addresses are member names. RaftConfig.Dial resolves them.
type Raft struct {
	cfg       RaftConfig
	app       App
	storage   Storage
	logs      raft.LogStore
	history   logHistory
	transport *transport
	raft      *raft.Raft
	rotation  rotation // owned by runRotation
	notify    chan bool
	queued    chan struct{}   // signals that the queue may have a transaction
	excluded  chan struct{}   // signals that the excluded members have changed
	ordered   chan struct{}   // signals that a block is committed and about to be delivered
	settled   chan struct{}   // closed once this member has led and delivered its whole log, or has failed
	settle    func()          // closes settled
	ctx       context.Context // ends with Close
	cancel    context.CancelFunc
	leading   sync.WaitGroup
	fetching  chan struct{} // allows one Fetch at a time
	changing  sync.Mutex    // allows one configuration change at a time
	replayed  int           // bytes applied since countReplay last asked for a snapshot; only it uses this
	marks     [3]uint64     // the indexes at which it did so last, oldest first; only the state machine uses this

	queue Queue // the transactions that wait for this member's blocks

	mu      sync.Mutex
	head    Ref // newest delivered block
	err     error
	later   bool        // the app received a block that only a newer build can execute
	ended   raft.Future // result of the library's first Shutdown call, or nil
	started bool
	stopped bool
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
	r := &Raft{
		cfg:      cfg,
		rotation: rotation{beat: cfg.Heartbeat},
		queued:   make(chan struct{}, 1),
		excluded: make(chan struct{}, 1),
		notify:   make(chan bool),
		ordered:  make(chan struct{}, 1),
		fetching: make(chan struct{}, 1),
	}
	r.settled = make(chan struct{})
	r.settle = sync.OnceFunc(func() { close(r.settled) })
	r.ctx, r.cancel = context.WithCancel(context.Background())
	return r
}

var _ Orderer = (*Raft)(nil)

// Start implements Orderer. It can be called only once. It returns as soon as the engine runs, without waiting for a
// leader. The only member of a channel needs nobody else, so its Start returns once it leads and has delivered its log.
func (r *Raft) Start(ctx context.Context, app App) error {
	r.mu.Lock()
	if r.started || r.stopped {
		r.mu.Unlock()
		return ErrStopped
	}
	r.started = true
	r.app = app
	r.head = app.Last().Ref
	r.mu.Unlock()
	defer context.AfterFunc(ctx, r.cancelUnlessStarted)()
	if err := r.start(); err != nil {
		r.fail(err)
		return fmt.Errorf("starting raft: %w", err)
	}
	r.leading.Go(r.watch)
	r.leading.Go(r.monitorFitness)
	r.leading.Go(r.followMembers)
	r.leading.Go(func() { r.runRotation(r.ctx) })
	if names, _ := r.now(); len(names) > 1 || !r.soleVoter() {
		return nil
	}
	select {
	case <-r.settled:
	case <-r.ctx.Done():
		return ErrStopped
	case <-ctx.Done():
		return ctx.Err()
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.err
}

// cancelUnlessStarted interrupts a Start that is still waiting for peers.
func (r *Raft) cancelUnlessStarted() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.raft == nil {
		r.cancel()
	}
}

func (r *Raft) start() error {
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
	c.NotifyCh = r.notify
	// The library sends an empty message after this much silence, and a new block waits for its response. Followers
	// need it rarely, because announceCommit tells them of each block.
	c.CommitTimeout = cmp.Or(r.cfg.commitTimeout, min(r.cfg.Heartbeat/2, 250*time.Millisecond))
	c.Logger = newEngineLog(r.ctx, r.cfg.Log, time.Now)
	var err error
	if r.cfg.Storage != nil {
		r.storage, err = r.cfg.Storage(r.cfg.Dir)
	} else {
		r.storage, err = openStorage(r.cfg.Dir, c.Logger)
	}
	if err != nil {
		return err
	}
	cache, err := raft.NewLogCache(cachedLogs, r.storage.Logs)
	if err != nil {
		return err
	}
	logs := checkedLogs{cache, r}
	r.logs = logs
	var servers raft.Configuration
	for _, m := range r.cfg.Members {
		servers.Servers = append(servers.Servers, raft.Server{ID: raft.ServerID(m), Address: raft.ServerAddress(m)})
	}
	r.transport = newTransport(r.ctx, r.cfg, hasEntry(logs, r.storage.Snapshots), vet{
		initial:        raft.EncodeConfiguration(servers),
		known:          r.known,
		term:           r.term,
		leader:         r.leader,
		applied:        r.applied,
		tail:           max(8*r.cfg.Snapshot, minTail),
		checkFinalKept: r.checkFinalKept,
		block:          r.validate,
	}, r.vetSnapshot, c.Logger)
	// A member that has lost its log must be muted before the library can vote.
	if err := r.mute(); err != nil {
		return err
	}
	fresh, err := r.bootstrap(c, servers)
	if err != nil {
		return fmt.Errorf("writing the initial configuration: %w", err)
	}
	if fresh && r.cfg.Sealed > 0 {
		r.rotation.open(time.Now(), r.observe(), r.cfg.Sealed)
		r.transport.exclude(r.rotation.out, r.rotation.from)
	}
	engine, err := raft.NewRaft(c, fsm{r}, logs, checkedVotes{r.storage.Votes, &r.transport.mute},
		r.storage.Snapshots, r.transport)
	if err != nil {
		return err
	}
	r.mu.Lock()
	r.raft = engine
	r.mu.Unlock()
	if r.soleVoter() {
		r.leading.Go(func() { r.campaign(r.ctx) })
	} else if fresh && r.cfg.Members[0] == r.cfg.Self && r.transport.mayLead(r.cfg.Self) {
		r.leading.Go(r.startFirstElection)
	}
	return nil
}

// twoCannotElect explains why one of two members cannot recover its log from the other.
const twoCannotElect = "this member has lost its Raft log and may not vote, so two members cannot elect a leader; stop both nodes and run quorate node continue plan"

// mute keeps a member that lost its log out of elections. Its vote could elect a leader that lacks entries which this
// member had helped to commit. The marker file is removed only after those entries are back on disk.
func (r *Raft) mute() error {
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
	r.transport.mute.Store(true)
	return err
}

// Submit implements Orderer. The leader adds the transaction to its queue, and a follower forwards it to the leader.
func (r *Raft) Submit(ctx context.Context, tx Item) error {
	if leader := r.leader(); leader != "" && leader != r.cfg.Self {
		return r.cfg.Forward(ctx, leader, tx)
	}
	return r.Forwarded(tx)
}

// Urge passes a checked transaction to [Queue.Urge]. A follower records it too, because it may be the next leader.
func (r *Raft) Urge(member string, tx Item) { r.queue.Urge(member, tx) }

// Forwarded queues a transaction that the caller has checked. It returns ErrBusy if this member is not the leader, or
// if the queue is full and the transaction belongs to its largest sender.
func (r *Raft) Forwarded(tx Item) error {
	if _, err := r.running(); err != nil {
		return err
	}
	if r.leader() != r.cfg.Self {
		return fmt.Errorf("this member is not the leader: %w", ErrBusy)
	}
	dropped := r.queue.Add(tx)
	signal(r.queued)
	if slices.Contains(dropped, tx.ID) { // The members send other dropped transactions again.
		return ErrBusy
	}
	return nil
}

func (r *Raft) running() (*raft.Raft, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.raft == nil || r.stopped || r.err != nil {
		return nil, ErrStopped
	}
	return r.raft, nil
}

// Status implements Orderer.
func (r *Raft) Status() Status {
	names, quorum := r.now()
	r.mu.Lock()
	engine := r.raft
	s := Status{Engine: "raft", Height: r.head.Height,
		Healthy:   r.err == nil && !r.stopped,
		Tolerates: fmt.Sprintf("crash of %d of %d members", min((len(names)-1)/2, len(names)-quorum), len(names))}
	if r.err != nil {
		s.Error = r.err.Error()
	}
	r.mu.Unlock()
	if engine == nil {
		return s
	}
	_, leader := engine.LeaderWithID()
	s.Leader = string(leader)
	s.View = engine.CurrentTerm()
	switch {
	case !s.Healthy:
	case r.transport.mute.Load() && leader == "" && len(names) == 2:
		s.Healthy = false
		s.Error = twoCannotElect
	case r.transport.mute.Load():
		s.Healthy = false
		s.Error = "this member is recovering its Raft log and stays out of elections until it has caught up"
	case leader == "":
		s.Healthy = false
		s.Error = "no leader"
	}
	return s
}

func (r *Raft) fail(err error) {
	r.mu.Lock()
	first := r.err == nil && r.ctx.Err() == nil
	if first {
		r.err = err
	}
	engine := r.raft
	r.mu.Unlock()
	if !first {
		return
	}
	r.cfg.Log.Error("the orderer has failed and is stopping", "err", err)
	if engine != nil {
		r.shutdown(engine) // do not wait, because this may run on one of the library's goroutines
	}
	if r.cfg.Failed != nil {
		r.cfg.Failed(err)
	}
	r.settle()
}

// Close implements Orderer. A leader first transfers its leadership, so that the others need not wait for a timeout.
func (r *Raft) Close() error { return r.end(true) }

// Retire is like Close but does not transfer leadership. Use it when the log is sealed.
func (r *Raft) Retire() error { return r.end(false) }

func (r *Raft) end(handOn bool) error {
	r.mu.Lock()
	again := r.stopped
	engine := r.raft
	r.stopped = true
	r.mu.Unlock()
	if again {
		return nil
	}
	if handOn && engine != nil {
		handed := make(chan struct{})
		go func() {
			defer close(handed)
			r.handOver(engine)
		}()
		select {
		case <-handed:
		case <-time.After(transferWait):
		}
	}
	r.cancel()
	var errs []error
	if engine != nil {
		errs = append(errs, r.shutdown(engine).Error())
	}
	r.leading.Wait()
	if r.transport != nil {
		errs = append(errs, r.transport.Close())
	}
	if r.storage.Close != nil {
		errs = append(errs, r.storage.Close())
	}
	return errors.Join(errs...)
}

// shutdown shuts the library down and returns the future of the first such call. Only that future waits for the
// library's goroutines, which use the store.
func (r *Raft) shutdown(engine *raft.Raft) raft.Future {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.ended == nil {
		r.ended = engine.Shutdown()
	}
	return r.ended
}

// HandOver transfers leadership to another member, if this member leads and another is eligible.
func (r *Raft) HandOver() {
	if engine, err := r.running(); err == nil {
		r.handOver(engine)
	}
}

// handOver transfers leadership to the most up-to-date voter that may lead. The library's own choice might be an
// ignored member, which would lose the election and then reject entries because of its higher term.
func (r *Raft) handOver(engine *raft.Raft) {
	f := engine.GetConfiguration()
	if engine.State() != raft.Leader || f.Error() != nil {
		return
	}
	var to raft.Server
	for _, s := range f.Configuration().Servers {
		if s.Suffrage == raft.Voter && string(s.ID) != r.cfg.Self && r.transport.mayLead(string(s.ID)) &&
			(to.ID == "" || r.transport.progress.get(string(s.ID)) > r.transport.progress.get(string(to.ID))) {
			to = s
		}
	}
	if to.ID != "" {
		_ = engine.LeadershipTransferToServer(to.ID, to.Address).Error() // if this fails, the members hold an election
	}
}

// term returns the current Raft term, or 0 before the engine has started.
func (r *Raft) term() uint64 {
	r.mu.Lock()
	engine := r.raft
	r.mu.Unlock()
	if engine == nil {
		return 0
	}
	return engine.CurrentTerm()
}

// applied returns the index of the last applied entry, or 0 if the engine is not running.
func (r *Raft) applied() uint64 {
	engine, err := r.running()
	if err != nil {
		return 0
	}
	return engine.AppliedIndex()
}

// leader returns the current leader as this member knows it, or "" if there is none.
func (r *Raft) leader() string {
	engine, err := r.running()
	if err != nil {
		return ""
	}
	_, leader := engine.LeaderWithID()
	return string(leader)
}
