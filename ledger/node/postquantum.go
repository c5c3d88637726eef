package node

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/quorate-pki/quorate/internal/share"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/node/final"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/reason"
)

// This file keeps a second view, of the newest checkpoint that a quorum has cosigned with ML-DSA. The node asks its
// peers to cosign its own head, so members need not agree on which checkpoints to sign. None of this runs on the loop.
// docs/decisions/23-post-quantum-proofs.md gives the reasons.

const (
	// how long after the next block's time a tree may still be called the newest
	supersededAfter = time.Minute
	roundPause      = 200 * time.Millisecond // shortest pause between two rounds, if a reader waits
	roundInterval   = time.Second            // pause between two rounds otherwise
	readerWait      = 2 * time.Second        // how long a reader waits for ML-DSA cosignatures
)

// postQuantum collects ML-DSA cosignatures on checkpoints and handovers. It is safe for concurrent use.
type postQuantum struct {
	cfg    *Config
	store  *final.Store
	roster *roster
	peers  *peers

	signing *share.Slots // concurrency slots for this member's ML-DSA key, by requesting member

	mu       sync.Mutex // guards the fields below
	failing  time.Time  // start of the first of the rounds that have failed in a row; zero after a success
	missing  []string   // members without a valid cosignature in the last round
	unproved int        // changes of members that lack an ML-DSA quorum
}

// collect runs rounds until ctx ends.
func (q *postQuantum) collect(ctx context.Context) {
	defer q.store.PublishPostQuantum(nil)
	var done ledger.Head // the head of the last successful round
	for {
		if v, err := q.store.Acquire(); err == nil {
			if !final.SameTree(v.Head, done) || !v.Head.Time.Equal(done.Time) {
				if q.round(ctx, v) {
					done = v.Head
				}
			}
			v.Release()
		}
		if !sleep(ctx, roundPause, nil) || !sleep(ctx, roundInterval-roundPause, q.store.PostQuantumWanted()) {
			return
		}
	}
}

// round asks all members to cosign the checkpoint of v, and publishes the result if a quorum does.
func (q *postQuantum) round(ctx context.Context, v *final.View) bool {
	began := q.cfg.Now()
	missing, err := q.cosignView(ctx, v)
	q.mu.Lock()
	first := err != nil && q.failing.IsZero()
	q.missing = missing
	if err == nil {
		q.failing = time.Time{}
	} else if first {
		q.failing = began
	}
	q.mu.Unlock()
	if first && ctx.Err() == nil {
		q.cfg.Log.Info("waiting for ML-DSA cosignatures", "missing", missing, "err", err)
	}
	return err == nil
}

// cosignView does the work of a round. It returns the members that did not cosign.
func (q *postQuantum) cosignView(ctx context.Context, v *final.View) (missing []string, err error) {
	cp, classical, err := tlog.ParseNote(v.Head.Note)
	if err != nil {
		return nil, err
	}
	set, err := ledger.ParseMemberSet(v.State.Channel().MemberSet)
	if err != nil {
		return nil, err
	}
	t := newTally(cp, set)
	q.gather(ctx, t, set.Names(), func(ctx context.Context, member string) ([]byte, error) {
		if member == q.cfg.Member {
			return q.cosignFinal(ctx, member, v.Head.Note)
		}
		return q.peers.post(ctx, member, pathMLDSA, v.Head.Note, tlog.MaxNote)
	})
	// The log signature stays, because other C2SP tools require one.
	logged := slices.DeleteFunc(classical, func(s tlog.Signature) bool { return s.Name != cp.Origin })
	head := v.Head
	head.Note = tlog.FormatNote(cp, append(logged, t.signatures()...))
	verified, err := t.policy.Verify(head.Note)
	if err != nil {
		return t.missing(), err
	}
	head.Time = time.Unix(int64(min(verified.Time, lastSecond)), 0).UTC()
	v.Retain()
	q.store.PublishPostQuantum(v.Under(head))
	return t.missing(), nil
}

// await implements Member.AwaitPostQuantum.
func (q *postQuantum) await(ctx context.Context) {
	newest, err := q.store.Head(context.Background()) // ctx may ask for the post-quantum head
	if err != nil || len(q.cfg.MLDSAKeys) == 0 || q.health().Lag > readerWait.Seconds() {
		return
	}
	ctx, cancel := context.WithTimeout(ledger.WithPostQuantum(ctx), readerWait)
	defer cancel()
	for {
		changed := q.store.Changed()
		h, err := q.store.Head(ctx)
		if err == nil && (h.Size > newest.Size || final.SameTree(h, newest)) || err == ledger.ErrStopping {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// health reports how the last rounds went.
func (q *postQuantum) health() wire.PostQuantumHealth {
	now := q.cfg.Now()
	q.mu.Lock()
	defer q.mu.Unlock()
	h := wire.PostQuantumHealth{Missing: q.missing, Unproved: q.unproved}
	if !q.failing.IsZero() {
		h.Lag = now.Sub(q.failing).Seconds()
	}
	return h
}

// checkFinal checks that cp is a tree of this node's final log, and returns the time for this member's ML-DSA
// cosignature. That time is never later than the one at which a quorum last called the tree the newest. A cosignature
// therefore cannot make an old status look fresh, and it ages while members withhold their renewals.
func (q *postQuantum) checkFinal(
	ctx context.Context, cp tlog.Checkpoint, note []byte,
) (set *ledger.MemberSet, at uint64, err error) {
	if err := q.store.Reached(ctx, cp.Size); err != nil {
		return nil, 0, fmt.Errorf("%w: %w", ledger.ErrBusy, err)
	}
	v, err := q.store.Acquire()
	if err != nil {
		return nil, 0, err
	}
	defer v.Release()
	if set, err = ledger.ParseMemberSet(v.State.Channel().MemberSet); err != nil {
		return nil, 0, err
	}
	at = uint64(v.Head.Time.Unix())
	if cp == (tlog.Checkpoint{Origin: v.Head.Origin, Size: v.Head.Size, Root: v.Head.Root}) {
		return set, at, nil
	}
	attested, err := final.VerifyBy(set, note)
	if err != nil {
		return nil, 0, err
	}
	root, err := tlog.TreeRoot(q.store.Tiles(), cp.Size)
	if err != nil {
		return nil, 0, err
	}
	if root != cp.Root {
		return nil, 0, reason.New(reason.BadCheckpoint, "this node's log has another root at size %d", cp.Size)
	}
	// An attacker who can forge Ed25519 chooses the attested time, so the log itself must limit it too.
	next, err := v.BlockWith(cp.Size)
	if err != nil {
		return nil, 0, err
	}
	return set, min(at, attested.Time, uint64(next.Time.Time().Add(supersededAfter).Unix())), nil
}
