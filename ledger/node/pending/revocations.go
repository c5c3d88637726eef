// Package pending tracks the revocations that a member has validated but that are not yet final. Readers see each of
// them at once as a suspension (certificateHold in OCSP).
//
// The member sends each revocation to all others, and every member resubmits it until it is decided, so a leader cannot
// hide it. If the ledger refuses the revocation, the suspension ends. A revocation is on disk before any reader sees
// it, so a restart never retracts an answer.
package pending

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/node/final"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/reason"
)

// Config configures [Revocations]. All fields are required.
type Config struct {
	FS       vfs.FS
	Dir      string // the node's data directory
	Store    *final.Store
	Facts    state.Facts
	Withheld time.Duration // how long a leader may leave a revocation pending
	Now      func() time.Time
	Log      *slog.Logger
}

// Revocations holds the pending revocations of one member. It is safe for concurrent use, unless a method says
// otherwise.
type Revocations struct {
	cfg        Config
	set        set
	leaderTime leaderTime                 // owned by the caller of TickLeader
	led        atomic.Pointer[leaderTime] // its copy as of the last tick
}

// New returns an empty collection. The caller must call [Revocations.Load] next.
func New(cfg Config) *Revocations {
	r := &Revocations{cfg: cfg}
	r.led.Store(new(leaderTime))
	return r
}

// now returns the time that the block after a state would have.
func (r *Revocations) now(after *state.State) ledger.Millis {
	return max(ledger.MillisOf(r.cfg.Now()), after.Channel().Time+1)
}

// Examine returns what tx would revoke after the state head. The argument raw is the encoded tx. A *reason.Error means
// that tx is already committed, or would revoke nothing.
func (r *Revocations) Examine(head *state.State, tx *ledger.Parsed, raw []byte) (*Revocation, error) {
	indexes, bulk, err := state.Revocations(head, tx, r.now(head), r.cfg.Facts)
	if err != nil {
		return nil, err
	}
	if len(indexes)+len(bulk) == 0 {
		return nil, reason.New(reason.NothingChanges, "")
	}
	shares, err := sharesOf(head, tx)
	if err != nil {
		return nil, err
	}
	now := r.cfg.Now()
	return &Revocation{ID: tx.ID, raw: raw, weight: tx.Weight(), Shares: shares, Indexes: indexes, bulk: bulk,
		Since: now, ready: now, Expires: tx.Tx.Expires, submitted: now, sent: now, led: r.led.Load().total}, nil
}

// Take reserves room for x and returns it. Readers see it after [Revocations.Write]. Take returns nil if x is already
// pending, and ledger.ErrBusy if a limit is reached.
func (r *Revocations) Take(x *Revocation) (*Revocation, error) { return r.set.take(x) }

// Visible reports whether readers can see the transaction as a pending revocation.
func (r *Revocations) Visible(id ledger.Hash) bool { return r.set.visible(id) }

// RekeysRevokedKey reports whether tx rekeys a device whose current key has a pending revocation.
func (r *Revocations) RekeysRevokedKey(tx *ledger.Parsed) bool { return r.set.rekeysRevokedKey(tx) }

// Waiting returns the number of unexpired revocations, and the longest time for which a leader could have ordered one.
func (r *Revocations) Waiting() (count int, longest time.Duration) {
	count, _, longest = r.set.undecided(r.cfg.Now())
	return count, longest
}

// Stale reports whether a revocation has waited for so long that the member must not renew its cosignature.
func (r *Revocations) Stale() bool {
	_, waits := r.Waiting()
	return waits > staleAfter*r.cfg.Withheld
}

// RemoveDecided removes the revocations whose results readers can see.
func (r *Revocations) RemoveDecided() {
	for _, id := range r.set.transactions() {
		if r.Decided(id) {
			r.Remove(id)
		}
	}
}

// Covers reports whether a pending revocation covers the certificate at a log index, and since when. The revocation may
// name the certificate, its key, its endorser or its owner. It reads the certificate's record only while a revocation
// of one of the last three kinds is pending.
func (r *Revocations) Covers(ctx context.Context, index uint64) (since time.Time, pending bool, err error) {
	since, bulk := r.set.pendingSince(index)
	if bulk {
		p, err := record.ReadPublication(record.GetterOf(ctx, r.cfg.Store), index)
		if err != nil {
			return since, false, fmt.Errorf("reading the endorser of log entry %d: %w", index, err)
		}
		var operator record.OperatorCertificate
		if _, err := record.GetterOf(ctx, r.cfg.Store).Into(record.KindOperator, record.PublicationKey(index),
			&operator); err != nil {
			return since, false, fmt.Errorf("reading the service key of log entry %d: %w", index, err)
		}
		since = r.set.bulkRevokedSince(p, operator.Issuer, since)
	}
	return since, !since.IsZero(), nil
}

// Version returns a counter that changes whenever a result of Covers may have changed.
func (r *Revocations) Version() uint64 { return r.set.version.Load() }

// First returns the number of entries and bulk targets that tx revokes, or 0 if another pending revocation covers
// one of them. A transaction with a positive result is exempt from rate limits.
func (r *Revocations) First(head *state.State, tx *ledger.Parsed) (int, error) {
	if !ledger.Revokes(tx) {
		return 0, nil
	}
	indexes, bulk, err := state.Revocations(head, tx, r.now(head), r.cfg.Facts)
	if _, refused := errors.AsType[*reason.Error](err); refused {
		return 0, nil
	}
	if err != nil || !r.set.first(tx.ID, indexes, bulk) {
		return 0, err
	}
	return len(indexes) + len(bulk), nil
}

// Decided reports whether readers can see the result of a transaction.
func (r *Revocations) Decided(id ledger.Hash) bool {
	_, err := r.cfg.Store.Result(context.Background(), id)
	return err == nil
}

// sharesOf returns the ids whose capacity a pending revocation uses: the keys that signed tx, and the organisations
// responsible for them. An organisation has one share for its registered keys and a separate one for its device keys,
// which third parties may control.
func sharesOf(on *state.State, tx *ledger.Parsed) ([]ledger.Hash, error) {
	shares := slices.Clone(tx.Tx.Signers)
	for _, key := range tx.Tx.Signers {
		org, err := on.ResponsibleFor(key)
		if err != nil {
			return nil, err
		}
		of := org[:]
		if !on.Registered(key) {
			of = append([]byte("devices of "), of...)
		}
		if share := ledger.Sum(of); !org.IsZero() && !slices.Contains(shares, share) {
			shares = append(shares, share)
		}
	}
	return shares, nil
}
