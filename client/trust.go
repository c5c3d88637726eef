package client

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/quorate-pki/quorate/internal/wallclock"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
)

// memberState is the client's knowledge of member sets. Derived clients share it, so they all stop trusting an old set
// together.
type memberState struct {
	known    atomic.Pointer[verify.Trust] // nil without a policy
	handover atomic.Pointer[handover]     // nil until a newer member set than the policy's is known
}

// following is a checkpoint verifier that may fetch newer member sets once.
type following struct {
	ctx   context.Context
	c     *Client
	asked atomic.Bool
	wrong atomic.Pointer[error] // the first failure of the context's tree check
}

type treeCheckKey struct{}

// WithTreeCheck returns a context in which a client accepts a checkpoint only if check accepts its tree too.
// Cosignatures do not show that two proofs are about the same history, because members may have lost entries and reused
// their indexes.
func WithTreeCheck(ctx context.Context, check func(tlog.Checkpoint) error) context.Context {
	return context.WithValue(ctx, treeCheckKey{}, check)
}

// Following returns a verifier that checks checkpoints against the known member sets, and fetches newer sets if that
// fails. It accepts a new set only with a chain of signatures from the trust policy's set.
//
// Use a new verifier for each response. It fetches at most once, so that a thousand invalid receipts cannot each wait
// for an unresponsive node.
func (c *Client) Following(ctx context.Context) tlog.NoteVerifier { return &following{ctx: ctx, c: c} }

// Verify implements tlog.NoteVerifier.
func (t *following) Verify(note []byte) (*tlog.Verified, error) {
	if err := t.wrong.Load(); err != nil {
		return nil, *err
	}
	v, err := t.cosigned(note)
	if err != nil {
		return nil, err
	}
	if check, ok := t.ctx.Value(treeCheckKey{}).(func(tlog.Checkpoint) error); ok {
		if err = check(v.Checkpoint); err != nil {
			err = untrusted("checking the tree of a proof: %v", err)
			t.wrong.Store(&err)
			return nil, err
		}
	}
	return v, nil
}

func (t *following) cosigned(note []byte) (*tlog.Verified, error) {
	v, err := t.c.Verify(note)
	code, _ := reason.CodeOf(err)
	if code != reason.QuorumNotReached && code != reason.NoLogSignature || t.asked.Swap(true) {
		return v, err
	}
	otherErr := t.c.Members().Follow(t.ctx)
	if code, _ := reason.CodeOf(otherErr); code == reason.MemberSetNotCurrent || code == reason.HandoverUnproved {
		return nil, fmt.Errorf("looking for newer member sets: %w", otherErr)
	}
	if otherErr != nil {
		return nil, fmt.Errorf("%w (looking for newer member sets: %v)", err, otherErr)
	}
	return t.c.Verify(note)
}

// handoverTime is how long a client may accept the previous member set after it has learned of a new one.
const handoverTime = time.Hour

// handover tracks the transition to the newest member set.
type handover struct {
	set     uint64    // number of the newest set
	learned time.Time // when the client learned of it
	over    bool      // a quorum of it has cosigned, so the previous set is no longer accepted
}

// Verify implements [tlog.NoteVerifier] with the known member sets, without contacting a node. It fails once the trust
// policy has expired.
//
// Verify accepts the previous member set until it has seen a quorum of the newest set cosign, and for at most an hour.
// The limit is needed because anyone with former members' keys could sign checkpoints with the current time.
func (c *Client) Verify(note []byte) (*tlog.Verified, error) {
	now := c.cfg.Now()
	trust := c.Trust()
	if err := trust.Usable(now); err != nil {
		return nil, err
	}
	v, err := trust.Verify(note)
	m := trust.Members()
	if m == nil {
		return v, err // the trust policy's own set has no predecessor
	}
	for {
		known := c.handover.Load()
		switch {
		case known == nil || known.set < m.Number:
			if next := (&handover{m.Number, now, err == nil}); !c.handover.CompareAndSwap(known, next) {
				continue
			}
		case err == nil && known.set == m.Number && !known.over:
			c.handover.CompareAndSwap(known, &handover{known.set, known.learned, true})
		case err != nil && (known.set > m.Number || known.over || wallclock.Age(known.learned, now) >= handoverTime):
			return nil, err
		}
		break
	}
	if err == nil {
		return v, nil
	}
	return trust.VerifyHandover(note)
}

// Trust returns the trust policy with the verified member sets that follow it, or nil if the client has no policy.
func (c *Client) Trust() *verify.Trust { return c.known.Load() }
