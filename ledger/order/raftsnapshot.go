package order

import (
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/quorate-pki/quorate/ledger"
)

// snapshot replaces a compacted part of the Raft log. It holds the member's final height and the blocks delivered above
// it. It contains no state: a member that restores it fetches the final log from its peers, with proofs.
type snapshot struct {
	_       struct{} `cbor:",toarray"`
	Version uint64
	Height  uint64 // final height
	Blocks  []snapshotBlock
}

type snapshotBlock struct {
	_     struct{} `cbor:",toarray"`
	Index uint64
	Block []byte
}

// maxSnapshot is the maximum size of a snapshot in bytes. The app keeps at most 4*ledger.MaxPending non-final blocks.
const maxSnapshot = 4 * ledger.MaxPending * (ledger.MaxBlock + 64)

var errSnapshot = errors.New("the snapshot is invalid")

func parseSnapshot(raw []byte) (*snapshot, []Ordered, error) {
	var s snapshot
	if err := ledger.Decode(raw, &s); err != nil {
		return nil, nil, fmt.Errorf("%w: %w", errSnapshot, err)
	}
	if s.Version != 1 {
		return nil, nil, errSnapshot
	}
	var out []Ordered
	for _, x := range s.Blocks {
		b, err := ledger.ParseBlock(x.Block)
		if err != nil {
			return nil, nil, fmt.Errorf("%w: %w", errSnapshot, err)
		}
		out = append(out, Ordered{
			Ref:   Ref{Height: b.Header.Height, Hash: b.Hash, View: b.Header.View},
			Index: x.Index,
			Block: x.Block,
		})
	}
	return &s, out, nil
}

// snapshotBytes is the size of the applied entries that cause a snapshot. A restart reads and decodes all entries after
// the last snapshot, and the library counts only their number.
const snapshotBytes = 32 * ledger.MaxBlock

// compaction limits the Raft log by bytes, which the library cannot do. Only the state machine's goroutine uses it.
type compaction struct {
	life     *lifecycle
	interval uint64    // RaftConfig.Snapshot
	replayed int       // bytes applied since countReplay last asked for a snapshot
	marks    [3]uint64 // the indexes at which it did so last, oldest first
}

// countReplay counts an applied entry, and requests a snapshot if one is due. After a failure, the library logs the
// cause, and the next attempt follows after as many bytes again.
func (c *compaction) countReplay(l *raft.Log) {
	c.replayed += len(l.Data)
	if c.replayed < snapshotBytes {
		return
	}
	if engine, err := c.life.running(); err == nil {
		c.replayed = 0
		c.marks = [3]uint64{c.marks[1], c.marks[2], l.Index}
		go engine.Snapshot() // The library needs the calling goroutine to take it.
	}
}

// limitTrailing sets how many entries stay in the log after the next snapshot. Those are the last two intervals between
// snapshots, so that this member can confirm the position of a leader's snapshot. An interval ends after a number of
// entries or of bytes, and the library knows only the first limit. With full blocks, it would keep 512 MiB.
func (c *compaction) limitTrailing() error {
	engine, err := c.life.running()
	if err != nil {
		return err
	}
	config := engine.ReloadableConfig()
	config.TrailingLogs = min(2*c.interval, engine.LastIndex()-c.marks[0])
	return engine.ReloadConfig(config)
}

// Snapshot implements raft.FSM.
func (f *fsm) Snapshot() (raft.FSMSnapshot, error) {
	f.mu.Lock()
	later := f.later
	f.mu.Unlock()
	if later {
		return nil, ErrLater // without a snapshot, the blocks stay in the log
	}
	blocks, err := f.app.Pending(f.life.ctx)
	if err != nil {
		return nil, err
	}
	// Read Last after Pending, so that a block that becomes final in between is covered twice instead of being missed.
	s := snapshot{Version: 1, Height: f.app.Last().Height, Blocks: []snapshotBlock{}}
	for _, o := range blocks {
		s.Blocks = append(s.Blocks, snapshotBlock{Index: o.Index, Block: o.Block})
	}
	return encoded(ledger.Encode(s)), f.compaction.limitTrailing()
}

type encoded []byte

// Persist implements raft.FSMSnapshot. The sink syncs the snapshot when it is closed.
func (e encoded) Persist(sink raft.SnapshotSink) error {
	if _, err := sink.Write(e); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	return sink.Close()
}

// Release implements raft.FSMSnapshot.
func (encoded) Release() {}

// Restore implements raft.FSM. It runs at startup, and when the leader has compacted entries that this member lacks.
func (f *fsm) Restore(rc io.ReadCloser) error {
	defer rc.Close()
	raw, err := io.ReadAll(io.LimitReader(rc, maxSnapshot+1))
	if err != nil {
		return fmt.Errorf("reading a snapshot: %w", err)
	}
	s, blocks, err := parseSnapshot(raw)
	if err != nil {
		return err
	}
	last := f.app.Last()
	if last.Height < s.Height {
		if last, err = f.fetch(f.life.ctx, s.Height); err != nil {
			return fmt.Errorf("catching up to height %d: %w", s.Height, err)
		}
	}
	f.mu.Lock()
	if f.head.Height <= last.Height {
		f.head = last.Ref
	}
	f.mu.Unlock()
	here, err := f.app.Pending(f.life.ctx)
	if err != nil {
		return err
	}
	for _, o := range blocks {
		if slices.ContainsFunc(here, func(x Ordered) bool { return x.Hash == o.Hash }) {
			continue
		}
		if err := f.deliver(o); err != nil {
			return err
		}
	}
	// The library always restores the newest stored snapshot.
	kept, err := f.snapshots.List()
	if err != nil || len(kept) == 0 {
		return errors.Join(errors.New("the restored snapshot is not in the snapshot store"), err)
	}
	f.history.restored(kept[0], f.newest())
	return nil
}
