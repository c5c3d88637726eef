package registry

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/client"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

// DefaultMaxAge is the default of Config.MaxAge.
const DefaultMaxAge = 15 * time.Minute

const (
	longPoll   = 2 * time.Second        // how long a node may delay its answer while it waits for new entries
	pause      = 100 * time.Millisecond // between updates, so that a busy log is read in pages
	retryPause = time.Second            // after a failed update
)

// Config configures a Connection.
type Config struct {
	// Client reaches the ledger. It needs a trust policy.
	Client *client.Client
	// Signer is the operator's service key. It needs the rights to call contracts and to appoint.
	Signer ledger.Signer
	// Operator and OperatorID are the short name and the id of the organisation that owns the key.
	Operator   string
	OperatorID ledger.OrgID
	// Contracts names the contracts whose values Get returns.
	Contracts []string
	// Path is the file of the local copy, which is created if it is missing. Each process needs its own. It is kept
	// apart from the SQL database, because it is what that database is checked against.
	Path string
	// MaxAge is how long the local copy stays usable without a newer cosigned checkpoint. The default is DefaultMaxAge.
	MaxAge time.Duration
	Logger *slog.Logger     // may be nil
	Now    func() time.Time // the default is time.Now
}

// A Connection is a Ledger that is backed by a real consortium. It is safe for concurrent use.
type Connection struct {
	cfg      Config
	copy     *localCopy
	position atomic.Pointer[position]

	turn chan struct{}    // holds a token while a goroutine reads the log
	feed *client.Follower // at position.Size, or nil; guarded by turn
}

// Open opens the local copy without contacting a node. The caller should then start Run.
func Open(cfg Config) (*Connection, error) {
	cfg.MaxAge = cmp.Or(cfg.MaxAge, DefaultMaxAge)
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	local, err := openCopy(cfg.Path, cfg.Contracts)
	if err != nil {
		return nil, fmt.Errorf("opening the local copy of the ledger %s: %w", cfg.Path, err)
	}
	c := &Connection{cfg: cfg, copy: local, turn: make(chan struct{}, 1)}
	c.position.Store(new(local.saved))
	return c, nil
}

// Close closes the local copy. Run must have returned.
func (c *Connection) Close() error { return c.copy.db.Close() }

// Operator implements Ledger.
func (c *Connection) Operator() string { return c.cfg.Operator }

// Check returns reason.RegistryStale if the local copy is too old to be used.
func (c *Connection) Check() error {
	switch asOf := c.position.Load().AsOf; {
	case asOf.IsZero():
		return reason.New(reason.RegistryStale, "the log has not been read to its end yet")
	case c.cfg.Now().Sub(asOf) > c.cfg.MaxAge:
		return reason.New(reason.RegistryStale, "it was last confirmed at %s", asOf.Format(time.RFC3339))
	}
	return nil
}

// Get implements Ledger.
func (c *Connection) Get(contract, key string) ([]byte, error) {
	if err := c.Check(); err != nil {
		return nil, err
	}
	_, value, err := c.copy.get(contract, key)
	return value, err
}

// Prove implements Ledger.
func (c *Connection) Prove(ctx context.Context, contract, key string) (*login.Evidence, error) {
	index, value, err := c.copy.get(contract, key)
	if err != nil {
		return nil, err
	}
	if value == nil {
		return nil, reason.New(reason.NotFound, "contract %s has no such key", contract)
	}
	status, err := c.cfg.Client.StandingAfter(ctx, index, index)
	if err != nil {
		return nil, err
	}
	receipt, err := c.cfg.Client.Receipt(ctx, index)
	if err != nil {
		return nil, err
	}
	return &login.Evidence{Receipt: string(receipt), Status: string(status.Proof)}, nil
}

// Call implements Ledger.
func (c *Connection) Call(ctx context.Context, calls ...Call) ([]error, error) {
	var refusals []error
	var last uint64
	for len(calls) > 0 { // All calls of a transaction have the same work limit.
		caller := client.Caller{Client: c.cfg.Client, Signer: c.cfg.Signer, Work: cmp.Or(calls[0].Work, DefaultWork)}
		var batch []*ledger.Call
		for ; len(calls) > 0 && cmp.Or(calls[0].Work, DefaultWork) == caller.Work; calls = calls[1:] {
			call, err := client.NewCall(calls[0].Contract, calls[0].Command, "", calls[0].Arguments)
			if err != nil {
				return nil, err
			}
			batch = append(batch, call)
		}
		results, err := caller.CallMany(ctx, batch)
		if err != nil {
			return nil, err
		}
		for _, r := range results {
			refusals, last = append(refusals, r.Err()), max(last, r.Leaf)
		}
	}
	if slices.ContainsFunc(refusals, func(err error) bool { return err != nil }) {
		return refusals, c.Refresh(ctx) // The caller may want to read the value that caused a refusal.
	}
	return refusals, c.await(ctx, last)
}

