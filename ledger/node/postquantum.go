package node

import (
	"context"
	"fmt"
	"slices"
	"sort"
	"time"

	"github.com/quorate-pki/quorate/internal/share"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/reason"
)

// This file keeps a second view, of the newest checkpoint that a quorum has cosigned with ML-DSA. The node asks its
// peers to cosign its own head, so members need not agree on which checkpoints to sign. None of this runs on the loop.
// docs/decisions/23-post-quantum-proofs.md gives the reasons.

const (
	supersededAfter = time.Minute            // how long after the next block's time a tree may still be called the newest
	roundPause      = 200 * time.Millisecond // shortest pause between two rounds, if a reader waits
	roundInterval   = time.Second            // pause between two rounds otherwise
	readerWait      = 2 * time.Second        // how long a reader waits for ML-DSA cosignatures
)

// postQuantum is the state of post-quantum checkpoints. Node.mu guards all fields but the first two.
type postQuantum struct {
	wake    chan struct{} // asks for the next round
	signing *share.Slots  // concurrency slots for this member's ML-DSA key, by requesting member

	view     *view     // nil until the first round has succeeded
	failing  time.Time // start of the first of the rounds that have failed in a row; zero after a success
	missing  []string  // members without a valid cosignature in the last round
	unproved int       // changes of members that lack an ML-DSA quorum
}

func newPostQuantum() postQuantum {
	return postQuantum{wake: make(chan struct{}, 1), signing: share.NewSlots(inboundPerPeer*2*ledger.MaxMembers, inboundPerPeer)}
}

// collectPostQuantum runs rounds until ctx ends.
func (n *Node) collectPostQuantum(ctx context.Context) {
	defer n.setPostQuantumView(nil)
	var done ledger.Head // the head of the last successful round
	for {
		if v, err := n.acquire(); err == nil {
			if !sameTree(v.head, done) || !v.head.Time.Equal(done.Time) {
				if n.postQuantumRound(ctx, v) {
					done = v.head
				}
			}
			v.release()
		}
		if !sleep(ctx, roundPause, nil) || !sleep(ctx, roundInterval-roundPause, n.pq.wake) {
			return
		}
	}
}

