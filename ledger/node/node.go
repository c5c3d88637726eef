// Package node runs one member's node for one channel. It accepts transactions, performs the disk and network
// operations that ledger/commit asks for, and answers readers. DESIGN.md describes the data flow and every crash point.
//
// A result that Submit returns is durable and stays provable. Readers see only final state. If the disk fails, the node
// stops instead of guessing. Decisions that belong to ledger/state or ledger/commit must never be made here.
//
// One goroutine, called "the loop" in this package, owns the commit machine and performs the writes.
package node

import (
	"cmp"
	"context"
	"crypto"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"runtime"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/commit"
	"github.com/quorate-pki/quorate/ledger/cosign"
	"github.com/quorate-pki/quorate/ledger/order"
	"github.com/quorate-pki/quorate/ledger/peer"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/tilestore"
	"github.com/quorate-pki/quorate/ledger/wire"
)

// Config configures a node.
type Config struct {
	FS      vfs.FS // file system for everything that the node writes
	Dir     string // the node's own directory
	Genesis []byte // the signed genesis block
	Member  string // this member's name

	// Engines run admission rules and contracts. Open and Rebuild require them; Init and Restore do not.
	Engines state.Engines

	// Replica is nil for a member. A replica needs no name, keys or network.
	Replica *ReplicaConfig

	// These three are Ed25519 keys. If one fails, the node waits for it, as it waits for a disk that hangs.
	LogKey       crypto.Signer // signs checkpoints under the origin's name
	CosigningKey crypto.Signer // cosigns checkpoints
	BlockKey     crypto.Signer // signs block headers

	// MLDSAKeys are this member's ML-DSA-44 keys, for any member sets. Nil items are ignored. A node with an empty list
	// takes no part in post-quantum checkpoints.
	MLDSAKeys []crypto.Signer

	// More holds this member's keys for future or previous member sets. The active member set determines which keys
	// sign.
	More []MemberKeys

	Now func() time.Time // the clock; required
	Log *slog.Logger     // required

	// Storage opens Raft's stores. It is required only if FS is not the real disk.
	Storage func(dir string) (order.Storage, error)

	Network *peer.Network // connections to the other members; the node serves and closes it
	Listen  net.Listener  // listener for peers; a sole member needs none
	// Heartbeat is how long a member waits without hearing from the leader before it starts an election. The default is
	// 1 s.
	Heartbeat time.Duration
	// Entries is the number of Raft entries after which the orderer compacts its log. A member that lags further
	// catches up from tiles. The default is 512.
	Entries uint64

	// Part is the number of log entries that the node applies at a time when it catches up or restores. Memory use
	// grows with it. The default is 32,768.
	Part int

	// Rejoin makes Init prepare the recovery of a member that has lost its directory but kept its keys. The node
	// neither signs nor votes until it has learned from enough peers what its keys signed, and has caught up.
	//
	// Recovery is unsafe if another copy of the member is still running. In that case, rotate the member's keys.
	Rejoin bool

	// Withheld is how long a revocation may be pending before this member stops following the leader. After six times
	// as long, the member also stops renewing its cosignature. The default is 10 s. The time after which a leader
	// that orders nothing at all is replaced is 1.6 times as long.
	Withheld time.Duration

	// ContestedAfter is how long a log may be stuck with two blocks at one height before this member asks to seal it
	// (default 10 s). StuckAfter is the same limit for any other cause (default 10 min). OpenAfter is how long the next
	// log may take to open (default 5 s), and doubles after each failed attempt. With less than a few seconds, members
	// mistake a slow network for a dishonest leader.
	ContestedAfter, StuckAfter, OpenAfter time.Duration

	Resign time.Duration // interval for renewing the last cosignature; default 30 s
	Tick   time.Duration // interval for periodic work; default 1 s

	// WrapExchange wraps the transport for requests to peers, so that tests can alter them.
	WrapExchange func(http.RoundTripper) http.RoundTripper

	dial   func(log uint64, dial dialFunc) dialFunc // lets tests alter the leader's Raft traffic
	orders func(order.App) order.App                // lets tests alter how the leader builds blocks
	facts  func(state.Facts) state.Facts            // lets tests watch or break the validation of transactions

	intBits int // lets tests pretend to be a 32-bit build
}

// dialFunc connects to a member's orderer.
type dialFunc = func(ctx context.Context, member string) (net.Conn, error)

// ErrNotInitialised means that the directory was never initialised or was wiped. A wiped member must recover with
// Config.Rejoin, and must not start from scratch with the same keys.
var ErrNotInitialised = errors.New("the node's directory is not initialised")

