// Package final stores a channel's final state, and answers readers from it. A member and a replica both serve from a
// [Store]. Readers see only checkpoints that a quorum has cosigned, and never block the writer.
package final

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"path"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/internal/durable/durablefs"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/commit"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/tilestore"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// Config says where a store is.
type Config struct {
	FS  vfs.FS
	Dir string // the node's data directory
	Log *slog.Logger
}

// ErrNotInitialised means that [Create] has not completed in the directory.
var ErrNotInitialised = errors.New("the node's directory is not initialised")

// A Store is the final state in a locked data directory: the tiles, the index and the checkpoint files. One goroutine
// at a time may write and publish, while any number read. After a failed write, the writer must write nothing more.
type Store struct {
	*Reader
	lock        io.Closer
	index       *index
	prover      tlog.Prover
	ready       chan struct{}  // closed when the first view is published
	open        sync.WaitGroup // counts the views, and the goroutine that loads the state's filter
	stopLoading context.CancelFunc

	origin    string                      // of the newest published checkpoint; the writer owns it
	unwritten atomic.Pointer[ledger.Head] // that checkpoint, if its file is not yet written
	flushing  sync.Mutex                  // allows one Flush at a time
}

// Create writes the tiles and the index of the executed genesis block into an existing directory.
func Create(cfg Config, genesis *state.Executed) error {
	t, err := tilestore.Open(cfg.FS, cfg.Dir, path.Join(cfg.Dir, layout.Log(0)), 0)
	if err != nil {
		return fmt.Errorf("creating the tiles: %w", err)
	}
	if err := t.Append(genesis.Entries); err != nil {
		return errors.Join(err, t.Close())
	}
	if err := t.Close(); err != nil {
		return err
	}
	x, err := openIndex(cfg.FS, cfg.Dir, cfg.Log)
	if err != nil {
		return err
	}
	st := genesis.State
	f := &layout.Final{Version: layout.FinalVersion, Size: st.Size(), Root: st.Root(), Header: st.Channel().Header,
		Checkpoint: []byte{}}
	err = x.commit([]*commit.Pending{{Executed: genesis}}, f)
	return errors.Join(err, x.db.Close())
}

// Open locks the directory, and returns its store with the stored state and the index's Final record. Readers see
// nothing until the caller publishes a checkpoint.
func Open(cfg Config) (*Store, *state.State, *layout.Final, error) {
	initialised, err := durablefs.Exists(cfg.FS, path.Join(cfg.Dir, layout.Genesis))
	if err != nil {
		return nil, nil, nil, err
	}
	if !initialised {
		return nil, nil, nil, ErrNotInitialised
	}
	lock, err := cfg.FS.Lock(path.Join(cfg.Dir, layout.Lock))
	if durable.Unreadable(err) {
		return nil, nil, nil, err
	}
	if err != nil {
		return nil, nil, nil, fmt.Errorf("another process is using the directory: %w", err)
	}
	loading, stop := context.WithCancel(context.Background())
	s := &Store{Reader: &Reader{cfg: cfg, wanted: make(chan struct{}, 1)}, lock: lock, ready: make(chan struct{}),
		stopLoading: stop}
	st, f, err := s.load()
	if err != nil {
		return nil, nil, nil, errors.Join(err, s.Close())
	}
	s.open.Go(func() {
		if err := st.LoadFilter(loading, s.index); err != nil && loading.Err() == nil {
			cfg.Log.Error("cannot read the index into its filter; publishing stays slower until a restart", "err", err)
		}
	})
	return s, st, f, nil
}

// load opens the index, truncates the tiles to the size in it, and loads the state.
func (s *Store) load() (st *state.State, f *layout.Final, err error) {
	if s.index, err = openIndex(s.cfg.FS, s.cfg.Dir, s.cfg.Log); err != nil {
		return nil, nil, err
	}
	f, err = s.index.final()
	if err != nil {
		return nil, nil, err
	}
	if f == nil {
		return nil, nil, ErrNotInitialised
	}
	if s.tiles, err = tilestore.Open(s.cfg.FS, s.cfg.Dir, path.Join(s.cfg.Dir, layout.Log(0)), f.Size); err != nil {
		return nil, nil, fmt.Errorf("opening the tiles at size %d: %w", f.Size, err)
	}
	if s.tiles.Root() != f.Root {
		return nil, nil, fmt.Errorf("%w: the tiles and the index have different roots at size %d",
			layout.ErrDamaged, f.Size)
	}
	if st, err = state.LoadWithoutFilter(s.index, s.tiles.Frontier()); err != nil {
		return nil, nil, fmt.Errorf("loading the state from the index: %w", err)
	}
	return st, f, nil
}

// StopServing refuses new readers. The writer may continue.
func (s *Store) StopServing() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closing = true
}

// Close waits until all views are released, closes the files and unlocks the directory. The caller must call it once,
// after the writer has stopped.
func (s *Store) Close() error {
	s.StopServing()
	s.stopLoading()
	s.show(&s.view, nil)
	s.open.Wait()
	var errs []error
	if s.tiles != nil {
		errs = append(errs, s.tiles.Close())
	}
	if s.index != nil {
		errs = append(errs, s.index.db.Close())
	}
	return errors.Join(append(errs, s.lock.Close())...)
}

// Tiles returns the stored tiles, which may reach beyond the published checkpoint.
func (s *Store) Tiles() tlog.TileReader { return s.tiles }

// Stored is a record.Getter for the index, which may be ahead of the published checkpoint.
func (s *Store) Stored(kind record.Kind, key []byte) ([]byte, error) {
	return s.index.Get(state.Key(kind, key))
}

// Append durably adds entries to the tiles. The hashes are their leaf hashes, and root is that of the resulting tree.
// A restart discards the entries unless Commit has followed.
func (s *Store) Append(entries [][]byte, hashes []ledger.Hash, root ledger.Hash) error {
	return s.tiles.AppendHashed(entries, hashes, root)
}

// Commit durably writes the blocks' records and the Final record in one batch. The tiles must have their entries.
func (s *Store) Commit(blocks []*commit.Pending, f *layout.Final) error {
	return s.index.commit(blocks, f)
}

// Persist appends and commits blocks that were applied from their entries, and detaches their states.
func (s *Store) Persist(blocks []*commit.Pending, entries [][]byte, f *layout.Final) error {
	if err := s.tiles.Append(entries); err != nil {
		return err
	}
	// A crash here leaves tile data beyond the size in the index.
	if err := s.index.commit(blocks, f); err != nil {
		return err
	}
	// After a crash here, the node starts at the last block and catches up from there.
	for _, b := range blocks {
		b.State.Detach()
	}
	return nil
}

// Merge compacts the index after a restore, so that a lookup reads only one table.
func (s *Store) Merge(ctx context.Context) error { return s.index.merge(ctx) }

// Replaced reports whether blocks of a later log cover the size that this member signed in m. That happens when a log
// is sealed before m has a quorum and the next log starts below m. The signature then no longer binds the member.
func (s *Store) Replaced(m commit.Signed, st *state.State) (bool, error) {
	if m.Log >= st.Channel().Log {
		return false, nil
	}
	for r, err := range s.index.Records(record.KindOpening, nil) {
		var o record.Opening
		if err != nil {
			return false, err
		}
		if err := ledger.Decode(r.Value, &o); err != nil {
			return false, fmt.Errorf("decoding the record of an opening: %w", err)
		}
		if log := binary.BigEndian.Uint64(r.Key); log > m.Log {
			return m.Size > o.LogIndex, nil // the records are sorted by log number
		}
	}
	return false, nil
}