// Appoint implements Ledger.
func (c *Connection) Appoint(ctx context.Context, appointments ...Appointment) (refusals []error, err error) {
	for batch := range slices.Chunk(appointments, ledger.MaxOperations) {
		var bodies [][]byte
		for _, a := range batch {
			bodies = append(bodies, ledger.EncodeBody(ledger.OpAppoint,
				ledger.Appoint{Contract: a.Contract, Organisation: c.cfg.OperatorID, Key: a.Key, Role: a.Role, Withdraw: a.Withdraw}))
		}
		result, err := c.cfg.Client.Operate(ctx, bodies, ledger.EachAlone, c.cfg.Now(), c.cfg.Signer)
		if err != nil {
			return nil, err
		}
		for _, v := range result.Verdicts {
			refusals = append(refusals, (&client.CallResult{Code: v.Code}).Err())
		}
	}
	return refusals, nil
}

// Run keeps the local copy current until ctx ends. It retries after every failure, and logs the first of a series.
func (c *Connection) Run(ctx context.Context) {
	for failing := false; ; {
		err := c.update(ctx, longPoll, nil)
		delay := pause
		switch {
		case ctx.Err() != nil:
			return
		case err != nil:
			if !failing {
				c.cfg.Logger.Warn("cannot follow the ledger; logins use the local copy", "max_age", c.cfg.MaxAge, "error", err)
			}
			delay = retryPause
		case failing:
			c.cfg.Logger.Info("the local copy of the ledger is current again")
		}
		failing = err != nil
		select {
		case <-ctx.Done():
			return
		case <-time.After(delay):
		}
	}
}

// Refresh implements Ledger.
func (c *Connection) Refresh(ctx context.Context) error {
	_, head, err := c.cfg.Client.Checkpoint(ctx)
	if err != nil {
		return err
	}
	if c.Check() != nil {
		return c.update(ctx, 0, nil)
	}
	return c.await(ctx, head.Size-1)
}

// await returns when the local copy includes the block of the entry with this index. An index of 0 waits for nothing.
func (c *Connection) await(ctx context.Context, index uint64) error {
	done := func() bool { return index == 0 || c.position.Load().Complete > index }
	for !done() {
		if err := c.update(ctx, longPoll, done); err != nil {
			return err
		}
	}
	return nil
}

// update waits for its turn and then reads the log to its end, unless done is set and reports that this is needless.
func (c *Connection) update(ctx context.Context, wait time.Duration, done func() bool) error {
	select {
	case c.turn <- struct{}{}:
		defer func() { <-c.turn }()
	case <-ctx.Done():
		return ctx.Err()
	}
	if done != nil && done() {
		return nil
	}
	if c.Check() != nil {
		wait = 0
	}
	for ; ; wait = 0 {
		at, err := c.readPage(ctx, wait)
		if err != nil {
			return fmt.Errorf("reading the log from entry %d: %w", c.position.Load().Size, err)
		}
		if at.Complete == at.Size {
			return nil
		}
	}
}

// readPage applies the next page of the log to the local copy.
func (c *Connection) readPage(ctx context.Context, wait time.Duration) (at position, err error) {
	at = *c.position.Load()
	if c.feed == nil {
		var root *ledger.Hash
		if at.Size > 0 {
			root = &at.Root
		}
		if c.feed, err = c.cfg.Client.Follow(ctx, at.Size, root); err != nil {
			return at, err
		}
	}
	page, err := c.feed.Next(ctx, wait)
	if err != nil {
		return at, err
	}
	at.Size, at.Root = c.feed.Known().Size, c.feed.Known().Root
	if at.Size == page.Size {
		at.Complete = at.Size
		if page.AsOf.After(at.AsOf) { // A node that is behind must not turn the time back.
			at.AsOf = page.AsOf
		}
	}
	if err := c.copy.apply(page.Events, at); err != nil {
		c.feed = nil // It has passed entries that were not stored.
		return at, err
	}
	c.position.Store(new(at))
	return at, nil
}