// ErrPlatform means that this build cannot run a node.
var ErrPlatform = errors.New("a node needs a 64-bit system")

// checkPlatform refuses a build whose int has fewer than 64 bits. Sizes overflow at different values there, so the
// member could reach other results than its peers and cosign them.
func checkPlatform(intBits int) error {
	if intBits < 64 {
		return fmt.Errorf("%w, but this is a %d-bit build; install the build for amd64 or arm64", ErrPlatform, intBits)
	}
	return nil
}

// Node is a running node. It implements record.Reader and ledger.Submitter, and is safe for concurrent use.
type Node struct {
	cfg          Config
	membership   atomic.Pointer[membership]
	lock         io.Closer
	store        *store
	tiles        *tilestore.Store
	signer       *cosign.Signer
	facts        *factCache
	parsed       parseCache
	compressed   compressedChunks
	revocations  pendingRevocations
	rechecking   sync.Mutex                 // held while recheckRevocations runs
	led          atomic.Pointer[leaderTime] // copy of leaderTime as of the last tick
	deposals     atomic.Int64               // how often this member has stopped following a leader
	idle         idleWatch
	keys         *limiter
	pause        callPause
	turns        turns
	rotations    atomic.Uint64        // calls of rotatedPeers
	catchingUp   atomic.Bool          // catchUpIfStalled has a goroutine running
	tooOld       atomic.Bool          // catching up reached an unsupported protocol version
	diverged     atomic.Bool          // this member no longer signs, orders or catches up
	completed    map[string]bool      // evidence files that completeAll has finished
	warning      atomic.Bool          // processEvidence is running, and owns completed and warned
	warned       map[string]time.Time // when each proof was last sent, by file and member
	resubmitting atomic.Bool          // pending revocations are being resubmitted to the orderer
	resending    atomic.Bool          // pending revocations are being resent to the peers
	orders       atomic.Pointer[ordering]
	logChanged   chan struct{}                        // signals that the open log may have changed
	banned       atomic.Pointer[map[ledger.Hash]bool] // block keys that provably equivocated
	started      time.Time
	// cosignTimes holds each member's last cosignature time. It is a copy, so that Health can read it while a hung disk
	// blocks the loop.
	cosignTimes atomic.Pointer[map[string]uint64]

	// lastAttempt is locked during the last attempt at a block, and read-locked by dry runs and queries. A crash that
	// one of those causes is then never blamed on a transaction.
	lastAttempt sync.RWMutex

	exchange *exchange
	serving  *http.Server
	running  context.Context // ends when the node closes
	stop     context.CancelFunc
	// following ends when the node must stop starting orderers for new logs.
	following context.Context
	unfollow  context.CancelFunc
	follows   sync.WaitGroup
	// keyWait ends when the loop must stop waiting for a key.
	keyWait  context.Context
	giveUp   context.CancelFunc
	outgoing []string      // leaders of sealed logs; owned by the goroutine that starts orderers
	warming  chan struct{} // concurrency slots for warmAhead

	healthy   atomic.Pointer[wire.Health] // last result of loopHealth
	continued continued                   // does not change after Open
	heads     peerHeads
	pq        postQuantum

	work chan func() // functions to run on the loop, which owns the fields below
	quit chan struct{}
	done chan struct{}

	looping bool          // the loop was started
	ticked  chan struct{} // wakes a waiting Assemble

	machine        *commit.Machine
	attempts       attempts
	statements     map[ledger.Hash]*statement // crash statements that the final log lacks, by block
	opened         *ledger.OpeningMessage     // opening of the newest log; nil in log 0
	fetchingBlock  bool                       // a block that a quorum voted for is being fetched
	lastNote       []byte
	lastOrigin     string            // origin of lastNote
	unwritten      []byte            // the newest checkpoint, if its file is not yet written
	maySign        bool              // enough peers confirmed that the directory was not rolled back
	rejoins        bool              // the directory was wiped, or had never signed, at the start
	unsigned       bool              // the directory records that this member has never signed
	minSignSize    uint64            // smallest tree size to sign; set before maySign
	votedTo        uint64            // a recovering member does not vote up to this height
	accused        map[string]bool   // members, by name or number, against which evidence was logged
	noEffect       ledger.Hash       // header hash of the last block that had no effect
	standstill     standstill        // since when nothing has become final
	stuckAt        uint64            // oldest non-final height at the last tick
	stuck          time.Time         // when stuckAt last changed
	leaderTime     leaderTime        // how long each leader has led
	stalled        stalled           // the last log that this member wanted sealed, unless it resumed
	finalIndex     uint64            // orderer's index of the final block
	membershipFrom *state.State      // the final state that membership was read from
	pendingSet     *ledger.MemberSet // member set of a non-final block that the node also connects to, or nil
	removedAt      time.Time         // when the node learned that this member was removed
	upgrade        state.Upgrade     // the newest protocol version mentioned in the log

	mu      sync.Mutex // guards the fields below
	view    *view
	tip     *tip
	final   order.Ordered // the last durable block
	ready   chan struct{} // closed when the first view is published
	changed chan struct{} // closed on the next view or on Close; nil if there are no waiters
	broken  chan struct{} // closed on the first failure
	waiters map[ledger.Hash]waiting
	failure error
	closing bool

	views sync.WaitGroup // open views and background goroutines that Close waits for
}

