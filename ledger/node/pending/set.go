package pending

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/record"
)

// set indexes the pending revocations in memory, and enforces their limits. It is safe for concurrent use.
type set struct {
	mu      sync.Mutex
	of      map[ledger.Hash]*Revocation // by transaction id
	byIndex map[uint64][]*Revocation    // by revoked log index, oldest first
	// bulk holds bulk revocations, oldest first, by the id of their target: a line key, a CA key, an organisation or a
	// device key.
	bulk    map[string][]bulkRevocation
	bytes   int                  // total size of the transactions
	by      map[ledger.Hash]load // capacity used by each key and organisation
	version atomic.Uint64        // increases whenever what readers see changes
}

// Revocation is one accepted transaction that revokes something and is not yet final.
type Revocation struct {
	ID        ledger.Hash
	raw       []byte
	weight    uint64        // the transaction's signature weight
	Shares    []ledger.Hash // keys and organisations whose capacity it uses; see sharesOf
	Indexes   []uint64      // log indexes that it revokes individually
	bulk      []ledger.BulkRevocation
	Since     time.Time
	Expires   ledger.Millis
	submitted time.Time // when it was last submitted to the orderer
	sent      time.Time // when it was last sent to the other members
	checkedAt uint64    // final height at its last recheck; owned by Recheck
	visible   bool      // its file is durable, so readers may see it
	restored  bool      // it was read from its file when the node started

	ready   time.Time                // since when the ledger would accept it
	led     map[string]time.Duration // leaderTime.total at the time ready; nil after a restart
	blocked bool                     // the ledger would refuse it now, but perhaps not later
}

// size returns the bytes that x counts for. Weight counts as the bytes that take the same share of a block. Small
// revocations could otherwise claim a block each, and queue for so long that the members depose an honest leader.
func (x *Revocation) size() int {
	return max(len(x.raw), int(x.weight)*ledger.MaxBlock/ledger.MaxBlockWeight)
}

// bulkRevocation is a pending bulk revocation of everything that a target published at or after the log index
// from. It also covers what the target publishes while the revocation is pending.
type bulkRevocation struct {
	*Revocation
	from uint64
}

// load is the capacity that the pending revocations of one key or organisation use.
type load struct{ count, bytes, indexes int }

// with returns l with x added the given number of times, which may be negative.
func (l load) with(x *Revocation, times int) load {
	return load{l.count + times, l.bytes + times*x.size(), l.indexes + times*len(x.Indexes)}
}

// fair reports whether l is within the share of one key or organisation.
func (l load) fair() bool {
	return l.count <= maxPending/pendingShares && l.bytes <= maxPendingBytes/pendingShares &&
		l.indexes <= maxPendingIndexes/pendingShares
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

// pendingSince returns since when a log entry has been individually revoked by a pending revocation, or the zero time.
// It also reports whether any bulk revocation is pending.
func (h *set) pendingSince(index uint64) (since time.Time, bulk bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, x := range h.byIndex[index] {
		since = x.earliest(since)
	}
	return since, len(h.bulk) > 0
}

// bulkRevokedSince returns the earlier of since and the start of any pending bulk revocation that covers p. Such a
// revocation may target p's key, endorser, owner or batch, or the service key of an operator certificate.
func (h *set) bulkRevokedSince(p *record.Publication, service ledger.Hash, since time.Time) time.Time {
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
func (h *set) rekeysRevokedKey(tx *ledger.Parsed) bool {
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
func (x *Revocation) earliest(since time.Time) time.Time {
	if x.visible && (since.IsZero() || x.Since.Before(since)) {
		return x.Since
	}
	return since
}

// first reports whether the transaction is already pending, or overlaps with no pending revocation. An overlap is a log
// entry that both name, or a bulk revocation that a pending one already covers.
func (h *set) first(id ledger.Hash, indexes []uint64, bulk []ledger.BulkRevocation) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.of[id] != nil {
		return true
	}
	return !slices.ContainsFunc(indexes, func(index uint64) bool { return len(h.byIndex[index]) > 0 }) &&
		!slices.ContainsFunc(bulk, func(c ledger.BulkRevocation) bool {
			return slices.ContainsFunc(h.bulk[string(c.Target)], func(pending bulkRevocation) bool {
				return pending.from <= c.From
			})
		})
}

// visible reports whether readers can see the transaction as a pending revocation.
func (h *set) visible(id ledger.Hash) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.of[id] != nil && h.of[id].visible
}

// take adds x and returns it. It returns nil if x is already pending, and ledger.ErrBusy if a limit is reached.
func (h *set) take(x *Revocation) (*Revocation, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.of[x.ID] != nil {
		return nil, nil
	}
	if len(h.of) >= maxPending || h.bytes+x.size() > maxPendingBytes ||
		len(h.byIndex)+len(x.Indexes) > maxPendingIndexes {
		return nil, fmt.Errorf("%w: too many revocations are pending", ledger.ErrBusy)
	}
	for _, who := range x.Shares {
		if !h.by[who].with(x, 1).fair() {
			return nil, fmt.Errorf("%w: too many revocations by this key or organisation are pending", ledger.ErrBusy)
		}
	}
	h.add(x)
	return x, nil
}

// restore adds a revocation that was pending before a restart. It skips the limits, which were checked before the
// restart.
func (h *set) restore(x *Revocation) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.add(x)
}

