// Package follow has the one loop that follows a channel's log.
//
// A [Follower] reads verified entries through a [client.Client] and passes them to a [Sink] in whole blocks. It resumes
// at the sink's position, refuses a log that does not continue that position, waits for new entries and retries after
// failures. Package mirror has a ready-made sink. [Read] suits a program that stores nothing.
//
// A node can delay a revocation without lying: it sends entries slowly, or presents an old checkpoint as the newest.
// A follower cannot recognise that, so it moves to the next node every few seconds in any case.
package follow

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/reason"
)

const (
	longPoll     = 2 * time.Second        // how long a node may delay its answer while it waits for new entries
	pageTimeout  = 15 * time.Second       // after which Run reports that no node answers
	retryPause   = 500 * time.Millisecond // after a failure
	defaultPause = 20 * time.Millisecond
	defaultTurn  = 3 * time.Second
)

// A Sink stores what a [Follower] reads. The follower never calls its methods concurrently.
type Sink interface {
	// Position returns the End of the last batch that was stored. A sink that has stored nothing returns only a Size:
	// the log index to start at. The follower calls Position again after Apply has failed, so it does not matter
	// whether the failed write took effect.
	Position(ctx context.Context) (tlog.Checkpoint, error)
	// Apply stores a batch and its End in one transaction.
	Apply(ctx context.Context, b *Batch) error
}

// A Batch is a verified part of the log. It starts at the sink's position and ends with a block.
type Batch struct {
	Events []wire.Event    // in log order; empty only if Latest is set
	End    tlog.Checkpoint // the tree that ends with the batch
	AsOf   time.Time       // when a quorum attested the checkpoint that proves the batch
	Latest bool            // that checkpoint ends with the batch, so the sink is complete as of AsOf
	Note   []byte          // that checkpoint, with its cosignatures
}

// Config configures a [Follower]. Client and Sink are required.
type Config struct {
	Client *client.Client // needs a trust policy
	Sink   Sink
	// Turn is how long the follower reads from one node before it moves to the next. The default is 3 seconds.
	Turn time.Duration
	// Pause is how long Run rests at the end of the log, so that it reads a busy log in pages. It does not delay Await.
	// The default is 20 milliseconds.
	Pause time.Duration
	// EntriesOnly makes the follower fill in only the fields LogIndex and Entry of each event, which is much cheaper.
	EntriesOnly bool
	// Log receives the first failure of a series, and the recovery. It may be nil.
	Log *slog.Logger
	// Reset tells a person how to empty the sink, as in "delete /var/lib/mirror". It is part of an [ErrAbandoned].
	Reset string
}

// ErrAbandoned means that the sink has entries that the channel has lost: the members lost their data, and continued in
// a later log from an older copy. The follower cannot advance until a person empties the sink.
var ErrAbandoned = errors.New("the members lost their data and continued the log from an older copy")

// State describes the progress of a [Follower] since it was created.
type State struct {
	Size uint64    // number of log entries that the sink covers
	AsOf time.Time // when a quorum last attested that the log had no other entries; it never goes back
	Err  error     // why the last attempt to read or store failed, or nil if it succeeded
}

// A Follower keeps a [Sink] up to date with the log. It is safe for concurrent use.
type Follower struct {
	cfg Config

	reading   chan struct{}    // holds a token while a goroutine reads the log; it guards the next six fields
	at        tlog.Checkpoint  // the sink's position
	feed      *client.Follower // positioned after tail, or nil
	tail      []wire.Event     // verified entries of a block whose end has not arrived yet
	latest    bool             // the last page reached the end of the log
	refusals  uint8            // batches that the sink has refused since it was complete; each skips one node
	turnBegan time.Time

	mu       sync.Mutex
	state    State
	advanced chan struct{} // closed when state.Size changes
}

// New returns a Follower. It contacts neither a node nor the sink.
func New(cfg Config) *Follower {
	cfg.Turn = cmp.Or(cfg.Turn, defaultTurn)
	cfg.Pause = cmp.Or(cfg.Pause, defaultPause)
	cfg.Log = cmp.Or(cfg.Log, slog.New(slog.DiscardHandler))
	return &Follower{cfg: cfg, reading: make(chan struct{}, 1), advanced: make(chan struct{})}
}

// State returns the follower's current state.
func (f *Follower) State() State {
	state, _ := f.watch()
	return state
}

func (f *Follower) watch() (State, <-chan struct{}) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.state, f.advanced
}

// Run keeps the sink current until ctx ends. It retries after every failure.
func (f *Follower) Run(ctx context.Context) { _ = f.RunUntil(ctx, func(error) bool { return false }) }