// waiting holds the clients that wait for one transaction.
type waiting struct {
	since time.Time // when this node found the transaction valid; zero before that
	to    []chan answer
}

type answer struct {
	result ledger.Result
	err    error
}

// Open starts a node on an initialised directory (step 11 of the commit path).
func Open(ctx context.Context, cfg Config) (*Node, error) {
	if err := checkPlatform(cmp.Or(cfg.intBits, strconv.IntSize)); err != nil {
		return nil, err
	}
	if err := cfg.Engines.Check(); err != nil {
		return nil, fmt.Errorf("opening %s: %w", cfg.Dir, err)
	}
	if cfg.Resign == 0 {
		cfg.Resign = 30 * time.Second
	}
	if cfg.Tick == 0 {
		cfg.Tick = time.Second
	}
	if cfg.Withheld == 0 {
		cfg.Withheld = 10 * time.Second
	}
	n := &Node{cfg: applyBuildTags(cfg), started: cfg.Now(), facts: newFactCache(cfg.Engines), completed: map[string]bool{}, warned: map[string]time.Time{}, accused: map[string]bool{}, keys: newLimiter(), work: make(chan func()), quit: make(chan struct{}), done: make(chan struct{}), ticked: make(chan struct{}, 1), logChanged: make(chan struct{}, 1),
		waiters: map[ledger.Hash]waiting{}, ready: make(chan struct{}),
		pq: newPostQuantum(), broken: make(chan struct{}), warming: make(chan struct{}, runtime.GOMAXPROCS(0))}
	n.turns, n.idle.self, n.idle.round = newTurns(), cfg.Member, cfg.Withheld/roundsPerWithheld
	n.led.Store(new(leaderTime))
	n.running, n.stop = context.WithCancel(context.Background())
	n.following, n.unfollow = context.WithCancel(n.running)
	n.keyWait, n.giveUp = context.WithCancel(n.following)
	defer context.AfterFunc(ctx, n.giveUp)()
	if err := n.open(ctx); err != nil {
		n.stop()
		n.stopPeers()
		n.stopLoop()
		return nil, errors.Join(fmt.Errorf("opening the node in %s: %w", cfg.Dir, err), n.release())
	}
	return n, nil
}

// stopPeers stops the peer server and waits for the goroutines that send to peers.
func (n *Node) stopPeers() {
	if n.serving == nil {
		return
	}
	// These errors only concern closed connections, and peers retry.
	_ = n.serving.Close()
	_ = n.cfg.Network.Close()
	n.exchange.wg.Wait()
}

// release closes everything that open opened, in reverse order. It first waits for readers to release their views.
func (n *Node) release() error {
	var errs []error
	n.mu.Lock()
	last, lastTip := n.view, n.tip
	n.view, n.tip, n.closing = nil, nil, true
	n.notifyChanged()
	n.mu.Unlock()
	if last != nil {
		last.release()
	}
	if lastTip != nil {
		lastTip.release()
	}
	n.views.Wait()
	if n.tiles != nil {
		errs = append(errs, n.tiles.Close())
	}
	if n.attempts.file != nil {
		errs = append(errs, n.attempts.file.Close())
	}
	if n.signer != nil {
		errs = append(errs, n.signer.Close())
	}
	if n.store != nil {
		errs = append(errs, n.store.db.Close())
	}
	if n.lock != nil {
		errs = append(errs, n.lock.Close())
	}
	return errors.Join(errs...)
}

// Close stops accepting transactions, finishes the current block and closes the node's files. Waiting clients get
// ledger.ErrStopping, although their transactions may still be committed.
func (n *Node) Close() error {
	n.mu.Lock()
	again := n.closing
	n.closing = true
	n.mu.Unlock()
	if again {
		return nil
	}
	n.unfollow()
	n.follows.Wait()
	var err error
	if o := n.orders.Load(); o != nil {
		err = o.engine.Close()
	}
	n.stop()
	n.stopPeers()
	n.stopLoop()
	n.answerAll(ledger.ErrStopping)
	return errors.Join(err, n.release())
}

