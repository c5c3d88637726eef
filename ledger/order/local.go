package order

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"log/slog"
	"path"
	"slices"
	"strings"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/internal/durable/durablefs"
	"github.com/quorate-pki/quorate/ledger"
)

// LocalConfig configures the local engine.
type LocalConfig struct {
	FS     vfs.FS
	Dir    string // the engine's own directory; created if missing
	Pool   PoolConfig
	Log    *slog.Logger
	Rotate int64 // size in bytes at which a new segment starts; default 16 MiB
	// LostAbove, if set, is a height above which the member has lost blocks. If the log still ends there, the engine
	// continues in [ledger.ContinuationView], so that the ledger records the loss.
	LostAbove *uint64
	// Failed, if set, is called once when the engine stops because of an error. Pooled transactions are then lost.
	Failed func(error)
}

// Local is the ordering engine of a single-member consortium. It appends blocks to an fsynced log. Tests also use it as
// the reference for other engines.
//
// The log is a segment file named <view>-<number>.blocks, with records {u32 length, u32 CRC-32C, u64 view, block}. Each
// start of the engine begins a new view. The view's segment is durable before any header refers to the view, so the
// member never signs two headers for the same height and view.
type Local struct {
	cfg    LocalConfig
	app    App
	pool   *Pool
	ctx    context.Context // ends with Close
	cancel context.CancelFunc
	done   chan struct{} // closed when no more App calls will run

	// Owned by Start, then by run, then by Close.
	number  uint64
	name    string // file name of the current segment
	segment vfs.File
	size    int64
	kept    []Ordered // blocks in the segment that may not be final

	mu      sync.Mutex
	height  uint64
	view    uint64 // written by Start and then by run, under the lock
	err     error
	started bool
	stopped bool
}

