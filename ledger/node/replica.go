package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"sync/atomic"
	"time"

	"github.com/quorate-pki/quorate/internal/durable/durablefs"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/commit"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/node/final"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/ledger/wire"
)

// A Replica is a node without keys, peers, commit machine or loop. It stores and serves the log as a member does that
// is catching up, and its caller supplies the entries. It is safe for concurrent use.
type Replica struct {
	*final.Reader
	*contracts
	store   *final.Store
	failure *failure
	tasks   *tasks
	stored  *atomic.Pointer[storedState]
	closed  atomic.Bool
}

// storedState is what a Copy tells its replica about the stored state.
type storedState struct {
	members *ledger.MemberSet
	log     uint64 // the number of its newest log
	health  wire.Health
}

// ReplicaConfig says where a replica gets its log.
type ReplicaConfig struct {
	// Trust must accept the stored checkpoint before the node serves it. The directory may come from a backup that
	// former members have forged.
	Trust tlog.NoteVerifier
	// Follow appends the log to the copy until ctx ends. The node calls it once, in a goroutine that Close waits for.
	Follow func(ctx context.Context, to *Copy)
}

// ErrMemberData means that a replica was given the data directory of a member.
var ErrMemberData = errors.New("the directory belongs to a member, and a replica must not use it")

// maxReplicaLag is the age of the newest checkpoint from which a replica is unhealthy. Members cosign every 30 seconds.
const maxReplicaLag = 2 * time.Minute

// OpenReplica starts a replica on an initialised directory. It returns ErrMemberData for the directory of a member.
func OpenReplica(cfg Config, source ReplicaConfig) (_ *Replica, err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("opening the node in %s: %w", cfg.Dir, err)
		}
	}()
	if err := cfg.check(); err != nil {
		return nil, err
	}
	for _, name := range []string{layout.Signer, layout.Orderer} {
		found, err := durablefs.Exists(cfg.FS, path.Join(cfg.Dir, name))
		if err != nil {
			return nil, err
		}
		if found {
			return nil, ErrMemberData
		}
	}
	store, st, f, err := openDirectory(&cfg)
	if err != nil {
		return nil, err
	}
	r := &Replica{Reader: store.Reader, contracts: newContracts(&cfg, store, newFactCache(cfg.Engines), maxReplicaLag),
		store: store, failure: newFailure(nil), tasks: newTasks(), stored: new(atomic.Pointer[storedState])}
	c := &Copy{part: cfg.Part, to: store, failure: r.failure, tasks: r.tasks, stored: r.stored,
		upgrade: upgradeWatch{log: cfg.Log}, size: st.Size()}
	if err := c.setState(st); err != nil {
		return nil, errors.Join(err, r.Close())
	}
	if v, err := source.Trust.Verify(f.Checkpoint); err == nil && v.Size == f.Size && v.Root == f.Root {
		if err := store.Publish(f.Checkpoint, st); err != nil {
			return nil, errors.Join(err, r.Close())
		}
	}
	r.tasks.start(func() { source.Follow(r.tasks.ctx, c) })
	return r, nil
}

// Close stops following the log, and closes the files. Later calls do nothing.
func (r *Replica) Close() error {
	if r.closed.Swap(true) {
		return nil
	}
	r.tasks.stop()
	return r.store.Close()
}

// Ready waits until the replica has a checkpoint to serve.
func (r *Replica) Ready(ctx context.Context) error {
	return awaitSignal(ctx, r.store.Ready(), r.failure, r.tasks)
}

// Failure waits until a write has failed and returns its error, or returns nil if ctx ends first.
func (r *Replica) Failure(ctx context.Context) error { return r.failure.wait(ctx) }

// DryRun is like [Member.DryRun], on the final state.
func (r *Replica) DryRun(ctx context.Context, submission []byte) ([]ledger.Verdict, error) {
	return r.dryRun(ctx, submission, func(try func(*state.State) error) error {
		return r.onFinal(ctx, func(v *final.View) error { return try(v.State.On(v.Scanner(ctx))) })
	})
}

