package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate-pki/quorate/internal/reason"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/state"
)

// Holds: a revocation that this node has authenticated, and that its rules would accept, is shown at once, as a
// suspension, before it is final. It goes to every member, and every member hands it to the orderer until it is
// decided: no leader can keep it from being known. If the ledger refuses it, the hold ends with the refusal. A hold is
// on the disk before anybody is shown it (holdfiles.go), so that no restart takes back what was said.
type holds struct {
	mu      sync.Mutex
	of      map[ledger.Hash]*hold // by transaction
	leaves  map[uint64][]*hold    // by leaf that they name, in order
	cuts    map[string][]heldCut  // by id of who is cut off: a line key, a CA's key, an organisation, or a device's key; in order
	bytes   int                   // of their transactions
	by      map[ledger.Hash]load  // by whose share they take
	version atomic.Uint64         // grows with every change of what is shown
}

type hold struct {
	id     ledger.Hash
	raw    []byte
	shares []ledger.Hash // that it takes of what is held: of the keys that signed it, and of the organisations that answer for those
	leaves []uint64      // that it revokes by name
	cuts   []ledger.CutOff
	since  time.Time
	expiry ledger.Millis
	handed time.Time // to the orderer, the last time
	told   time.Time // to the other members, the last time
	looked uint64    // final height at which it was last looked whether another revoked all this; the loop's alone
	shown  bool      // its file is durable

	ready time.Time                // since when the ledger would accept it
	led   map[string]time.Duration // tenure.by then; nil when that was before a start
	idle  bool                     // the ledger would refuse it, for a reason that may pass
}

// heldCut is that a hold cuts somebody off, from a leaf on. What he has published by the time it is decided is cut off
// as well.
type heldCut struct {
	*hold
	from uint64
}

// load is what the holds of one key, or organisation, take up.
type load struct{ holds, bytes, leaves int }

// with is the load with so many more of a hold.
func (l load) with(x *hold, times int) load {
	return load{l.holds + times, l.bytes + times*len(x.raw), l.leaves + times*len(x.leaves)}
}

// fair says whether it is no more than one may have.
func (l load) fair() bool {
	return l.holds <= maxHolds/holdShares && l.bytes <= maxHeldBytes/holdShares && l.leaves <= maxHeldLeaves/holdShares
}

// maxHolds bounds the transactions held, maxHeldBytes what they have together, as a lane of the orderer's pool, and
// maxHeldLeaves the leaves they name. What is beyond is refused as busy, and nothing is promised. A quarter of each is
// the most that one key has, an organisation's registered keys together, and all its devices' keys: nobody keeps all
// others from revoking.
const (
	maxHolds      = 1 << 12
	maxHeldBytes  = 64 << 20
	holdShares    = 4
	maxHeldLeaves = holdShares * layout.MaxHeldLeaves
	holdAgain     = 2 * time.Second // between handing a held transaction to the orderer
	maxToldEach   = 64              // transactions told to the others again at one tick
	maxLooked     = 64              // transactions judged again at one tick, and as many of those that are idle
	staleAfter    = 6               // times Config.Withheld
)

// Held says since when a published leaf is held, for an accepted revocation that is not final: of its own, of its key,
// or of all that its voucher or its owner vouched for. Only while one of the latter is held does it read who those are.
func (n *Node) Held(ctx context.Context, leaf uint64) (since time.Time, held bool, err error) {
	since, cuts := n.holds.held(leaf)
	if cuts {
		p, err := ledger.ReadPublication(ledger.RecordsOf(ctx, n), leaf)
		if err != nil {
			return since, false, fmt.Errorf("who vouched for leaf %d: %w", leaf, err)
		}
		var operator ledger.OperatorCertificate
		if _, err := ledger.RecordsOf(ctx, n).Into(ledger.RecordOperator, ledger.PublicationKey(leaf), &operator); err != nil {
			return since, false, fmt.Errorf("the service key of leaf %d: %w", leaf, err)
		}
		since = n.holds.cutOff(p, operator.Issuer, since)
	}
	return since, !since.IsZero(), nil
}

