package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/reason"
)

// pendingRevocations tracks the revocations that this node has authenticated and validated but that are not yet final.
// Readers see each of them immediately as a suspension (certificateHold in OCSP).
//
// The node sends each revocation to every member, and every member resubmits it until it is decided, so a leader cannot
// hide it. If the ledger refuses the revocation, the suspension ends. A revocation is on disk before any reader sees it
// (revocationfiles.go), so a restart never retracts an answer.
type pendingRevocations struct {
	mu      sync.Mutex
	of      map[ledger.Hash]*pendingRevocation // by transaction id
	byIndex map[uint64][]*pendingRevocation    // by revoked log index, oldest first
	// bulk holds bulk revocations, oldest first, by the id of their target: a line key, a CA key, an organisation or a
	// device key.
	bulk    map[string][]pendingBulkRevocation
	bytes   int                  // total size of the transactions
	by      map[ledger.Hash]load // capacity used by each key and organisation
	version atomic.Uint64        // increases whenever what readers see changes
}

// pendingRevocation is one accepted transaction that revokes something and is not yet final.
type pendingRevocation struct {
	id        ledger.Hash
	raw       []byte
	weight    uint64        // the transaction's signature weight
	shares    []ledger.Hash // keys and organisations whose capacity it uses; see sharesOf
	indexes   []uint64      // log indexes that it revokes individually
	bulk      []ledger.BulkRevocation
	since     time.Time
	expires   ledger.Millis
	submitted time.Time // when it was last submitted to the orderer
	sent      time.Time // when it was last sent to the other members
	checkedAt uint64    // final height at its last recheck; owned by recheckRevocations
	visible   bool      // its file is durable, so readers may see it
	restored  bool      // it was read from its file when the node started

	ready   time.Time                // since when the ledger would accept it
	led     map[string]time.Duration // leaderTime.total at the time ready; nil after a restart
	blocked bool                     // the ledger would refuse it now, but perhaps not later
}

// size returns the bytes that x counts for. Weight counts as the bytes that take the same share of a block. Small
// revocations could otherwise claim a block each, and queue for so long that the members depose an honest leader.
func (x *pendingRevocation) size() int {
	return max(len(x.raw), int(x.weight)*ledger.MaxBlock/ledger.MaxBlockWeight)
}

// pendingBulkRevocation is a pending bulk revocation of everything that a target published at or after the log index
// from. It also covers what the target publishes while the revocation is pending.
type pendingBulkRevocation struct {
	*pendingRevocation
	from uint64
}

// load is the capacity that the pending revocations of one key or organisation use.
type load struct{ count, bytes, indexes int }

// with returns l with x added the given number of times, which may be negative.
func (l load) with(x *pendingRevocation, times int) load {
	return load{l.count + times, l.bytes + times*x.size(), l.indexes + times*len(x.indexes)}
}

// fair reports whether l is within the share of one key or organisation.
func (l load) fair() bool {
	return l.count <= maxPending/pendingShares && l.bytes <= maxPendingBytes/pendingShares && l.indexes <= maxPendingIndexes/pendingShares
}

// These constants limit the number of pending revocations, their total size in bytes (the same as one lane of the
// orderer's pool), and the number of log entries that they name. The node rejects anything beyond them as busy.
//
// A quarter of each limit is available to one key, to all registered keys of an organisation together, and to all of
// its device keys together. No single party can therefore block revocations by others.
const (
	maxPending          = 1 << 12
	maxPendingBytes     = 64 << 20
	pendingShares       = 4
	maxPendingIndexes   = pendingShares * layout.MaxPendingIndexes
	resubmitInterval    = 2 * time.Second // interval between submissions of a pending revocation
	maxResentPerTick    = 64              // revocations resent to the peers per tick
	maxRecheckedPerTick = 64              // revocations rechecked per tick, plus as many blocked ones
	staleAfter          = 6               // multiple of Config.Withheld after which renewal stops
)

// RevocationPending reports whether a pending revocation covers the certificate at a log index, and since when. The revocation may
// name the certificate, its key, its endorser or its owner. It reads the certificate's record only while a revocation
// of one of the last three kinds is pending.
func (n *Node) RevocationPending(ctx context.Context, index uint64) (since time.Time, pending bool, err error) {
	since, bulk := n.revocations.pendingSince(index)
	if bulk {
		p, err := record.ReadPublication(record.GetterOf(ctx, n), index)
		if err != nil {
			return since, false, fmt.Errorf("reading the endorser of log entry %d: %w", index, err)
		}
		var operator record.OperatorCertificate
		if _, err := record.GetterOf(ctx, n).Into(record.KindOperator, record.PublicationKey(index), &operator); err != nil {
			return since, false, fmt.Errorf("reading the service key of log entry %d: %w", index, err)
		}
		since = n.revocations.bulkRevokedSince(p, operator.Issuer, since)
	}
	return since, !since.IsZero(), nil
}

