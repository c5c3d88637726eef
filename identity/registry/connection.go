package registry

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/mirror"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
	"github.com/quorate-pki/quorate/verify/login"
)

// DefaultMaxAge is the default of Config.MaxAge.
const DefaultMaxAge = 15 * time.Minute

// callTimeout limits how long a write waits for a ledger that is busy. It is shorter than the minute that the service's
// clients wait, so that they learn the cause.
const callTimeout = 50 * time.Second

// maxCached bounds the records that a Connection remembers until the next block.
const maxCached = 1024

// hookName names the registry's records in a mirror.
const hookName = "registry"

// Hook returns the hook that makes a mirror keep the current values of some contracts. A record's key is a
// [record.ContractKey], and its value is the log index of the write in 8 bytes, followed by the contract's value.
func Hook(contracts []string) mirror.Hook {
	apply := func(tx *mirror.Tx, e *mirror.Entry) error {
		w := e.Write
		if w == nil || !slices.Contains(contracts, w.Contract) {
			return nil
		}
		key := record.ContractKey(w.Contract, w.Key)
		if len(w.Value) == 0 {
			return tx.Delete(key)
		}
		return tx.Set(key, append(binary.BigEndian.AppendUint64(nil, e.Index), w.Value...))
	}
	return mirror.Hook{
		Name:     hookName,
		Settings: strings.Join(slices.Sorted(slices.Values(contracts)), ","),
		Apply:    apply,
	}
}

// Config configures a Connection.
type Config struct {
	// Client reaches the ledger. It needs a trust policy.
	Client *client.Client
	// Signer is the operator's service key. It needs the rights call and appoint, and what access.Standard returns.
	Signer ledger.Signer
	// Operator and OperatorID are the short name and the id of the organisation that owns the key.
	Operator   string
	OperatorID ledger.OrgID
	// Contracts names the contracts whose values Get returns.
	Contracts []string
	// Mirror is the local copy, and must have the [Hook] for Contracts. It is kept apart from the SQL database, because
	// it is what that database is checked against. The caller runs and closes it.
	Mirror *mirror.Mirror
	// MaxAge is how long the local copy stays usable without a newer cosigned checkpoint. The default is DefaultMaxAge.
	MaxAge time.Duration
	Now    func() time.Time // the default is time.Now
}

// A Connection is a Ledger that is backed by a real consortium. It is safe for concurrent use.
type Connection struct {
	cfg Config

	mu     sync.Mutex
	state  *mirror.State     // from which the cached records were read
	cached map[string][]byte // One login reads the same few records many times.
}

// New returns a Connection. It contacts no node.
func New(cfg Config) *Connection {
	cfg.MaxAge = cmp.Or(cfg.MaxAge, DefaultMaxAge)
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	return &Connection{cfg: cfg}
}

// Operator implements Ledger.
func (c *Connection) Operator() string { return c.cfg.Operator }

// Check returns reason.RegistryStale if the local copy is too old to be used, or so far ahead of the clock that its
// age is unknown.
func (c *Connection) Check() error {
	switch asOf := c.cfg.Mirror.AsOf(); {
	case asOf.IsZero():
		return reason.New(reason.RegistryStale, "the log has not been read to its end yet")
	case c.cfg.Now().Sub(asOf) > c.cfg.MaxAge, asOf.Sub(c.cfg.Now()) > verify.MaxFuture:
		return reason.New(reason.RegistryStale, "it was last confirmed at %s", asOf.Format(time.RFC3339))
	}
	return nil
}

// Get implements Ledger.
func (c *Connection) Get(contract, key string) ([]byte, error) {
	if err := c.Check(); err != nil {
		return nil, err
	}
	_, value, err := c.get(contract, key)
	return value, err
}

// get returns a value, or nil, and the log index of the entry that wrote it.
func (c *Connection) get(contract, key string) (index uint64, value []byte, err error) {
	if !slices.Contains(c.cfg.Contracts, contract) {
		return 0, nil, fmt.Errorf("the local copy of the ledger does not include contract %s", contract)
	}
	err = c.cfg.Mirror.Read(func(s *mirror.State) error {
		stored, err := c.record(s, record.ContractKey(contract, []byte(key)))
		if err != nil {
			return err
		}
		if len(stored) > 8 {
			index = binary.BigEndian.Uint64(stored)
			value = slices.Clone(stored[8:])
		}
		return nil
	})
	return index, value, err
}

// record returns a record of the hook, or nil. A state never changes, so a cached record is never out of date.
func (c *Connection) record(s *mirror.State, key []byte) ([]byte, error) {
	c.mu.Lock()
	if c.state != s || len(c.cached) >= maxCached {
		c.state = s
		c.cached = map[string][]byte{}
	}
	cached := c.cached
	stored, ok := cached[string(key)]
	c.mu.Unlock()
	if ok {
		return stored, nil
	}
	stored, err := s.Get(hookName, key)
	if err != nil {
		return nil, err
	}
	c.mu.Lock()
	cached[string(key)] = stored
	c.mu.Unlock()
	return stored, nil
}

// Prove implements Ledger.
func (c *Connection) Prove(ctx context.Context, contract, key string) (*login.Evidence, error) {
	index, value, err := c.get(contract, key)
	if err != nil {
		return nil, err
	}
	if value == nil {
		return nil, reason.New(reason.NotFound, "contract %s has no such key", contract)
	}
	status, err := c.cfg.Client.VerifiedStatusAfter(ctx, index, index)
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
	var size uint64      // of a log that includes the calls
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
		limited, cancel := context.WithTimeout(ctx, callTimeout)
		results, err := caller.CallMany(limited, batch)
		cancel()
		if err != nil {
			return nil, err
		}
		for _, r := range results {
			refusals = append(refusals, r.Err())
			size = max(size, r.LogIndex+1)
		}
	}
	if slices.ContainsFunc(refusals, func(err error) bool { return err != nil }) {
		return refusals, c.Refresh(ctx) // The caller may want to read the value that caused a refusal.
	}
	return refusals, c.cfg.Mirror.Await(ctx, size)
}

// Appoint implements Ledger.
func (c *Connection) Appoint(ctx context.Context, appointments ...Appointment) (refusals []error, err error) {
	for batch := range slices.Chunk(appointments, ledger.MaxOperations) {
		var bodies [][]byte
		for _, a := range batch {
			bodies = append(bodies, ledger.EncodeBody(ledger.OpAppoint,
				ledger.Appoint{
					Contract:     a.Contract,
					Organisation: c.cfg.OperatorID,
					Key:          a.Key,
					Role:         a.Role,
					Withdraw:     a.Withdraw,
				}))
		}
		limited, cancel := context.WithTimeout(ctx, callTimeout)
		result, err := c.cfg.Client.Operate(limited, bodies, ledger.EachAlone, c.cfg.Now(), c.cfg.Signer)
		cancel()
		if err != nil {
			return nil, err
		}
		for _, v := range result.Verdicts {
			refusals = append(refusals, (&client.CallResult{Code: v.Code}).Err())
		}
	}
	return refusals, nil
}

// Refresh implements Ledger.
func (c *Connection) Refresh(ctx context.Context) error {
	if c.Check() != nil {
		return c.cfg.Mirror.Sync(ctx)
	}
	_, head, err := c.cfg.Client.Checkpoint(ctx)
	if err != nil {
		return err
	}
	return c.cfg.Mirror.Await(ctx, head.Size)
}
