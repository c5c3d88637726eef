// Package mirror keeps a verified local copy of what a relying party needs from the ledger.
//
// A View follows the log from its first entry, proves every entry against a checkpoint that a quorum cosigned, and
// stores one small record for each certificate. Lookups never call a node. The view survives restarts, only ever moves
// forward, and is reported as stale once it is older than a configured age. Its memory use does not grow with the number
// of certificates.
//
// Another package can keep its own records in the same database with a [Hook].
package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/client"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
)

const (
	longPoll    = 2 * time.Second        // how long a node may delay its answer while it waits for new entries
	pause       = 20 * time.Millisecond  // between updates, so that a busy log is read in pages
	retryPause  = 500 * time.Millisecond // after a failed update
	defaultTurn = 10 * time.Second
)

// Config configures a View.
type Config struct {
	// Client reaches the ledger. It needs a trust policy. With several nodes, set its MaxAge so that it passes over a
	// node that has fallen behind.
	Client *client.Client
	// Dir holds the database and is created if it is missing. Only one process can use it at a time.
	Dir string
	// MaxAge is the age beyond which Fresh fails. It must be positive.
	MaxAge time.Duration
	// Turn is how long the view reads from one node without reaching the end of the log, before it asks the next node.
	// The default is 10 seconds.
	Turn time.Duration
	// Hook is optional.
	Hook Hook
	// Log receives failures of Run. It may be nil.
	Log *slog.Logger
}

// A Hook keeps another package's records in the view. They change in the same transaction as the view itself.
type Hook struct {
	// Name identifies the records and their format. Open refuses a directory that was built under another name, because
	// the hook would have missed the entries read so far.
	Name string
	// Apply is called for every verified log entry, in order, after the view has applied it. After an error or a crash,
	// the transaction is discarded and Apply sees its entries again. It must therefore keep all its state in tx.
	Apply func(tx *Tx, e *Entry) error
}

// A View is a verified local copy of the ledger's certificates. Sync, Run and Close must not overlap. All other methods
// are safe for concurrent use.
type View struct {
	cfg Config
	db  *pebble.DB

	at   progress         // as stored
	feed *client.Follower // positioned after tail, or nil
	tail [][]byte         // verified entries of a block whose end has not arrived yet

	mu      sync.RWMutex
	state   *State
	asOf    time.Time
	changed chan struct{}
}

// Open opens a view without contacting a node. It then answers from what the directory holds.
func Open(cfg Config) (*View, error) {
	if cfg.MaxAge <= 0 {
		return nil, errors.New("the view needs a positive maximum age")
	}
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	db, err := openDatabase(cfg.Dir, cfg.Log)
	if err != nil {
		return nil, fmt.Errorf("opening the view in %s, which only one process can use at a time: %w", cfg.Dir, err)
	}
	v := &View{cfg: cfg, db: db}
	found, err := load(db, []byte{keyProgress}, &v.at)
	if found && v.at.Hook != cfg.Hook.Name {
		err = fmt.Errorf("it was built for %q, not for %q; name another directory", v.at.Hook, cfg.Hook.Name)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("opening the view in %s: %w", cfg.Dir, err), db.Close())
	}
	v.at.Hook = cfg.Hook.Name
	v.show()
	return v, nil
}

// Close closes the database. No Read may be in progress.
func (v *View) Close() error {
	v.state.release()
	return v.db.Close()
}

// AsOf returns the time at which a quorum attested that the log had no entries beyond the view. It is zero until the
// view has reached the end of the log for the first time, and it never goes back.
func (v *View) AsOf() time.Time {
	v.mu.RLock()
	defer v.mu.RUnlock()
	return v.asOf
}

// Fresh returns an error with the code reason.Stale if the view is older than MaxAge, or reason.FromTheFuture if the
// clock is behind it. A caller must not admit anybody on a view that is not fresh. Call Fresh before Read.
func (v *View) Fresh(now time.Time) error {
	asOf := v.AsOf()
	if asOf.IsZero() {
		return reason.New(reason.Stale, "the view has not reached the end of the log yet")
	}
	return (&verify.Epoch{AsOf: asOf}).Fresh(now, v.cfg.MaxAge)
}

// Changed returns a channel that is closed when the view next applies log entries. To miss no change, call Changed
// before Read. The channel does not report that time has passed, so a subscriber also needs a timer.
func (v *View) Changed() <-chan struct{} {
	v.mu.RLock()
	defer v.mu.RUnlock()
	return v.changed
}