// stopLoop stops the loop and waits for it to exit.
func (n *Node) stopLoop() {
	close(n.quit)
	if n.looping {
		<-n.done
	}
}

// loop owns the commit machine and performs the node's writes. It picks among the ready channels at random, so heavy
// load can starve neither shutdown nor the ticks that detect a stuck log.
func (n *Node) loop() {
	defer close(n.done)
	tick := time.NewTicker(n.cfg.Tick)
	defer tick.Stop()
	for {
		f := n.onTick
		select {
		case f = <-n.work:
		case <-tick.C:
		case <-n.quit:
			n.flushCheckpoint()
			return
		default:
			n.flushCheckpoint()
			select {
			case f = <-n.work:
			case <-tick.C:
			case <-n.quit:
				return
			}
		}
		f()
		n.updateTip()
	}
}

// onTick performs the node's periodic work.
func (n *Node) onTick() {
	if n.failed() == nil {
		if err := errors.Join(n.noticeRetry(), n.forwardStatements()); err != nil {
			n.cfg.Log.Error("the node has failed and is stopping", "err", n.fail(err))
		}
	}
	if !n.maySign {
		n.retryPendingRevocations() // revocations are resent and expire even before the node may sign
		return
	}
	before := n.failed()
	if err := n.step(n.tick()); err != nil && before == nil { // log the failure only once
		n.cfg.Log.Error("the node has failed and is stopping", "err", err)
	}
	n.pollIfStuck()
	n.retryPendingRevocations()
	n.watchLeader()
	n.catchUpIfStalled()
	n.processEvidence()
	n.stopIfRemoved()
	n.wakeProposer()
	n.flushCheckpoint() // under load the loop is never idle
}

// wakeProposer makes a waiting Assemble try again.
func (n *Node) wakeProposer() {
	select {
	case n.ticked <- struct{}{}:
	default:
	}
}

// pollIfStuck asks the peers for their cosignatures when a block is still not final one tick later.
func (n *Node) pollIfStuck() {
	waiting := uint64(0)
	if n.machine.Pending() > 0 {
		waiting = n.machine.Final().Channel().Height + 1
	}
	if waiting != 0 && waiting == n.stuckAt || len(n.lastNote) == 0 {
		n.exchange.poll()
	}
	if waiting != n.stuckAt {
		n.stuckAt, n.stuck = waiting, n.cfg.Now()
	}
}

// Ready waits until the node can answer readers, which requires a checkpoint that a quorum has cosigned.
func (n *Node) Ready(ctx context.Context) error {
	select {
	case <-n.ready:
		return nil
	case <-n.broken:
		return n.failed()
	case <-n.done:
		return ledger.ErrStopping
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Changed returns a channel that is closed when the head changes or the node closes. To miss no change, call Changed
// before reading the head.
func (n *Node) Changed() <-chan struct{} {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.changed == nil {
		n.changed = make(chan struct{})
	}
	return n.changed
}

// notifyChanged closes the channel that Changed returned. The caller must hold n.mu.
func (n *Node) notifyChanged() {
	if n.changed != nil {
		close(n.changed)
		n.changed = nil
	}
}

// Failure waits until the node has failed and returns the cause, or returns nil if ctx ends first. A failed node serves
// final state but accepts no transactions. The caller should close and reopen it.
func (n *Node) Failure(ctx context.Context) error {
	select {
	case <-n.broken:
		return n.failed()
	case <-ctx.Done():
		return nil
	}
}

// onLoop runs f on the loop and returns its result. It returns early if ctx ends, because a hung disk can block the
// loop. Once f has started, it runs to completion even then.
func onLoop[T any](ctx context.Context, n *Node, f func() (T, error)) (T, error) {
	type answer struct {
		value T
		err   error
	}
	answered := make(chan answer, 1)
	var none T
	select {
	case n.work <- func() {
		v, err := f()
		answered <- answer{v, err}
	}:
	case <-n.done:
		return none, ledger.ErrStopping
	case <-ctx.Done():
		return none, ctx.Err()
	}
	select {
	case a := <-answered:
		return a.value, a.err
	case <-ctx.Done():
		return none, ctx.Err()
	}
}

// run runs f on the loop. Unlike onLoop, it always waits for f once f has started.
func (n *Node) run(ctx context.Context, f func() error) error {
	done := make(chan error, 1)
	select {
	case n.work <- func() { done <- f() }:
		return <-done
	case <-n.done:
		return ledger.ErrStopping
	case <-ctx.Done():
		return ctx.Err()
	}
}