// HoldsVersion is another one whenever any Held may have changed.
func (n *Node) HoldsVersion() uint64 { return n.holds.version.Load() }

// held says since when a leaf is held by name, zero when it is not, and whether any cut-off is held.
func (h *holds) held(leaf uint64) (since time.Time, cuts bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, x := range h.leaves[leaf] {
		since = x.first(since)
	}
	return since, len(h.cuts) > 0
}

// cutOff says since when a publication is held that is held by name since then, or not: its key may be revoked before,
// or who vouched for it cut off, or its owner, or the service key of an operator certificate.
func (h *holds) cutOff(p *ledger.PublicationRecord, service ledger.Hash, since time.Time) time.Time {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, target := range [][]byte{p.Key[:], p.Voucher[:], p.Owner[:], p.Batch, service[:]} {
		for _, c := range h.cuts[string(target)] {
			if c.from <= p.Leaf {
				since = c.first(since)
			}
		}
	}
	return since
}

// leadsOn says whether a transaction has a device go on with another key by the word of one that is revoked here and not
// yet by the ledger: once it is there, the owner alone leads on. So whoever stole a key gains nothing from being quick
// while a revocation waits.
func (h *holds) leadsOn(tx *ledger.Parsed) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.cuts) == 0 || h.of[tx.ID] != nil {
		return false
	}
	return slices.ContainsFunc(tx.Bodies, func(b []byte) bool {
		_, args, err := ledger.ParseBody(b)
		step, ok := args.(*ledger.Rekey)
		return err == nil && ok && len(step.SPKI) > 0 && len(h.cuts[string(step.Target[:])]) > 0
	})
}

// first is the earlier of two times since which something is held; zero is none.
func (x *hold) first(since time.Time) time.Time {
	if x.shown && (since.IsZero() || x.since.Before(since)) {
		return x.since
	}
	return since
}

// firstRevocation says whether a transaction revokes something and is the first here to do so, or is held: then no
// limit on its key's transactions stands in its way, on the loop.
func (n *Node) firstRevocation(head *state.State, tx *ledger.Parsed) (bool, error) {
	if !ledger.Revokes(tx) {
		return false, nil
	}
	leaves, cuts, err := state.Revocations(head, tx, n.now(head), n.facts)
	if _, refused := errors.AsType[*reason.Error](err); refused {
		return false, nil
	}
	if err != nil || len(leaves)+len(cuts) == 0 {
		return false, err
	}
	return n.holds.first(tx.ID, leaves, cuts), nil
}

// first says whether a transaction is held, or revokes nothing by name that is held by name, and cuts nobody off from
// where a hold does already.
func (h *holds) first(id ledger.Hash, leaves []uint64, cuts []ledger.CutOff) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.of[id] != nil {
		return true
	}
	return !slices.ContainsFunc(leaves, func(leaf uint64) bool { return len(h.leaves[leaf]) > 0 }) &&
		!slices.ContainsFunc(cuts, func(c ledger.CutOff) bool {
			return slices.ContainsFunc(h.cuts[string(c.Target)], func(held heldCut) bool { return held.from <= c.From })
		})
}

// hold holds what a transaction revokes, if it is one that this node's rules accept; nil if it is none, or is held
// already; ErrBusy if there is no room. It is shown once keepHold has written it.
func (n *Node) hold(ctx context.Context, tx *ledger.Parsed, raw []byte) (*hold, error) {
	if !ledger.Revokes(tx) {
		return nil, nil
	}
	// On the loop from judging to holding: what makes it final comes after, and lifts it. Whoever asked may have gone
	// meanwhile; what is held is written all the same.
	var held *hold
	err := n.run(ctx, func() error {
		head := n.machine.Head()
		leaves, cuts, err := state.Revocations(head, tx, n.now(head), n.facts)
		if err != nil || len(leaves)+len(cuts) == 0 {
			return err
		}
		shares, err := sharesOf(head, tx)
		if err != nil {
			return err
		}
		now := n.cfg.Now()
		x := &hold{id: tx.ID, raw: raw, shares: shares, leaves: leaves, cuts: cuts, since: now, ready: now, expiry: tx.Tx.Expiry, handed: now, told: now, led: n.tenure.by}
		held, err = n.holds.take(x)
		return err
	})
	if _, refused := errors.AsType[*reason.Error](err); refused {
		return nil, nil // committed already, or no more to be
	}
	return held, err
}