// PendingVersion returns a counter that changes whenever a result of RevocationPending may have changed.
func (n *Node) PendingVersion() uint64 { return n.revocations.version.Load() }

// pendingSince returns since when a log entry has been individually revoked by a pending revocation, or the zero time.
// It also reports whether any bulk revocation is pending.
func (h *pendingRevocations) pendingSince(index uint64) (since time.Time, bulk bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, x := range h.byIndex[index] {
		since = x.earliest(since)
	}
	return since, len(h.bulk) > 0
}

// bulkRevokedSince returns the earlier of since and the start of any pending bulk revocation that covers p. Such a
// revocation may target p's key, endorser, owner or batch, or the service key of an operator certificate.
func (h *pendingRevocations) bulkRevokedSince(p *record.Publication, service ledger.Hash, since time.Time) time.Time {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, target := range [][]byte{p.Key[:], p.Endorser[:], p.Owner[:], p.Batch, service[:]} {
		for _, c := range h.bulk[string(target)] {
			if c.from <= p.LogIndex {
				since = c.earliest(since)
			}
		}
	}
	return since
}

// rekeysRevokedKey reports whether tx rekeys a device whose current key has a pending revocation. Once that revocation
// is final, only the owner can rekey the device. Rejecting the rekey now keeps a key thief from outrunning the
// revocation.
func (h *pendingRevocations) rekeysRevokedKey(tx *ledger.Parsed) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.bulk) == 0 || h.of[tx.ID] != nil {
		return false
	}
	return slices.ContainsFunc(tx.Bodies, func(b []byte) bool {
		_, args, err := ledger.ParseBody(b)
		step, ok := args.(*ledger.Rekey)
		if err != nil || !ok || len(step.SPKI) == 0 {
			return false
		}
		key := ledger.Sum(step.SPKI) // it differs from the target if the record is unproven
		return len(h.bulk[string(step.Target[:])])+len(h.bulk[string(key[:])]) > 0
	})
}

// earliest returns the earlier of since and the time at which x became pending. It ignores a zero since, and an x that
// is not yet visible.
func (x *pendingRevocation) earliest(since time.Time) time.Time {
	if x.visible && (since.IsZero() || x.since.Before(since)) {
		return x.since
	}
	return since
}

// firstRevocation returns the number of entries and bulk targets that tx revokes, or 0 if another pending revocation covers
// one of them. A transaction with a positive result is exempt from rate limits.
func (n *Node) firstRevocation(head *state.State, tx *ledger.Parsed) (int, error) {
	if !ledger.Revokes(tx) {
		return 0, nil
	}
	indexes, bulk, err := state.Revocations(head, tx, n.now(head), n.stateFacts())
	if _, refused := errors.AsType[*reason.Error](err); refused {
		return 0, nil
	}
	if err != nil || !n.revocations.first(tx.ID, indexes, bulk) {
		return 0, err
	}
	return len(indexes) + len(bulk), nil
}

// first reports whether the transaction is already pending, or overlaps with no pending revocation. An overlap is a log
// entry that both name, or a bulk revocation that a pending one already covers.
func (h *pendingRevocations) first(id ledger.Hash, indexes []uint64, bulk []ledger.BulkRevocation) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.of[id] != nil {
		return true
	}
	return !slices.ContainsFunc(indexes, func(index uint64) bool { return len(h.byIndex[index]) > 0 }) &&
		!slices.ContainsFunc(bulk, func(c ledger.BulkRevocation) bool {
			return slices.ContainsFunc(h.bulk[string(c.Target)], func(pending pendingBulkRevocation) bool { return pending.from <= c.From })
		})
}

// addRevocation records tx as a pending revocation if the ledger would accept it. It returns nil if tx revokes nothing
// or is already pending, and ledger.ErrBusy if a limit is reached. Readers see the revocation once persistRevocation
// has written it.
func (n *Node) addRevocation(ctx context.Context, tx *ledger.Parsed, raw []byte) (*pendingRevocation, error) {
	if !ledger.Revokes(tx) {
		return nil, nil
	}
	var pending *pendingRevocation
	err := n.onTip(ctx, tx, func(t *tip) error {
		head := t.headState(context.WithoutCancel(ctx)) // The check completes even if the client has gone.
		indexes, bulk, err := state.Revocations(head, tx, n.now(head), n.stateFacts())
		if err != nil {
			return err
		}
		if len(indexes)+len(bulk) == 0 {
			return reason.New(reason.NothingChanges, "")
		}
		shares, err := sharesOf(head, tx)
		if err != nil {
			return err
		}
		now := n.cfg.Now()
		x := &pendingRevocation{id: tx.ID, raw: raw, weight: tx.Weight(), shares: shares, indexes: indexes, bulk: bulk,
			since: now, ready: now, expires: tx.Tx.Expires, submitted: now, sent: now, led: n.led.Load().total}
		pending, err = n.revocations.take(x)
		return err
	})
	if _, refused := errors.AsType[*reason.Error](err); refused {
		return nil, nil // it is already committed, or revokes nothing
	}
	// The loop removes a revocation after it has published the result. It may have done so just before take.
	if pending != nil && n.decided(tx.ID) {
		n.removeRevocation(tx.ID)
		return nil, nil
	}
	return pending, err
}