// RunUntil is like Run, but passes each failure to fatal, and returns the first for which fatal is true. If ctx ends
// first, it returns ctx.Err().
func (f *Follower) RunUntil(ctx context.Context, fatal func(error) bool) error {
	for {
		began := time.Now()
		before := f.State().Size
		got, err := f.step(ctx, request{wait: longPoll, timeout: pageTimeout})
		var pause time.Duration
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case err != nil && fatal(err):
			return err
		case err != nil:
			pause = retryPause
		case got.latest && f.State().Size > before:
			pause = f.cfg.Pause
		case got.waited: // A node that does not wait for new entries must not make the loop spin.
			pause = min(f.cfg.Turn, retryPause) - time.Since(began)
		}
		select {
		case <-ctx.Done():
		case <-time.After(pause):
		}
	}
}

// Sync reads the log to its end once. It starts at the node that the client used last, so it sees what the client has
// just submitted.
func (f *Follower) Sync(ctx context.Context) error {
	for r := (request{restart: true}); ; r.restart = false {
		got, err := f.step(ctx, r)
		if err != nil {
			return err
		}
		if got.latest {
			return nil
		}
	}
}

// Await returns as soon as the sink covers size log entries. It reads the log itself unless Run is doing so, and
// returns the error if that fails.
func (f *Follower) Await(ctx context.Context, size uint64) error {
	for f.State().Size < size {
		if _, err := f.step(ctx, request{wait: longPoll, enough: size}); err != nil {
			return err
		}
	}
	return nil
}

// A request says how to read one page.
type request struct {
	wait    time.Duration // for new entries
	timeout time.Duration // for the nodes' answer; 0 leaves it to the client
	enough  uint64        // if it is not 0, a sink of this size needs no page
	restart bool          // return to the client's own node, unless the follower is catching up
}

// An outcome describes a page that was read.
type outcome struct {
	latest bool // it reached the end of the log
	waited bool // it is empty, although the node was asked to wait for entries
}

// step reads and stores one page, once no other goroutine is reading.
func (f *Follower) step(ctx context.Context, r request) (outcome, error) {
	needed, err := f.acquire(ctx, r.enough)
	if err != nil {
		return outcome{}, err
	}
	if !needed {
		return outcome{}, nil
	}
	defer func() { <-f.reading }()
	if r.restart && f.latest {
		f.feed = nil
	}
	got, err := f.readPage(ctx, r)
	if err != nil && !errors.Is(err, client.ErrNoNode) {
		if abandoned := f.checkAbandoned(ctx); abandoned != nil {
			err = abandoned
		}
	}
	f.latest = got.latest
	if ctx.Err() == nil { // A caller that gave up says nothing about the nodes.
		f.report(err)
	}
	return got, err
}

// checkAbandoned returns an ErrAbandoned if a later log does not continue the sink's position. A node that merely lags
// cannot cause that, because every checkpoint of a log contains all that was final in the earlier ones.
func (f *Follower) checkAbandoned(ctx context.Context) error {
	if f.at.Origin == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, pageTimeout)
	defer cancel()
	_, v, err := f.cfg.Client.Checkpoint(ctx)
	if err != nil || v.Log() <= f.at.Log() {
		return nil
	}
	f.feed = nil // It may have read abandoned entries that the sink does not have.
	if v.Size >= f.at.Size {
		if code, _ := reason.CodeOf(f.cfg.Client.Continues(ctx, f.at, v.Checkpoint)); code != reason.AnswerNotTrusted {
			return nil
		}
	}
	return fmt.Errorf("%w: log %d lacks some of the %d entries that were read from log %d; report the lost entries to the members, then stop this program and %s (see docs/guides/backups.md)",
		ErrAbandoned, v.Log(), f.at.Size, f.at.Log(), cmp.Or(f.cfg.Reset, "delete its stored position"))
}

// acquire takes the token for reading. It returns false if ctx ends or the sink reaches the size enough first.
func (f *Follower) acquire(ctx context.Context, enough uint64) (bool, error) {
	for held := false; ; {
		state, advanced := f.watch()
		if enough > 0 && state.Size >= enough {
			if held {
				<-f.reading
			}
			return false, nil
		}
		if held {
			return true, nil
		}
		select {
		case f.reading <- struct{}{}:
			held = true
		case <-advanced:
		case <-ctx.Done():
			return false, ctx.Err()
		}
	}
}