// NewLocal returns a local engine. The caller must start it.
func NewLocal(cfg LocalConfig) *Local {
	if cfg.Rotate == 0 {
		cfg.Rotate = 16 << 20
	}
	l := &Local{cfg: cfg, pool: NewPool(cfg.Pool), done: make(chan struct{})}
	l.ctx, l.cancel = context.WithCancel(context.Background())
	return l
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Start implements Orderer. It can be called only once.
func (l *Local) Start(ctx context.Context, app App) error {
	l.mu.Lock()
	if l.started || l.stopped {
		l.mu.Unlock()
		return ErrStopped
	}
	l.started, l.app = true, app
	l.mu.Unlock()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(l.ctx, cancel)() // Close also interrupts the redelivery
	err := l.recover(ctx)
	if errors.Is(err, ErrLater) {
		// Keep the block in the segment for a newer build, and order nothing after it. The app still serves its final
		// state.
		l.cfg.Log.Warn("the orderer is paused until this node is upgraded", "err", err)
		l.mu.Lock()
		l.err = err
		l.mu.Unlock()
		close(l.done)
		return nil
	}
	if err != nil {
		l.fail(err)
		close(l.done)
		return fmt.Errorf("starting the local orderer: %w", err)
	}
	go l.run(l.ctx)
	return nil
}

// recover reads the log, starts a new view and redelivers what is not final.
func (l *Local) recover(ctx context.Context) error {
	if err := durablefs.MkdirAll(l.cfg.FS, path.Dir(l.cfg.Dir), l.cfg.Dir); err != nil {
		return err
	}
	names, err := l.segments()
	if err != nil {
		return err
	}
	last := l.app.Last()
	var blocks []Ordered
	for _, name := range names {
		got, err := l.read(name)
		if err != nil {
			return err
		}
		blocks = append(blocks, got...)
	}
	// The new view exceeds every earlier one, so a header that was signed but lost never conflicts with a new one.
	view := last.View
	if lost := l.cfg.LostAbove; lost != nil && *lost == last.Height {
		view = ledger.ContinuationView(view) - 1
	}
	for _, name := range names {
		var v, n uint64
		if _, err := fmt.Sscanf(name, segmentForm, &v, &n); err != nil {
			return fmt.Errorf("segment %s: %w", name, err)
		}
		view = max(view, v)
	}
	l.mu.Lock()
	l.view, l.height = view+1, last.Height
	l.mu.Unlock()
	l.kept = after(blocks, last.Height)
	for i, o := range l.kept {
		if o.Height != last.Height+1+uint64(i) {
			// The log and the final state do not match, so one of them was restored from a backup.
			return fmt.Errorf("the orderer's log continues at height %d, but the next height is %d", o.Height, last.Height+1+uint64(i))
		}
	}
	if err := l.rotate(names); err != nil {
		return err
	}
	for i, o := range l.kept {
		// After a crash here, the blocks are redelivered from the new segment.
		err := l.deliver(ctx, o)
		if errors.Is(err, ErrNoEffect) && i == len(l.kept)-1 {
			// The last block had no effect, and the engine crashed before it discarded that block.
			l.kept = l.kept[:i]
			return l.rotate(nil)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

const segmentForm = "%016x-%08x.blocks"

func (l *Local) segments() ([]string, error) {
	names, err := l.cfg.FS.List(l.cfg.Dir)
	if err != nil {
		return nil, err
	}
	names = slices.DeleteFunc(names, func(n string) bool { return !strings.HasSuffix(n, ".blocks") })
	slices.Sort(names)
	return names, nil
}

// after returns the blocks above height, without duplicates. A crash during rotation leaves the same blocks in two
// segments.
func after(blocks []Ordered, height uint64) []Ordered {
	var out []Ordered
	for _, b := range blocks {
		if b.Height > height && (len(out) == 0 || b.Height > out[len(out)-1].Height) {
			out = append(out, b)
		}
	}
	return out
}

// read returns the blocks of a segment, up to the first incomplete record.
func (l *Local) read(name string) ([]Ordered, error) {
	data, err := durablefs.Read(l.cfg.FS, path.Join(l.cfg.Dir, name), 1<<32)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	var out []Ordered
	for len(data) >= 16 {
		n, sum := int(binary.BigEndian.Uint32(data)), binary.BigEndian.Uint32(data[4:])
		view := binary.BigEndian.Uint64(data[8:])
		if n > ledger.MaxBlock || len(data) < 16+n || crc32.Checksum(data[8:16+n], castagnoli) != sum {
			break // the write was never synced, so it was never acknowledged
		}
		b, err := ledger.ParseBlock(data[16 : 16+n])
		if err != nil {
			return nil, fmt.Errorf("segment %s: %w", name, err)
		}
		out = append(out, Ordered{Ref: Ref{Height: b.Header.Height, Hash: b.Hash, View: view}, Index: b.Header.Height, Block: data[16 : 16+n : 16+n]})
		data = data[16+n:]
	}
	return out, nil
}

// rotate starts a new segment with the blocks that may not be final, then removes the old ones.
func (l *Local) rotate(old []string) error {
	if l.segment != nil {
		err := l.segment.Close()
		l.segment = nil
		if err != nil {
			return err
		}
		old = append(old, l.name)
		l.number++
	}
	l.kept = after(l.kept, l.app.Last().Height)
	l.name = fmt.Sprintf(segmentForm, l.view, l.number)
	f, err := l.cfg.FS.Create(path.Join(l.cfg.Dir, l.name), vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	l.segment, l.size = f, 0
	for _, o := range l.kept {
		if err := l.write(o); err != nil {
			return err
		}
	}
	if err := f.Sync(); err != nil {
		return err
	}
	// A crash here leaves the old segments and possibly the new one. recover reads all of them.
	if err := durablefs.SyncDir(l.cfg.FS, l.cfg.Dir); err != nil {
		return err
	}
	for _, n := range old {
		if err := l.cfg.FS.Remove(path.Join(l.cfg.Dir, n)); err != nil {
			return err
		}
	}
	return durablefs.SyncDir(l.cfg.FS, l.cfg.Dir)
}

func (l *Local) write(o Ordered) error {
	rec := make([]byte, 16, 16+len(o.Block))
	binary.BigEndian.PutUint32(rec, uint32(len(o.Block)))
	binary.BigEndian.PutUint64(rec[8:], o.View)
	rec = append(rec, o.Block...)
	binary.BigEndian.PutUint32(rec[4:], crc32.Checksum(rec[8:], castagnoli))
	n, err := l.segment.Write(rec)
	if err == nil && n < len(rec) {
		err = io.ErrShortWrite
	}
	l.size += int64(n)
	return err
}

// run proposes and delivers, one block at a time.
func (l *Local) run(ctx context.Context) {
	defer close(l.done)
	prev := l.app.Last().Ref
	if n := len(l.kept); n > 0 {
		prev = l.kept[n-1].Ref
	}
	for {
		txs := l.pool.Take(ctx, blockBytes, blockTxs)
		if txs == nil {
			return
		}
		next, err := l.propose(ctx, prev, txs)
		if errors.Is(err, ErrNothing) {
			continue
		}
		if err != nil {
			if ctx.Err() == nil {
				l.cfg.Log.Error("the orderer has failed and is stopping", "err", err)
				l.fail(err)
			}
			return
		}
		prev = next
	}
}

func (l *Local) propose(ctx context.Context, prev Ref, txs [][]byte) (Ref, error) {
	block, ref, err := l.app.Assemble(ctx, prev, l.view, txs)
	if err != nil {
		return prev, err
	}
	if err := l.app.Validate(ctx, l.view, block); err != nil {
		return prev, fmt.Errorf("own block refused: %w", err)
	}
	o := Ordered{Ref: ref, Index: ref.Height, Block: block}
	if err := l.write(o); err != nil {
		return prev, err
	}
	if err := l.segment.Sync(); err != nil {
		return prev, err
	}
	// The block is now ordered. After a crash, it is redelivered.
	l.kept = append(after(l.kept, l.app.Last().Height), o)
	err = l.deliver(ctx, o)
	if errors.Is(err, ErrNoEffect) {
		l.cfg.Log.Warn("a block had no effect", "height", o.Height)
		l.kept = l.kept[:len(l.kept)-1]
		return prev, l.nextView()
	}
	if err != nil {
		return prev, err
	}
	if l.size > l.cfg.Rotate {
		return ref, l.rotate(nil)
	}
	return ref, nil
}

// nextView discards a block that had no effect, so that the next block can use its height. The discarded header is
// already signed, so the replacement needs a new view. The new segment does not contain the discarded block.
func (l *Local) nextView() error {
	l.mu.Lock()
	l.view++
	l.mu.Unlock()
	return l.rotate(nil)
}

func (l *Local) deliver(ctx context.Context, o Ordered) error {
	if _, err := l.app.Deliver(ctx, o); err != nil {
		return fmt.Errorf("delivering height %d: %w", o.Height, err)
	}
	l.mu.Lock()
	l.height = o.Height
	l.mu.Unlock()
	return nil
}

func (l *Local) fail(err error) {
	l.mu.Lock()
	l.err = err
	l.mu.Unlock()
	if l.cfg.Failed != nil {
		l.cfg.Failed(err)
	}
}

// Submit implements Orderer.
func (l *Local) Submit(_ context.Context, tx []byte) error {
	if len(tx) > ledger.MaxSubmission {
		return ErrTooLarge
	}
	l.mu.Lock()
	off := l.stopped || !l.started || l.err != nil
	l.mu.Unlock()
	if off {
		return ErrStopped
	}
	return l.pool.Add(tx)
}

// Status implements Orderer.
func (l *Local) Status() Status {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := Status{Engine: "local", Tolerates: "crash of this member, with its disk", Leader: "self", Height: l.height,
		View: l.view, PoolBytes: l.pool.Bytes(), Healthy: l.err == nil && !l.stopped}
	if l.err != nil {
		s.Error = l.err.Error()
	}
	return s
}

// Close implements Orderer. It discards the pool, whose transactions were never acknowledged as ordered.
func (l *Local) Close() error {
	l.mu.Lock()
	again, started := l.stopped, l.started
	l.stopped = true
	l.mu.Unlock()
	l.cancel()
	if !started {
		return nil
	}
	<-l.done
	if again || l.segment == nil {
		return nil
	}
	return l.segment.Close()
}