// decided reports whether readers can see the result of a transaction.
func (n *Node) decided(id ledger.Hash) bool {
	_, err := n.Result(n.running, id)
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

// visible reports whether readers can see the transaction as a pending revocation.
func (h *pendingRevocations) visible(id ledger.Hash) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.of[id] != nil && h.of[id].visible
}

// take adds x and returns it. It returns nil if x is already pending, and ledger.ErrBusy if a limit is reached.
func (h *pendingRevocations) take(x *pendingRevocation) (*pendingRevocation, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.of[x.id] != nil {
		return nil, nil
	}
	if len(h.of) >= maxPending || h.bytes+x.size() > maxPendingBytes ||
		len(h.byIndex)+len(x.indexes) > maxPendingIndexes {
		return nil, fmt.Errorf("%w: too many revocations are pending", ledger.ErrBusy)
	}
	for _, who := range x.shares {
		if !h.by[who].with(x, 1).fair() {
			return nil, fmt.Errorf("%w: too many revocations by this key or organisation are pending", ledger.ErrBusy)
		}
	}
	h.add(x)
	return x, nil
}

// restore adds a revocation that was pending before a restart. It skips the limits, which were checked before the
// restart.
func (h *pendingRevocations) restore(x *pendingRevocation) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.add(x)
}

// add indexes x. The caller must hold h.mu.
func (h *pendingRevocations) add(x *pendingRevocation) {
	if h.of == nil {
		h.of, h.byIndex, h.bulk, h.by = map[ledger.Hash]*pendingRevocation{}, map[uint64][]*pendingRevocation{}, map[string][]pendingBulkRevocation{}, map[ledger.Hash]load{}
	}
	h.of[x.id] = x
	h.bytes += x.size()
	for _, who := range x.shares {
		h.by[who] = h.by[who].with(x, 1)
	}
	for _, index := range x.indexes {
		h.byIndex[index] = append(h.byIndex[index], x)
	}
	for _, c := range x.bulk {
		target := string(c.Target)
		if n := len(h.bulk[target]); n > 0 && h.bulk[target][n-1].pendingRevocation == x {
			h.bulk[target][n-1].from = min(h.bulk[target][n-1].from, c.From)
			continue
		}
		h.bulk[target] = append(h.bulk[target], pendingBulkRevocation{x, c.From})
	}
	if x.visible {
		h.version.Add(1)
	}
}

// show makes a durable revocation visible to readers. It returns false if x has been removed in the meantime.
func (h *pendingRevocations) show(x *pendingRevocation) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.of[x.id] != x {
		return false
	}
	x.visible = true
	h.version.Add(1)
	return true
}

// remove removes a revocation whose result is public, or that can no longer succeed. It reports whether the revocation
// was visible to readers.
func (h *pendingRevocations) remove(id ledger.Hash) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	x := h.of[id]
	if x == nil {
		return false
	}
	delete(h.of, id)
	h.bytes -= x.size()
	for _, who := range x.shares {
		if h.by[who] = h.by[who].with(x, -1); h.by[who].count == 0 {
			delete(h.by, who)
		}
	}
	for _, index := range x.indexes {
		without(h.byIndex, index, func(y *pendingRevocation) bool { return y == x })
	}
	for _, c := range x.bulk {
		without(h.bulk, string(c.Target), func(c pendingBulkRevocation) bool { return c.pendingRevocation == x })
	}
	if x.visible {
		h.version.Add(1)
	}
	return x.visible
}

// without removes the matching values from of[key], and deletes the key if none remain.
func without[K comparable, V any](of map[K][]V, key K, its func(V) bool) {
	of[key] = slices.DeleteFunc(of[key], its)
	if len(of[key]) == 0 {
		delete(of, key)
	}
}

// transactions returns the ids of all pending revocations.
func (h *pendingRevocations) transactions() (out []ledger.Hash) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for id := range h.of {
		out = append(out, id)
	}
	return out
}