// sharesOf are the keys that signed a transaction, and the organisations that answer for them: one share for what their
// registered keys sign, and one for the keys of all their devices, which others may hold.
func sharesOf(on *state.State, tx *ledger.Parsed) ([]ledger.Hash, error) {
	shares := slices.Clone(tx.Tx.Signers)
	for _, key := range tx.Tx.Signers {
		org, err := on.Answerable(key)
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

// shown tells whether what a transaction revokes is shown on hold.
func (h *holds) shown(id ledger.Hash) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.of[id] != nil && h.of[id].shown
}

// take adds a hold and returns it; nil when it is held already, ErrBusy when there is no room.
func (h *holds) take(x *hold) (*hold, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.of[x.id] != nil {
		return nil, nil
	}
	if len(h.of) >= maxHolds || h.bytes+len(x.raw) > maxHeldBytes || len(h.leaves)+len(x.leaves) > maxHeldLeaves {
		return nil, fmt.Errorf("%w: too many revocations are undecided", ledger.ErrBusy)
	}
	for _, who := range x.shares {
		if !h.by[who].with(x, 1).fair() {
			return nil, fmt.Errorf("%w: too many revocations by one key, or of one organisation, are undecided", ledger.ErrBusy)
		}
	}
	h.add(x)
	return x, nil
}

// again adds a hold of before a restart. There was room for all of them together, whatever the order they are read in.
func (h *holds) again(x *hold) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.add(x)
}

// add needs the lock.
func (h *holds) add(x *hold) {
	if h.of == nil {
		h.of, h.leaves, h.cuts, h.by = map[ledger.Hash]*hold{}, map[uint64][]*hold{}, map[string][]heldCut{}, map[ledger.Hash]load{}
	}
	h.of[x.id] = x
	h.bytes += len(x.raw)
	for _, who := range x.shares {
		h.by[who] = h.by[who].with(x, 1)
	}
	for _, leaf := range x.leaves {
		h.leaves[leaf] = append(h.leaves[leaf], x)
	}
	for _, c := range x.cuts {
		target := string(c.Target)
		if n := len(h.cuts[target]); n > 0 && h.cuts[target][n-1].hold == x {
			h.cuts[target][n-1].from = min(h.cuts[target][n-1].from, c.From)
			continue
		}
		h.cuts[target] = append(h.cuts[target], heldCut{x, c.From})
	}
	if x.shown {
		h.version.Add(1)
	}
}

// show shows a hold that is durable; false when it was lifted meanwhile.
func (h *holds) show(x *hold) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.of[x.id] != x {
		return false
	}
	x.shown = true
	h.version.Add(1)
	return true
}

// lift ends the hold of a transaction that is decided, or can be no more. What it decided is public. It reports whether
// it was shown.
func (h *holds) lift(id ledger.Hash) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	x := h.of[id]
	if x == nil {
		return false
	}
	delete(h.of, id)
	h.bytes -= len(x.raw)
	for _, who := range x.shares {
		if h.by[who] = h.by[who].with(x, -1); h.by[who].holds == 0 {
			delete(h.by, who)
		}
	}
	for _, leaf := range x.leaves {
		without(h.leaves, leaf, func(y *hold) bool { return y == x })
	}
	for _, c := range x.cuts {
		without(h.cuts, string(c.Target), func(c heldCut) bool { return c.hold == x })
	}
	if x.shown {
		h.version.Add(1)
	}
	return x.shown
}

// without takes those of a hold out of what is kept by a key.
func without[K comparable, V any](of map[K][]V, key K, its func(V) bool) {
	of[key] = slices.DeleteFunc(of[key], its)
	if len(of[key]) == 0 {
		delete(of, key)
	}
}

// transactions are those that are held.
func (h *holds) transactions() (out []ledger.Hash) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for id := range h.of {
		out = append(out, id)
	}
	return out
}
