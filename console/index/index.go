// Package index keeps the SQLite index behind the console's search, lists and charts.
//
// The index follows a node's final log in the background. It holds nothing that the log does not, so it is rebuilt
// whenever its file is missing, damaged or from another log. Its answers carry no proofs.
//
// Devices that are equal for every filter form a cohort with a counter, so lists and totals do not scan the devices.
// The index applies a bulk revocation over several transactions.
package index

import (
	"bytes"
	"context"
	"database/sql"
	_ "embed"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net/url"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"modernc.org/sqlite"
	sqlite3 "modernc.org/sqlite/lib"

	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
)

//go:embed schema.sql
var schema string

// A Source is the final state of one channel, from a node that the caller trusts.
type Source interface {
	record.Reader
	// Changed returns a channel that is closed when Head changes.
	Changed() <-chan struct{}
}

// Config configures an Index.
type Config struct {
	Path   string // the SQLite file. Its directory is created if the parent exists.
	Source Source
	Logger *slog.Logger
	// Step is the most log entries or bulk-revoked certificates that one transaction handles. The default is 4096.
	Step uint64
	// SearchBudget is the most devices that one page of a search reads. The default is 20,000.
	SearchBudget int
}

// An Index answers queries while Run runs. It is safe for concurrent use.
type Index struct {
	cfg     Config
	readers atomic.Pointer[sql.DB] // nil while the file is not open
	size    atomic.Uint64
	damaged atomic.Bool // a query found the file corrupt
}

// New returns an index. It does no I/O.
func New(cfg Config) *Index {
	if cfg.Step == 0 {
		cfg.Step = 4096
	}
	if cfg.SearchBudget == 0 {
		cfg.SearchBudget = 20_000
	}
	return &Index{cfg: cfg}
}

// Size returns the number of log entries that the index has applied.
func (x *Index) Size() uint64 { return x.size.Load() }

const (
	gatherTime = 250 * time.Millisecond // the least time between transactions once the index has caught up
	checkTime  = 2 * time.Second        // how often an idle index checks that its file still exists
	retryTime  = 30 * time.Second
	maxReaders = 2 // concurrent queries
)

// errRebuild means that the file cannot be used and must be replaced.
var errRebuild = errors.New("the index must be rebuilt")

// Run follows the log until ctx ends or the source stops. It logs all other errors and tries again.
func (x *Index) Run(ctx context.Context) {
	for pause := time.Duration(0); daemon.Sleep(ctx, pause); pause = min(2*pause+gatherTime, retryTime) {
		err := x.follow(ctx)
		if ctx.Err() != nil || errors.Is(err, ledger.ErrStopping) {
			return
		}
		if errors.Is(err, errRebuild) || corrupt(err) {
			x.cfg.Logger.Warn("rebuilding the console's index", "cause", err)
			err = x.remove()
		}
		if err != nil {
			x.cfg.Logger.Error("the console's index failed and will be opened again", "err", err)
		}
	}
}

// follow opens the file and applies new entries until an error occurs.
func (x *Index) follow(ctx context.Context) (err error) {
	defer func() {
		if p := recover(); p != nil { // A bug in the console must not stop the node.
			err = fmt.Errorf("panic: %v", p)
		}
	}()
	file, err := x.create()
	if err != nil {
		return err
	}
	db, err := x.open(1, "journal_mode(WAL)", "synchronous(NORMAL)", "cache_size(-16384)",
		"journal_size_limit(16777216)")
	if err != nil {
		return err
	}
	defer db.Close()
	at, err := x.resume(ctx, db)
	if err != nil {
		return err
	}
	readers, err := x.open(maxReaders, "query_only(ON)")
	if err != nil {
		return err
	}
	x.readers.Store(readers)
	x.size.Store(at.size)
	defer func() {
		x.readers.Store(nil)
		x.size.Store(0)
		readers.Close()
	}()
	return x.keepUp(ctx, db, file, at)
}

// keepUp applies one step after another, and pauses between them.
func (x *Index) keepUp(ctx context.Context, db *sql.DB, file fs.FileInfo, at progress) error {
	for seen := uint64(0); ctx.Err() == nil; {
		if now, err := os.Stat(x.cfg.Path); err != nil || !os.SameFile(file, now) || x.damaged.Swap(false) {
			return fmt.Errorf("%w: its file was deleted or damaged", errRebuild)
		}
		changed := x.cfg.Source.Changed()
		head, err := x.cfg.Source.Head(ctx)
		if err != nil {
			return err
		}
		if at.size >= head.Size {
			select {
			case <-changed:
			case <-time.After(checkTime):
			case <-ctx.Done():
			}
			continue
		}
		began := time.Now()
		if at, err = x.step(ctx, db, at, head.Size); err != nil {
			return err
		}
		x.size.Store(at.size)
		daemon.Sleep(ctx, pauseAfter(time.Since(began), seen != 0 && head.Size > seen, at.size == head.Size))
		seen = head.Size
	}
	return ctx.Err()
}