// A Copy is the writing end of a replica. It is not safe for concurrent use.
type Copy struct {
	part    int // see Config.Part
	to      *final.Store
	failure *failure
	tasks   *tasks
	stored  *atomic.Pointer[storedState]

	// While the copy catches up, another goroutine writes each part, so that the caller can download the next. That
	// goroutine owns upgrade and state until it has sent its result.
	writing chan error // nil if there is no such goroutine
	upgrade upgradeWatch
	state   *state.State // the stored state

	// The copy stores entries when they reach a checkpoint or fill a part, so that it seldom stops between checkpoints.
	entries [][]byte
	bytes   int
	size    uint64 // of the tree that ends with them
	// goal is the first checkpoint that the copy has seen and not reached. On a busy log, the newest one is always
	// ahead.
	goal     tlog.Checkpoint
	goalNote []byte
}

// Position discards the entries that are not stored yet, and returns the tree of those that are.
func (c *Copy) Position() tlog.Checkpoint {
	_ = c.wait() // After a failure, the caller appends that part again.
	c.entries = nil
	c.bytes = 0
	c.size = c.state.Size()
	c.goalNote = nil
	return tlog.Checkpoint{Origin: c.stored.Load().members.Origin(c.log()), Size: c.state.Size(), Root: c.state.Root()}
}

// log returns the number of the newest log that the copy has reached.
func (c *Copy) log() uint64 {
	return max(c.stored.Load().log, tlog.Checkpoint{Origin: c.to.Origin()}.Log())
}

// Append adds whole blocks, which may be none. The caller must have verified the checkpoint in note, and that its tree
// continues the copy and the entries. Readers see the entries once the copy reaches a checkpoint. An error may concern
// the entries of an earlier call, so the caller must then continue from [Copy.Position].
func (c *Copy) Append(entries [][]byte, note []byte) error {
	cp, _, err := tlog.ParseNote(note)
	if err != nil {
		return fmt.Errorf("parsing the checkpoint: %w", err)
	}
	if cp.Log() < c.log() {
		if len(entries) == 0 {
			return nil // The node has not seen the later log yet.
		}
		return fmt.Errorf("the node offers entries of log %d, which the members abandoned for log %d",
			cp.Log(), c.log())
	}
	for _, e := range entries {
		c.entries = append(c.entries, e)
		c.bytes += len(e)
	}
	c.size += uint64(len(entries))
	switch {
	case c.size == cp.Size:
		c.goalNote = nil
		return c.store(cp, note)
	case c.goalNote == nil || c.goal.Origin != cp.Origin:
		c.goal = cp
		c.goalNote = note
	case c.size >= c.goal.Size:
		goal := c.goal
		goalNote := c.goalNote
		c.goal = cp
		c.goalNote = note
		return c.store(goal, goalNote)
	}
	if len(c.entries) >= cmp.Or(c.part, defaultPart) || c.bytes >= partBytes {
		return c.store(cp, note)
	}
	return nil
}

// store stores the waiting entries up to a checkpoint. If they do not reach it, store returns before they are written.
func (c *Copy) store(cp tlog.Checkpoint, note []byte) error {
	if err := c.wait(); err != nil {
		return err
	}
	if err := c.failure.cause(); err != nil {
		return err
	}
	entries := c.entries[:min(uint64(len(c.entries)), cp.Size-c.state.Size())]
	c.entries = slices.Clone(c.entries[len(entries):])
	c.bytes = 0
	if c.size >= cp.Size {
		return c.write(entries, cp, note)
	}
	result := make(chan error, 1)
	if !c.tasks.start(func() { result <- c.write(entries, cp, note) }) {
		return ledger.ErrStopping
	}
	c.writing = result
	return nil
}

// wait returns the result of the part that is being written, if there is one.
func (c *Copy) wait() (err error) {
	if c.writing != nil {
		err = <-c.writing
		c.writing = nil
	}
	return err
}

