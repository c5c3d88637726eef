package node

import (
	"bytes"
	"context"
	"crypto/mldsa"
	"fmt"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

const (
	pathMLDSA = "/peer/1/mldsa"

	gatherTime  = 1500 * time.Millisecond // how long a member may take to answer
	gatherGrace = 250 * time.Millisecond  // how long the others may take once a quorum has answered
	signingPace = roundPause / 2          // how long a request keeps its slot after the answer
)

// A tally holds the valid ML-DSA cosignatures of one member set on one checkpoint.
type tally struct {
	cp     tlog.Checkpoint
	policy *tlog.Policy
	signed map[string]tlog.Signature // by member
}

func newTally(cp tlog.Checkpoint, set *ledger.MemberSet) *tally {
	return &tally{cp, set.PolicyOfKind(true, cp.Log(), 0), map[string]tlog.Signature{}}
}

// add takes the valid new cosignatures from an untrusted note. It verifies at most one line for each member.
func (t *tally) add(note []byte) {
	_, sigs, _ := tlog.ParseNote(note) // a malformed note has none
	for _, w := range t.policy.Witnesses {
		i := slices.IndexFunc(sigs, func(s tlog.Signature) bool { return s.Name == w.Key.Name })
		if _, have := t.signed[w.Name]; have || i < 0 {
			continue
		}
		if _, ok := tlog.VerifyCosignature(t.cp, w.Key, sigs[i]); ok {
			t.signed[w.Name] = sigs[i]
		}
	}
}

// signatures returns the cosignatures in the order of the members.
func (t *tally) signatures() (out []tlog.Signature) {
	for _, w := range t.policy.Witnesses {
		if s, ok := t.signed[w.Name]; ok {
			out = append(out, s)
		}
	}
	return out
}

// missing returns the members that have not cosigned.
func (t *tally) missing() (out []string) {
	for _, w := range t.policy.Witnesses {
		if _, ok := t.signed[w.Name]; !ok {
			out = append(out, w.Name)
		}
	}
	return out
}

// gather asks the members concurrently for notes, and adds them to t. It waits a little longer than for a quorum,
// so that a slightly slower member does not appear to withhold its cosignature.
func (q *postQuantum) gather(
	ctx context.Context, t *tally, members []string, ask func(ctx context.Context, member string) ([]byte, error),
) {
	answers := make(chan []byte, len(members))
	for _, member := range members {
		go func() {
			ctx, cancel := context.WithTimeout(ctx, gatherTime)
			defer cancel()
			note, err := ask(ctx, member)
			if err != nil {
				q.cfg.Log.Debug("no ML-DSA cosignature", "member", member, "err", err)
			}
			answers <- note
		}()
	}
	limit := time.After(gatherTime) // this member's own key may hang
	var grace <-chan time.Time
	for range members {
		select {
		case note := <-answers:
			t.add(note)
		case <-grace:
			return
		case <-limit:
			return
		case <-ctx.Done():
			return
		}
		if grace == nil && len(t.signed) >= t.policy.Quorum {
			grace = time.After(gatherGrace)
		}
	}
}

// cosignFinal cosigns the checkpoint in note for the member that asks, if it is final here. All final checkpoints are
// consistent with each other, so the signer memory need not record this.
func (q *postQuantum) cosignFinal(ctx context.Context, member string, note []byte) ([]byte, error) {
	leave, err := q.signing.Take(member)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ledger.ErrBusy, err)
	}
	defer func() { time.AfterFunc(signingPace, leave) }() // a member can get only twenty signatures per second
	cp, _, err := tlog.ParseNote(note)
	if err != nil {
		return nil, err
	}
	set, at, err := q.checkFinal(ctx, cp, note)
	if err != nil {
		return nil, err
	}
	return q.cosignMLDSA(cp, set, at)
}

// cosignMLDSA returns a note with this member's cosignature, by its ML-DSA key in set. at is in seconds since 1970.
func (q *postQuantum) cosignMLDSA(cp tlog.Checkpoint, set *ledger.MemberSet, at uint64) ([]byte, error) {
	row := set.ByName(q.cfg.Member)
	if row == nil {
		return nil, fmt.Errorf("this member is not in member set %d", set.Number)
	}
	want, _ := set.PostQuantumKey(row)
	for _, key := range slices.Concat(q.cfg.MLDSAKeys, q.cfg.moreKeys()) {
		if public, ok := key.Public().(*mldsa.PublicKey); ok && bytes.Equal(public.Bytes(), want.Public) {
			s, err := tlog.CosignMLDSA(cp, want, at, key)
			if err != nil {
				return nil, err
			}
			return tlog.FormatNote(cp, []tlog.Signature{s}), nil
		}
	}
	return nil, fmt.Errorf("%w: the mldsa key of %s in member set %d", ErrKeys, q.cfg.Member, set.Number)
}