// add indexes x. The caller must hold h.mu.
func (h *set) add(x *Revocation) {
	if h.of == nil {
		h.of, h.byIndex, h.bulk, h.by = map[ledger.Hash]*Revocation{}, map[uint64][]*Revocation{},
			map[string][]bulkRevocation{}, map[ledger.Hash]load{}
	}
	h.of[x.ID] = x
	h.bytes += x.size()
	for _, who := range x.Shares {
		h.by[who] = h.by[who].with(x, 1)
	}
	for _, index := range x.Indexes {
		h.byIndex[index] = append(h.byIndex[index], x)
	}
	for _, c := range x.bulk {
		target := string(c.Target)
		if n := len(h.bulk[target]); n > 0 && h.bulk[target][n-1].Revocation == x {
			h.bulk[target][n-1].from = min(h.bulk[target][n-1].from, c.From)
			continue
		}
		h.bulk[target] = append(h.bulk[target], bulkRevocation{x, c.From})
	}
	if x.visible {
		h.version.Add(1)
	}
}

// show makes a durable revocation visible to readers. It returns false if x has been removed in the meantime.
func (h *set) show(x *Revocation) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.of[x.ID] != x {
		return false
	}
	x.visible = true
	h.version.Add(1)
	return true
}

// remove removes a revocation whose result is public, or that can no longer succeed. It reports whether the revocation
// was visible to readers.
func (h *set) remove(id ledger.Hash) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	x := h.of[id]
	if x == nil {
		return false
	}
	delete(h.of, id)
	h.bytes -= x.size()
	for _, who := range x.Shares {
		if h.by[who] = h.by[who].with(x, -1); h.by[who].count == 0 {
			delete(h.by, who)
		}
	}
	for _, index := range x.Indexes {
		without(h.byIndex, index, func(y *Revocation) bool { return y == x })
	}
	for _, c := range x.bulk {
		without(h.bulk, string(c.Target), func(c bulkRevocation) bool { return c.Revocation == x })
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
func (h *set) transactions() (out []ledger.Hash) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for id := range h.of {
		out = append(out, id)
	}
	return out
}

// due returns the revocations to resubmit, oldest first, and the ids of the expired ones.
func (h *set) due(now time.Time) (again []*Revocation, over []ledger.Hash) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for id, x := range h.of {
		if x.Expires <= ledger.MillisOf(now) {
			if x.expired(now) {
				over = append(over, id)
			}
			continue
		}
		if now.Sub(x.submitted) >= resubmitInterval {
			x.submitted = now
			again = append(again, x)
		}
	}
	slices.SortFunc(again, func(a, b *Revocation) int { return a.Since.Compare(b.Since) })
	return again, over
}

// undecided returns the number of unexpired pending revocations. It also returns a copy of the waiting times of the one
// that a leader could have ordered earliest, or nil, and how long that one has waited. Expired transactions do not
// count, because no leader can order them.
func (h *set) undecided(now time.Time) (count int, oldest *Revocation, waits time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, x := range h.of {
		if x.Expires > ledger.MillisOf(now) {
			count++
			if !x.blocked && (oldest == nil || x.ready.Before(oldest.ready)) {
				oldest = &Revocation{ready: x.ready, led: x.led}
			}
		}
	}
	return count, oldest, oldest.waited(now)
}

// waited returns for how long a leader has been able to order x.
func (x *Revocation) waited(now time.Time) time.Duration {
	if x == nil {
		return 0
	}
	return now.Sub(x.ready)
}

// setBlocked records whether the ledger would refuse x now. When x becomes unblocked, its waiting time starts again.
func (h *set) setBlocked(x *Revocation, idle bool, now time.Time, led map[string]time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if x.blocked && !idle {
		x.ready, x.led = now, led
	}
	x.blocked = idle
}

// expired reports whether no block can include the transaction any more, even allowing for clock skew.
func (x *Revocation) expired(now time.Time) bool {
	return x.Expires+ledger.MaxTimeAhead < ledger.MillisOf(now)
}