// sleep waits for d or for wake, which may be nil. It returns false if ctx ends first.
func sleep(ctx context.Context, d time.Duration, wake <-chan struct{}) bool {
	select {
	case <-time.After(d):
	case <-wake:
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

func sameTree(a, b ledger.Head) bool { return a.Origin == b.Origin && a.Size == b.Size }

// postQuantumRound asks all members to cosign the checkpoint of v, and publishes the result if a quorum does.
func (n *Node) postQuantumRound(ctx context.Context, v *view) bool {
	began := n.cfg.Now()
	missing, err := n.cosignView(ctx, v)
	n.mu.Lock()
	first := err != nil && n.pq.failing.IsZero()
	if n.pq.missing = missing; err == nil {
		n.pq.failing = time.Time{}
	} else if first {
		n.pq.failing = began
	}
	n.mu.Unlock()
	if first && ctx.Err() == nil {
		n.cfg.Log.Info("waiting for ML-DSA cosignatures", "missing", missing, "err", err)
	}
	return err == nil
}

// cosignView does the work of a round. It returns the members that did not cosign.
func (n *Node) cosignView(ctx context.Context, v *view) (missing []string, err error) {
	cp, classical, err := tlog.ParseNote(v.head.Note)
	if err != nil {
		return nil, err
	}
	set, err := ledger.ParseMemberSet(v.state.Channel().MemberSet)
	if err != nil {
		return nil, err
	}
	t := newTally(cp, set)
	n.gather(ctx, t, set.Names(), func(ctx context.Context, member string) ([]byte, error) {
		if member == n.cfg.Member {
			return n.cosignFinal(ctx, member, v.head.Note)
		}
		return n.exchange.post(ctx, member, pathMLDSA, v.head.Note, tlog.MaxNote)
	})
	// The log signature stays, because other C2SP tools require one.
	logged := slices.DeleteFunc(classical, func(s tlog.Signature) bool { return s.Name != cp.Origin })
	head := v.head
	head.Note = tlog.FormatNote(cp, append(logged, t.signatures()...))
	verified, err := t.policy.Verify(head.Note)
	if err != nil {
		return t.missing(), err
	}
	head.Time = time.Unix(int64(min(verified.Time, lastSecond)), 0).UTC()
	v.refs.Add(1)
	n.setPostQuantumView(&view{head: head, frozen: v.frozen})
	return t.missing(), nil
}

// setPostQuantumView replaces the post-quantum view, and takes over the caller's reference to next.
func (n *Node) setPostQuantumView(next *view) {
	n.mu.Lock()
	old := n.pq.view
	n.pq.view = next
	n.notifyChanged()
	n.mu.Unlock()
	if old != nil {
		old.release()
	}
}

// viewFor returns the view that a reader asked for with [ledger.WithPostQuantum], or else the newest one. The caller
// must release it.
func (n *Node) viewFor(ctx context.Context) (*view, error) {
	if !ledger.WantsPostQuantum(ctx) {
		return n.acquire()
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	v := n.pq.view
	if n.view == nil || n.closing {
		return nil, ledger.ErrStopping
	}
	if v == nil || !sameTree(v.head, n.view.head) {
		select {
		case n.pq.wake <- struct{}{}:
		default:
		}
	}
	if v == nil {
		return nil, reason.New(reason.PostQuantumBehind, "")
	}
	v.refs.Add(1)
	return v, nil
}

// AwaitPostQuantum waits until post-quantum reads see everything that is final now. It gives up after two seconds, and
// at once if the members have already failed to cosign for that long. Such reads then see an older checkpoint, or fail.
func (n *Node) AwaitPostQuantum(ctx context.Context) {
	final, err := n.Head(context.Background()) // ctx may ask for the post-quantum head
	if err != nil || len(n.cfg.MLDSAKeys) == 0 || n.postQuantumHealth().Lag > readerWait.Seconds() {
		return
	}
	ctx, cancel := context.WithTimeout(ledger.WithPostQuantum(ctx), readerWait)
	defer cancel()
	for {
		changed := n.Changed()
		h, err := n.Head(ctx)
		if err == nil && (h.Size > final.Size || sameTree(h, final)) || err == ledger.ErrStopping {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// postQuantumHealth reports how the last rounds went.
func (n *Node) postQuantumHealth() wire.PostQuantumHealth {
	now := n.cfg.Now()
	n.mu.Lock()
	defer n.mu.Unlock()
	h := wire.PostQuantumHealth{Missing: n.pq.missing, Unproved: n.pq.unproved}
	if !n.pq.failing.IsZero() {
		h.Lag = now.Sub(n.pq.failing).Seconds()
	}
	return h
}

// checkFinal checks that cp is a tree of this node's final log, and returns the time for this member's ML-DSA
// cosignature. That time is never later than the one at which a quorum last called the tree the newest. A cosignature
// therefore cannot make an old status look fresh, and it ages while members withhold their renewals.
func (n *Node) checkFinal(ctx context.Context, cp tlog.Checkpoint, note []byte) (set *ledger.MemberSet, at uint64, err error) {
	if err := n.Reached(ctx, cp.Size); err != nil {
		return nil, 0, fmt.Errorf("%w: %w", ledger.ErrBusy, err)
	}
	v, err := n.acquire()
	if err != nil {
		return nil, 0, err
	}
	defer v.release()
	if set, err = ledger.ParseMemberSet(v.state.Channel().MemberSet); err != nil {
		return nil, 0, err
	}
	at = uint64(v.head.Time.Unix())
	if cp == (tlog.Checkpoint{Origin: v.head.Origin, Size: v.head.Size, Root: v.head.Root}) {
		return set, at, nil
	}
	attested, err := verifiedBy(set, note)
	if err != nil {
		return nil, 0, err
	}
	root, err := tlog.TreeRoot(n.tiles, cp.Size)
	if err != nil {
		return nil, 0, err
	}
	if root != cp.Root {
		return nil, 0, reason.New(reason.BadCheckpoint, "this node's log has another root at size %d", cp.Size)
	}
	// Whoever can forge Ed25519 chooses the attested time, so the log itself must limit it too.
	next, err := v.blockWith(cp.Size)
	return set, min(at, attested.Time, uint64(next.Time.Time().Add(supersededAfter).Unix())), err
}

// blockWith returns the block that has the entry at index, or the newest block if none has it.
func (v *view) blockWith(index uint64) (b record.Block, err error) {
	read := func(height int) bool {
		if err == nil {
			_, err = record.Getter(v.record).Into(record.KindHeight, state.Uint64Key(uint64(height)), &b)
		}
		return b.Epoch >= index
	}
	read(sort.Search(int(v.head.Height), read))
	return b, err
}
