package client

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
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
	if check, ok := t.ctx.Value(treeCheckKey{}).(func(tlog.Checkpoint) error); ok && err == nil {
		if err = check(v.Checkpoint); err != nil {
			err = untrusted("checking the tree of a proof: %v", err)
			t.wrong.Store(&err)
			return nil, err
		}
	}
	return v, err
}

func (t *following) cosigned(note []byte) (*tlog.Verified, error) {
	v, err := t.c.Verify(note)
	if code, _ := reason.CodeOf(err); code != reason.QuorumNotReached && code != reason.NoLogSignature || t.asked.Swap(true) {
		return v, err
	}
	otherErr := t.c.FollowMembers(t.ctx)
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
	now, trust := c.cfg.Now(), c.Trust()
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
		case err != nil && (known.set > m.Number || known.over || now.Sub(known.learned) >= handoverTime):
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

// FollowMembers fetches the member sets that follow the trust policy's set. The client trusts the last one from then
// on, if an epoch proves that it took effect.
func (c *Client) FollowMembers(ctx context.Context) error {
	_, err := c.followMembers(ctx)
	return err
}

// followMembers is like FollowMembers, and returns a Trust that knows its member set. The result of Client.Trust may
// not, because SetPolicy can run at any time.
func (c *Client) followMembers(ctx context.Context) (*verify.Trust, error) {
	base := c.Trust()
	if err := base.Usable(c.cfg.Now()); err != nil {
		return nil, err
	}
	next, err := c.fetchTrust(ctx, base)
	if code, _ := reason.CodeOf(err); code == reason.MemberSetNotCurrent {
		next, err = c.fetchTrust(ctx, base) // retry once, because the members may have changed between the two requests
	}
	if err != nil {
		return nil, err
	}
	for {
		switch known := c.known.Load(); {
		case known.File() != base.File():
			return c.followMembers(ctx) // The policy was replaced meanwhile.
		case known.Members() != nil && !next.Supersedes(known):
			return known, nil
		case c.known.CompareAndSwap(known, next):
			return next, nil
		}
	}
}

// fetchTrust fetches and verifies the chain from base to the current member set, and the epoch that names that set.
func (c *Client) fetchTrust(ctx context.Context, base *verify.Trust) (*verify.Trust, error) {
	way := &ledger.MemberChain{}
	var err error
	if way.Links, err = c.memberLinks(ctx, beforeSetOf(base)); err != nil {
		return nil, err
	}
	// The policy's own set needs no proof.
	postQuantum := base.File().PostQuantum()
	if len(way.Links) > 1 && !postQuantum {
		if way.Epoch, err = c.get(ctx, c.v1("/epoch")); err != nil {
			return nil, err
		}
	}
	if postQuantum {
		if err := c.addHandovers(ctx, base, way); err != nil {
			return nil, err
		}
	}
	return base.Follow(way)
}

// MemberLinks returns the channel's member sets, oldest first. It starts with the trust policy's set if the policy
// names one. The result is unverified; check it with [verify.Trust] or [ledger.Walk].
func (c *Client) MemberLinks(ctx context.Context) ([]ledger.MemberSetLink, error) {
	return c.memberLinks(ctx, beforeSetOf(c.Trust()))
}

// beforeSetOf returns the record key that precedes the member set of a trust policy, or nil if t names no set.
func beforeSetOf(t *verify.Trust) []byte {
	if t == nil || t.File().Set == nil {
		return nil
	}
	return binary.BigEndian.AppendUint64(nil, t.File().Set.Number-1)
}

// memberLinks returns the member sets whose record keys are greater than after.
func (c *Client) memberLinks(ctx context.Context, after []byte) ([]ledger.MemberSetLink, error) {
	var links []ledger.MemberSetLink
	for rec, err := range c.Records(ctx, record.KindMemberSet, nil, after) {
		if err != nil {
			return nil, err
		}
		var r record.StoredMemberSet
		if err := ledger.Decode(rec.Value, &r); err != nil || len(links) == ledger.MaxMemberLinks {
			return nil, untrusted("the member sets do not decode, or are more than %d", ledger.MaxMemberLinks)
		}
		links = append(links, r.Link())
	}
	if len(links) > 0 {
		return links, nil
	}
	first, err := c.genesisMembers(ctx)
	if err != nil {
		return nil, err
	}
	return []ledger.MemberSetLink{{Document: first, Signatures: []ledger.MemberSignature{}}}, nil
}

// genesisMembers returns the first member-set document from log index 1, unverified.
func (c *Client) genesisMembers(ctx context.Context) (document []byte, err error) {
	check := func(raw []byte) error {
		entry, err := ledger.ParseEntry(raw)
		if err != nil || entry.Op == nil || len(entry.Op.Body) > ledger.MaxBody {
			return untrusted("entry 1 does not bootstrap a consortium")
		}
		_, args, err := ledger.ParseBody(entry.Op.Body)
		genesisOp, ok := args.(*ledger.Consortium)
		if err != nil || !ok {
			return untrusted("entry 1 does not bootstrap a consortium")
		}
		document = genesisOp.MemberSet
		return nil
	}
	_, err = c.ask(ctx, request{method: http.MethodGet, path: c.v1("/entries/1"), check: check})
	return document, err
}

// members fetches the member set of an epoch, and checks it against the epoch's hash.
func (c *Client) members(ctx context.Context, e *verify.Epoch) (*ledger.MemberSet, error) {
	return c.MembersOf(ctx, e.MemberSet, e.Members)
}

// MembersOf fetches the member-set document with the given hash and passes it to proved for verification. Use the
// Members method of the [verify.Epoch] or [verify.VerifiedStatus] that names the hash.
func (c *Client) MembersOf(ctx context.Context, document ledger.Hash, proved func(document []byte) (*ledger.MemberSet, error)) (*ledger.MemberSet, error) {
	return withFailover(c, func() (*ledger.MemberSet, error) {
		links, err := c.MemberLinks(ctx)
		if err != nil {
			return nil, err
		}
		for _, l := range links {
			if ledger.Sum(l.Document) == document {
				return proved(l.Document)
			}
		}
		return proved(links[len(links)-1].Document) // proved reports the mismatch
	})
}

// CurrentMembers returns the current member set and the epoch that proves it. The caller must check the epoch's age. A
// node cannot withhold a newer set, because the epoch names the current one. Afterwards, [Client.Trust] has the chain
// from the trust policy's set.
func (c *Client) CurrentMembers(ctx context.Context) (*ledger.MemberSet, *verify.Epoch, error) {
	type found struct {
		set   *ledger.MemberSet
		epoch *verify.Epoch
	}
	f, err := withFreshest(c, func(f found) time.Time { return f.epoch.AsOf }, func() (found, error) {
		trust, err := c.followMembers(ctx)
		if err != nil {
			return found{}, err
		}
		raw, err := c.get(ctx, c.v1("/epoch"))
		if err != nil {
			return found{}, err
		}
		epoch, err := verify.LastEpoch(c.Following(ctx), raw)
		if err != nil {
			return found{}, err
		}
		set := cmp.Or(c.Trust().Members(), trust.Members())
		if ledger.Sum(ledger.Encode(set)) != epoch.MemberSet {
			return found{}, untrusted("the epoch at entry %d does not name member set %d", epoch.LogIndex, set.Number)
		}
		return found{set, epoch}, nil
	})
	return f.set, f.epoch, err
}

// LastMemberNumber returns the highest number that any member has had, from the verified member sets.
func (c *Client) LastMemberNumber(ctx context.Context) (uint64, error) {
	return withFailover(c, func() (last uint64, err error) {
		sets, err := c.memberSets(ctx)
		for _, m := range sets {
			for _, x := range m.Members {
				last = max(last, x.Number)
			}
		}
		return last, err
	})
}

// memberSets returns all member sets, newest first. The client trusts the newest, and verifies each earlier one by the
// hash in its successor.
func (c *Client) memberSets(ctx context.Context) (out []*ledger.MemberSet, err error) {
	trust, err := c.followMembers(ctx)
	if err != nil {
		return nil, err
	}
	links, err := c.memberLinks(ctx, nil)
	if err != nil {
		return nil, err
	}
	for i := len(links) - 1; i >= 0; i-- {
		m, err := ledger.ParseMemberSet(links[i].Document)
		if err != nil {
			return nil, untrusted("member set: %v", err)
		}
		if len(out) == 0 {
			if now := ledger.Encode(trust.Members()); !bytes.Equal(now, links[i].Document) {
				continue // newer than the trusted set
			}
		} else if ledger.Sum(links[i].Document) != out[len(out)-1].Previous {
			return nil, untrusted("member set %d is not the one before %d", m.Number, out[len(out)-1].Number)
		}
		out = append(out, m)
	}
	if n := len(out); n == 0 || out[n-1].Number != 1 {
		return nil, untrusted("the reported member sets do not link the first set to the trusted one")
	}
	return out, nil
}