// pauseAfter returns how long to pause after a step. While the log grows, the index takes at most an eighth of one
// processor, and may fall behind. It catches up at full speed when the log is idle.
func pauseAfter(worked time.Duration, growing, caughtUp bool) (pause time.Duration) {
	if growing {
		pause = min(7*worked, retryTime)
	}
	if caughtUp {
		pause = max(pause, gatherTime)
	}
	return pause
}

// create creates the file with mode 0600 unless it exists.
func (x *Index) create() (fs.FileInfo, error) {
	if err := durable.RefuseRoot(x.cfg.Path); err != nil {
		return nil, err
	}
	if info, err := os.Stat(x.cfg.Path); !errors.Is(err, fs.ErrNotExist) {
		return info, err
	}
	if err := os.Mkdir(filepath.Dir(x.cfg.Path), 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return nil, err
	}
	if err := x.remove(); err != nil {
		return nil, err
	}
	if err := os.WriteFile(x.cfg.Path, nil, 0o600); err != nil {
		return nil, err
	}
	return os.Stat(x.cfg.Path)
}

// remove deletes the file and SQLite's files next to it.
func (x *Index) remove() error {
	if err := durable.RefuseRoot(x.cfg.Path); err != nil {
		return err
	}
	for _, suffix := range []string{"-wal", "-shm", ""} {
		if err := os.Remove(x.cfg.Path + suffix); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

func (x *Index) open(connections int, pragmas ...string) (*sql.DB, error) {
	options := url.Values{
		"mode":    {"rw"},
		"_pragma": append([]string{"busy_timeout(5000)", "temp_store(MEMORY)"}, pragmas...),
	}
	db, err := sql.Open("sqlite", "file:"+(&url.URL{Path: x.cfg.Path}).EscapedPath()+"?"+options.Encode())
	if err != nil {
		return nil, err
	}
	db.SetMaxOpenConns(connections)
	return db, nil
}

func corrupt(err error) bool {
	e, ok := errors.AsType[*sqlite.Error](err)
	return ok && (e.Code()&0xff == sqlite3.SQLITE_CORRUPT || e.Code()&0xff == sqlite3.SQLITE_NOTADB)
}

// progress is the position of the index in the log. schema.sql describes the fields.
type progress struct{ size, swept uint64 }

// resume creates the tables in an empty file. Otherwise it checks that the file indexes a prefix of the source's log.
func (x *Index) resume(ctx context.Context, db *sql.DB) (at progress, err error) {
	layout := ledger.Sum([]byte(schema))
	var tables int
	if err := db.QueryRowContext(ctx, `SELECT count(*) FROM sqlite_schema`).Scan(&tables); err != nil {
		return at, err
	}
	if tables == 0 {
		_, err := db.ExecContext(ctx, fmt.Sprintf("BEGIN; %s INSERT INTO progress VALUES (x'%x', 0, x'', 0); COMMIT",
			schema, layout[:]))
		return at, err
	}
	var root []byte
	err = db.QueryRowContext(ctx, `SELECT size, root, swept FROM progress WHERE layout = ?`, layout[:]).Scan(&at.size,
		&root, &at.swept)
	if err != nil {
		return at, fmt.Errorf("%w: it has another layout: %w", errRebuild, err)
	}
	if at.size == 0 {
		return at, nil
	}
	want, err := tlog.TreeRoot(tiles{ctx, x.cfg.Source}, at.size)
	missing := errors.Is(err, ledger.ErrNotFound)
	if err != nil && !missing {
		return at, err
	}
	if missing || !bytes.Equal(root, want[:]) {
		return at, fmt.Errorf("%w: its %d entries are not the start of this log", errRebuild, at.size)
	}
	return at, nil
}

// tiles adapts a source to tlog.TileReader.
type tiles struct {
	ctx    context.Context
	source Source
}

func (t tiles) ReadTile(tile tlog.Tile) ([]byte, error) { return t.source.Tile(t.ctx, tile) }

// read runs queries on one snapshot of the index. The error has the code reason.IndexUnavailable if the file is not
// open.
func (x *Index) read(ctx context.Context, queries func(*store.Tx) error) error {
	db := x.readers.Load()
	if db == nil {
		return reason.New(reason.IndexUnavailable, "")
	}
	err := store.Transact(ctx, db, queries)
	switch {
	case err != nil && ctx.Err() != nil:
		return ctx.Err()
	case corrupt(err):
		x.damaged.Store(true)
		fallthrough
	case err != nil && x.readers.Load() != db:
		return reason.New(reason.IndexUnavailable, "")
	}
	return err
}