// write applies and stores the entries that follow the stored state, and publishes the checkpoint if they reach it.
func (c *Copy) write(entries [][]byte, cp tlog.Checkpoint, note []byte) error {
	st := c.state
	var blocks []*commit.Pending
	var err error
	if len(entries) > 0 {
		blocks, err = applyEntries(st, entries)
		if err != nil {
			return err
		}
		st = blocks[len(blocks)-1].State
	}
	reached := st.Size() == cp.Size
	if reached {
		note, err = c.newer(cp, note, st)
		if err != nil {
			return err
		}
		if note == nil {
			return nil
		}
	}
	if err := c.to.Persist(blocks, entries, (&source{note: note}).final(st)); err != nil {
		return c.failure.fail(err)
	}
	if err := c.setState(st); err != nil {
		return c.failure.fail(err)
	}
	if !reached {
		return nil
	}
	if err := c.to.Publish(note, st); err != nil {
		return c.failure.fail(err)
	}
	if err := c.to.Flush(); err != nil {
		return c.failure.fail(err)
	}
	return nil
}

// newer verifies the checkpoint of st against the members that the log itself names, and returns the note to publish.
// It returns nil if readers already have that tree with a better note, so a replayed one cannot set the time back.
func (c *Copy) newer(cp tlog.Checkpoint, note []byte, st *state.State) ([]byte, error) {
	if st.Root() != cp.Root {
		return nil, fmt.Errorf("the log has another root than the checkpoint at size %d", cp.Size)
	}
	v, err := final.Verify(note, st)
	if err != nil {
		return nil, fmt.Errorf("verifying the checkpoint at size %d: %w", cp.Size, err)
	}
	note, err = final.StripForeignSignatures(note, st)
	if err != nil {
		return nil, fmt.Errorf("verifying the checkpoint at size %d: %w", cp.Size, err)
	}
	head, _ := c.to.Head(context.Background()) // It is zero before the first checkpoint.
	if head.Origin == cp.Origin && head.Size == cp.Size &&
		cmp.Or(cmp.Compare(int64(v.Time), head.Time.Unix()), len(note)-len(head.Note)) <= 0 {
		return nil, nil
	}
	return note, nil
}

// setState records the stored state, and what Health reports about it.
func (c *Copy) setState(st *state.State) error {
	set, err := st.Members()
	if err != nil {
		return err
	}
	c.state = st
	c.upgrade.check(st)
	ch := st.Channel()
	c.stored.Store(&storedState{set, ch.Log, wire.Health{Channel: ch.Name, Height: ch.Height, Size: st.Size(),
		MemberSet: set.Number, ProtocolVersion: ch.ProtocolVersion, NewestProtocolVersion: ledger.NewestProtocolVersion,
		Upgrade: c.upgrade.unsupported()}})
	return nil
}

// Health returns the replica's state. All its times come from the cosignatures on the newest checkpoint.
func (r *Replica) Health(ctx context.Context) (wire.Health, error) {
	stored := r.stored.Load()
	h := stored.health
	head, err := r.Head(ctx)
	if err != nil {
		h.Error = fmt.Sprintf("catching up; %d entries are stored", h.Size)
		return h, err
	}
	cp, signatures, err := tlog.ParseNote(head.Note)
	if err != nil {
		return h, err
	}
	h.Origin = head.Origin
	h.Final = head.Height
	h.Size = head.Size
	h.Freshness = head.Time
	h.Recovery.Log = cp.Log()
	h.Cosigned = map[string]time.Time{}
	for _, member := range stored.members.Policy(cp.Log()).Witnesses {
		for _, s := range signatures {
			if at, ok := tlog.VerifyCosignature(cp, member.Key, s); ok {
				h.Cosigned[member.Name] = time.Unix(int64(min(at, lastSecond)), 0).UTC()
			}
		}
	}
	if refusal := r.checkCurrent(head); refusal != nil {
		h.Error = refusal.Detail
	}
	h.OK = h.Error == ""
	return h, nil
}
