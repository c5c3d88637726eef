package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/internal/durable/durablefs"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/reason"
)

// A replica is a node without keys, peers, commit machine or loop. It stores and serves the log as a member does that
// is catching up, and its caller supplies the entries.

// ReplicaConfig makes a node a replica. The caller must not use its Submit and Settled methods.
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

// A Copy is the writing end of a replica. It is not safe for concurrent use.
type Copy struct {
	n     *Node
	state *state.State // the stored state

	// The copy stores entries when they reach a checkpoint or fill a part, so that it seldom stops between checkpoints.
	entries [][]byte
	bytes   int
	// goal is the first checkpoint that the copy has seen and not reached. On a busy log, the newest one is always ahead.
	goal     tlog.Checkpoint
	goalNote []byte
}

// openReplica opens the directory and starts to follow the log.
func (n *Node) openReplica() error {
	for _, name := range []string{layout.Signer, layout.Orderer} {
		if found, err := durablefs.Exists(n.cfg.FS, path.Join(n.cfg.Dir, name)); err != nil || found {
			return cmp.Or(err, ErrMemberData)
		}
	}
	st, f, err := n.openDirectory()
	if err != nil {
		return err
	}
	c := &Copy{n: n}
	if err := c.setState(st); err != nil {
		return err
	}
	if v, err2 := n.cfg.Replica.Trust.Verify(f.Checkpoint); err2 == nil && v.Size == f.Size && v.Root == f.Root {
		if err := n.publish(f.Checkpoint, st); err != nil {
			return err
		}
	}
	n.follows.Go(func() { n.cfg.Replica.Follow(n.following, c) })
	return nil
}

// Position discards the entries that are not stored yet, and returns the tree of those that are.
func (c *Copy) Position() tlog.Checkpoint {
	c.entries, c.bytes, c.goalNote = nil, 0, nil
	return tlog.Checkpoint{Origin: c.n.members().Origin(c.log()), Size: c.state.Size(), Root: c.state.Root()}
}

// log returns the number of the newest log that the copy has reached.
func (c *Copy) log() uint64 {
	return max(c.state.Channel().Log, tlog.Checkpoint{Origin: c.n.lastOrigin}.Log())
}

// Append adds whole blocks, which may be none. The caller must have verified the checkpoint in note, and that its tree
// continues the copy and the entries. Readers see the entries once the copy reaches a checkpoint. After an error, the
// caller must continue from [Copy.Position].
func (c *Copy) Append(entries [][]byte, note []byte) error {
	cp, _, err := tlog.ParseNote(note)
	if err != nil {
		return fmt.Errorf("parsing the checkpoint: %w", err)
	}
	if cp.Log() < c.log() {
		if len(entries) == 0 {
			return nil // The node has not seen the later log yet.
		}
		return fmt.Errorf("the node offers entries of log %d, which the members abandoned for log %d", cp.Log(), c.log())
	}
	for _, e := range entries {
		c.entries, c.bytes = append(c.entries, e), c.bytes+len(e)
	}
	size := c.state.Size() + uint64(len(c.entries))
	switch {
	case size == cp.Size:
		c.goalNote = nil
		return c.store(cp, note)
	case c.goalNote == nil || c.goal.Origin != cp.Origin:
		c.goal, c.goalNote = cp, note
	case size >= c.goal.Size:
		goal, goalNote := c.goal, c.goalNote
		c.goal, c.goalNote = cp, note
		return c.store(goal, goalNote)
	}
	if len(c.entries) >= cmp.Or(c.n.cfg.Part, defaultPart) || c.bytes >= partBytes {
		return c.store(cp, note)
	}
	return nil
}