// Read calls f with the newest state, which is valid until f returns. A slow f does not delay updates.
func (v *View) Read(f func(*State) error) error {
	v.mu.RLock()
	s := v.state
	s.users.Add(1)
	v.mu.RUnlock()
	defer s.release()
	return f(s)
}

// Lookup is Fresh followed by State.Lookup.
func (v *View) Lookup(hash ledger.Hash, now time.Time) (c *Certificate, err error) {
	if err := v.Fresh(now); err != nil {
		return nil, err
	}
	err = v.Read(func(s *State) error {
		c, err = s.Lookup(hash)
		return err
	})
	return c, err
}

// Sync reads the log to its end once.
func (v *View) Sync(ctx context.Context) error { return v.update(ctx, 0) }

// Run keeps the view current until ctx ends. It retries after every failure, and logs the first of a series.
func (v *View) Run(ctx context.Context) {
	failing, wait := false, time.Duration(0)
	for {
		err := v.update(ctx, wait)
		delay := pause
		switch {
		case ctx.Err() != nil:
			return
		case err != nil:
			if !failing {
				v.cfg.Log.Warn("cannot update the view; keeping the last one", "as_of", v.AsOf(), "error", err)
			}
			delay = retryPause
		case failing:
			v.cfg.Log.Info("the view is following the log again")
		}
		failing, wait = err != nil, longPoll
		select {
		case <-ctx.Done():
			return
		case <-time.After(delay):
		}
	}
}

// update reads the log to its end. The follower starts from the stored tree hash, so it refuses a log that is shorter
// than the view or that does not continue it.
func (v *View) update(ctx context.Context, wait time.Duration) (err error) {
	if v.feed == nil {
		var root *ledger.Hash
		if v.at.Read > 0 {
			root = new(v.at.Root)
		}
		if v.feed, err = v.cfg.Client.Follow(ctx, v.at.Read, root); err != nil {
			return fmt.Errorf("resuming the log at entry %d: %w", v.at.Read, err)
		}
		v.tail = v.at.Tail
	}
	for turn := time.Now(); ; wait = 0 {
		page, err := v.feed.Next(ctx, wait)
		if err != nil {
			return fmt.Errorf("reading the log from entry %d: %w", v.feed.Known().Size, err)
		}
		if err := v.store(ctx, page); err != nil {
			v.feed = nil // it has passed entries that were not stored
			return err
		}
		if v.feed.Known().Size == page.Size {
			return nil
		}
		// A node could withhold a revocation for ever by sending valid entries more slowly than the log grows.
		if time.Since(turn) >= cmp.Or(v.cfg.Turn, defaultTurn) {
			v.cfg.Client.NextNode()
			turn = time.Now()
		}
	}
}

// store applies the blocks that a page completes, in one transaction. Readers therefore never see half a block.
func (v *View) store(ctx context.Context, page *client.Followed) error {
	complete := 0
	for _, event := range page.Events {
		if v.tail = append(v.tail, event.Entry); ledger.IsEpoch(event.Entry) {
			complete = len(v.tail)
		}
	}
	next, known := v.at, v.feed.Known()
	next.Read, next.Root, next.Tail = known.Size, known.Root, v.tail[complete:]
	if known.Size == page.Size && len(next.Tail) == 0 && page.AsOf.Unix() > next.AsOf {
		next.AsOf = page.AsOf.Unix()
	}
	if complete == 0 && next.AsOf == v.at.AsOf {
		return nil
	}
	tx := &Tx{ctx: ctx, client: v.cfg.Client, batch: v.db.NewIndexedBatch(), at: &next}
	defer tx.batch.Close()
	for i, raw := range v.tail[:complete] {
		index := v.at.size() + uint64(i)
		if err := tx.apply(index, raw, v.cfg.Hook); err != nil {
			return fmt.Errorf("applying log entry %d: %w", index, err)
		}
	}
	// Entries are durable before anybody sees them. Losing only a newer date makes the view refuse sooner, which is safe.
	err := tx.put([]byte{keyProgress}, next)
	if err == nil {
		err = tx.batch.Commit(&pebble.WriteOptions{Sync: complete > 0})
	}
	if err != nil {
		return fmt.Errorf("writing the view: %w", err)
	}
	v.at, v.tail = next, next.Tail
	v.show()
	return nil
}

// show makes the stored state visible to readers.
func (v *View) show() {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.at.AsOf != 0 {
		v.asOf = time.Unix(v.at.AsOf, 0).UTC()
	}
	if v.state != nil {
		if v.state.Size == v.at.size() {
			return
		}
		v.state.release()
		close(v.changed)
	}
	v.state, v.changed = newState(v.db.NewSnapshot(), &v.at, v.state), make(chan struct{})
}
