package final

import (
	"context"
	"fmt"
	"path"
	"time"

	"github.com/quorate-pki/quorate/internal/durable/durablefs"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// Publish verifies a checkpoint of the committed state st, and makes both visible to readers. It leaves the checkpoint
// file to [Store.Flush], except for the first checkpoint and the last one of a log.
func (s *Store) Publish(note []byte, st *state.State) error {
	v, err := Verify(note, st)
	if err != nil {
		return fmt.Errorf("publishing a checkpoint: %w", err)
	}
	if s.origin != v.Origin {
		if err := s.Flush(); err != nil {
			return err
		}
	}
	ch := st.Channel()
	first := s.origin == ""
	head := ledger.Head{Channel: ch.Channel, Origin: v.Origin, Height: ch.Height, Size: v.Size, Root: v.Root,
		Note: note, Time: time.Unix(int64(v.Time), 0).UTC()}
	s.origin = v.Origin
	s.unwritten.Store(&head)
	s.show(&s.view, s.NewView(st).Under(head))
	if !first {
		return nil
	}
	close(s.ready)
	return s.Flush()
}

// PublishPostQuantum replaces the view for post-quantum readers, and takes over the caller's reference to next. Any
// goroutine may call it. The last call before Close must pass nil.
func (s *Store) PublishPostQuantum(next *View) { s.show(&s.postQuantum, next) }

// PostQuantumWanted returns a channel that receives a value when a reader finds the post-quantum view behind.
func (s *Store) PostQuantumWanted() <-chan struct{} { return s.wanted }

// show replaces one of the readers' two views.
func (s *Store) show(current **View, next *View) {
	s.mu.Lock()
	old := *current
	*current = next
	s.notifyChanged()
	s.mu.Unlock()
	if old != nil {
		old.Release()
	}
}

// Ready returns a channel that is closed when the first checkpoint is published.
func (s *Store) Ready() <-chan struct{} { return s.ready }

// Origin returns the origin of the newest published checkpoint, or "" before the first. Only the writer may call it.
func (s *Store) Origin() string { return s.origin }

// Acquire returns the newest published view. The caller must release it.
func (s *Store) Acquire() (*View, error) { return s.acquire() }

// AcquireFor is like Acquire, but returns the post-quantum view if ctx has [ledger.WithPostQuantum].
func (s *Store) AcquireFor(ctx context.Context) (*View, error) { return s.viewFor(ctx) }

// Flush writes the newest checkpoint into the directory of its log, for tools that copy that directory. The file may
// lag behind the index but is always valid. The tiles of all logs are in the directory of log 0.
//
// Any goroutine may call Flush, so that the writer need not wait for its two syncs.
func (s *Store) Flush() error {
	s.flushing.Lock()
	defer s.flushing.Unlock()
	head := s.unwritten.Swap(nil)
	if head == nil {
		return nil
	}
	log := tlog.Checkpoint{Origin: head.Origin}.Log()
	dir := path.Join(s.cfg.Dir, layout.Log(log))
	if log > 0 {
		if err := durablefs.MkdirAll(s.cfg.FS, s.cfg.Dir, dir); err != nil {
			return err
		}
	}
	return durablefs.Replace(s.cfg.FS, path.Join(dir, layout.Checkpoint), head.Note)
}