func (f *Follower) readPage(ctx context.Context, r request) (outcome, error) {
	requestCtx := ctx
	if r.timeout > 0 {
		var cancel context.CancelFunc
		requestCtx, cancel = context.WithTimeout(ctx, r.timeout)
		defer cancel()
	}
	// The first request to a node does not wait for entries, so that the follower soon learns whether it is behind.
	if f.feed == nil {
		if err := f.resume(requestCtx); err != nil {
			return outcome{}, err
		}
		r.wait = 0
		f.turnBegan = time.Now()
	} else if time.Since(f.turnBegan) >= f.cfg.Turn {
		f.feed.NextNode()
		r.wait = 0
		f.turnBegan = time.Now()
	} else if !f.latest {
		r.wait = 0
	}
	page, err := f.feed.Next(requestCtx, r.wait)
	if err != nil {
		return outcome{}, fmt.Errorf("reading the log from entry %d: %w", f.feed.Known().Size, err)
	}
	if err := f.deliver(ctx, page); err != nil {
		f.feed = nil // It has passed entries that may not be stored.
		f.refusals++
		return outcome{}, err
	}
	return outcome{latest: f.feed.Known().Size == page.Size, waited: r.wait > 0 && len(page.Events) == 0}, nil
}

// resume opens the feed at the sink's position.
func (f *Follower) resume(ctx context.Context) error {
	at, err := f.cfg.Sink.Position(ctx)
	if err != nil {
		return fmt.Errorf("reading the stored position in the log: %w", err)
	}
	f.advance(at.Size, time.Time{})
	var root *ledger.Hash
	if at != (tlog.Checkpoint{Size: at.Size}) {
		root = &at.Root
	}
	f.at = at
	f.tail = nil
	if f.feed, err = f.cfg.Client.Follow(ctx, at.Size, root); err != nil {
		return err
	}
	f.feed.EntriesOnly = f.cfg.EntriesOnly
	for range f.refusals {
		f.feed.NextNode()
	}
	return nil
}

// deliver passes the blocks that a page completes to the sink.
func (f *Follower) deliver(ctx context.Context, page *client.Followed) error {
	f.tail = append(f.tail, page.Events...)
	known := f.feed.Known()
	b := &Batch{End: page.LastBlock, AsOf: page.AsOf, Latest: known.Size == page.Size, Note: page.Note}
	if b.Latest {
		b.End = known
	} else if b.End.Size == 0 {
		return nil
	}
	n := len(f.tail) - int(known.Size-b.End.Size)
	b.Events = f.tail[:n:n]
	f.tail = f.tail[n:]
	if err := f.cfg.Sink.Apply(ctx, b); err != nil {
		return err
	}
	var asOf time.Time
	if b.Latest {
		asOf = b.AsOf
		f.refusals = 0
	}
	f.at = b.End
	f.advance(b.End.Size, asOf)
	return nil
}

func (f *Follower) advance(size uint64, asOf time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if asOf.After(f.state.AsOf) {
		f.state.AsOf = asOf
	}
	if size != f.state.Size {
		close(f.advanced)
		f.state.Size = size
		f.advanced = make(chan struct{})
	}
}

// report records the result of an attempt, and logs it if the follower has begun or ceased to fail.
func (f *Follower) report(err error) {
	f.mu.Lock()
	before := f.state
	f.state.Err = err
	f.mu.Unlock()
	switch {
	case errors.Is(err, ErrAbandoned) && !errors.Is(before.Err, ErrAbandoned):
		f.cfg.Log.Error("cannot follow the log until it is reset", "entries", before.Size, "error", err)
	case err != nil && before.Err == nil:
		f.cfg.Log.Warn("cannot follow the log; retrying", "entries", before.Size, "error", err)
	case err == nil && before.Err != nil:
		f.cfg.Log.Info("following the log again", "entries", before.Size)
	}
}

// ErrStop ends [Read] early, without an error.
var ErrStop = errors.New("stop following the log")

// Read passes the log to apply, from the log index from to its end. It stops at the first error.
func Read(ctx context.Context, c *client.Client, from uint64, apply func(*Batch) error) error {
	err := New(Config{Client: c, Sink: Func(tlog.Checkpoint{Size: from}, apply)}).Sync(ctx)
	if errors.Is(err, ErrStop) {
		return nil
	}
	return err
}

// Func returns a sink that starts at a position, calls apply for each batch, and keeps its position in memory.
func Func(start tlog.Checkpoint, apply func(*Batch) error) Sink { return &funcSink{start, apply} }

type funcSink struct {
	at    tlog.Checkpoint
	apply func(*Batch) error
}

func (s *funcSink) Position(context.Context) (tlog.Checkpoint, error) { return s.at, nil }

func (s *funcSink) Apply(_ context.Context, b *Batch) error {
	if err := s.apply(b); err != nil {
		return err
	}
	s.at = b.End
	return nil
}