// store stores the waiting entries up to a checkpoint, and publishes the checkpoint if they reach it.
func (c *Copy) store(cp tlog.Checkpoint, note []byte) error {
	n, st := c.n, c.state
	if err := n.failed(); err != nil {
		return err
	}
	entries := c.entries[:min(uint64(len(c.entries)), cp.Size-st.Size())]
	blocks, err := applyEntries(st, entries)
	if len(entries) > 0 {
		if err != nil {
			return err
		}
		st = blocks[len(blocks)-1].State
	}
	reached := st.Size() == cp.Size
	if reached {
		if note, err = c.newer(cp, note, st); err != nil || note == nil {
			return err
		}
	}
	if err := n.persist(blocks, entries, (&source{note: note}).final(st)); err != nil {
		return n.fail(err)
	}
	c.entries, c.bytes = slices.Clone(c.entries[len(entries):]), 0
	if err = c.setState(st); err == nil && reached {
		err = n.publish(note, st)
		n.flushCheckpoint()
	}
	if err != nil {
		return n.fail(err)
	}
	return nil
}

// newer verifies the checkpoint of st against the members that the log itself names, and returns the note to publish.
// It returns nil if readers already have that tree with a better note, so a replayed one cannot set the time back.
func (c *Copy) newer(cp tlog.Checkpoint, note []byte, st *state.State) ([]byte, error) {
	if st.Root() != cp.Root {
		return nil, fmt.Errorf("the log has another root than the checkpoint at size %d", cp.Size)
	}
	v, err := verified(note, st)
	if err == nil {
		note, err = stripForeignSignatures(note, st)
	}
	if err != nil {
		return nil, fmt.Errorf("verifying the checkpoint at size %d: %w", cp.Size, err)
	}
	head, _ := c.n.Head(context.Background()) // It is zero before the first checkpoint.
	if head.Origin == cp.Origin && head.Size == cp.Size && cmp.Or(cmp.Compare(int64(v.Time), head.Time.Unix()), len(note)-len(head.Note)) <= 0 {
		return nil, nil
	}
	return note, nil
}

// setState records the stored state, and what Health reports about it.
func (c *Copy) setState(st *state.State) error {
	sets, err := membershipOf(st, st)
	if err != nil {
		return err
	}
	c.state = st
	c.n.membership.Store(sets)
	c.n.checkUpgrade(st)
	ch := st.Channel()
	c.n.healthy.Store(&wire.Health{Channel: ch.Name, Height: ch.Height, Size: st.Size(), MemberSet: sets.set.Number, ProtocolVersion: ch.ProtocolVersion,
		NewestProtocolVersion: ledger.NewestProtocolVersion, Upgrade: c.n.unsupportedUpgrade()})
	return nil
}

// replicaHealth implements Health. All its times come from the cosignatures on the newest checkpoint.
func (n *Node) replicaHealth(ctx context.Context) (wire.Health, error) {
	h := *n.healthy.Load()
	head, err := n.Head(ctx)
	if err != nil {
		h.Error = fmt.Sprintf("catching up; %d entries are stored", h.Size)
		return h, err
	}
	cp, signatures, err := tlog.ParseNote(head.Note)
	if err != nil {
		return h, err
	}
	h.Origin, h.Final, h.Size, h.Freshness, h.Recovery.Log = head.Origin, head.Height, head.Size, head.Time, cp.Log()
	h.Cosigned = map[string]time.Time{}
	for _, member := range n.members().Policy(cp.Log()).Witnesses {
		for _, s := range signatures {
			if at, ok := tlog.VerifyCosignature(cp, member.Key, s); ok {
				h.Cosigned[member.Name] = time.Unix(int64(min(at, lastSecond)), 0).UTC()
			}
		}
	}
	if refusal := n.checkCurrent(head); refusal != nil {
		h.Error = refusal.Detail
	}
	h.OK = h.Error == ""
	return h, nil
}

// checkCurrent refuses an old head at a replica. A clock that is far behind cannot tell, so it counts as old too.
func (n *Node) checkCurrent(head ledger.Head) *reason.Error {
	if n.cfg.Replica == nil || n.cfg.Now().Sub(head.Time).Abs() <= maxReplicaLag {
		return nil
	}
	return reason.New(reason.Busy, "this replica's newest checkpoint is from %s, and its clock says %s",
		head.Time.Format(time.RFC3339), n.cfg.Now().UTC().Format(time.RFC3339))
}
