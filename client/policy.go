package client

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
)

// A Membership is the verified state of a channel's members.
type Membership struct {
	Set   *ledger.MemberSet
	Epoch *verify.Epoch       // names Set
	Chain *ledger.MemberChain // leads from the client's trust policy to Set

	postQuantum bool // the kind of the client's trust policy
}

// Policy returns the trust policy for the current members and log, of the same kind as the client's.
// It lasts for the time valid from the time issued.
func (m *Membership) Policy(issued time.Time, valid time.Duration) *tlog.Policy {
	p := m.Set.PolicyOfKind(m.postQuantum, m.Epoch.Tree().Log(), 0)
	p.SetValidity(issued, valid)
	return p
}

// Membership returns the evidence for renewing a trust policy. It succeeds only if a quorum of the current members
// attested to the state within maxAge. Otherwise the error usually has the code reason.Stale
// or reason.QuorumNotReached.
//
// Membership asks all nodes, so that one node cannot hide a change, not even with the keys of former members. After the
// first valid answer, it gives the others the time wait.
func (ms Members) Membership(ctx context.Context, maxAge, wait time.Duration) (*Membership, error) {
	nodes := ms.c.Each()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	receipts := make([][]byte, len(nodes))
	errs := make([]error, len(nodes))
	var wg sync.WaitGroup
	var first sync.Once
	for i, one := range nodes {
		wg.Go(func() {
			receipts[i], errs[i] = one.Members().currentEpoch(ctx, maxAge)
			if errs[i] == nil {
				first.Do(func() { time.AfterFunc(wait, cancel) })
			}
		})
	}
	wg.Wait()
	// The answers are verified again, because a later one may have proved a newer member set.
	trust := ms.c.Trust()
	var newest *Membership
	for i, receipt := range receipts {
		if receipt == nil {
			continue
		}
		var m *Membership
		m, errs[i] = membershipAt(trust, receipt, ms.c.cfg.Now(), maxAge)
		if errs[i] == nil && (newest == nil || m.after(newest)) {
			newest = m
		}
	}
	if newest != nil {
		return newest, nil
	}
	for _, err := range errs {
		if !errors.Is(err, ErrNoNode) { // A node's answer explains more than another node's silence.
			return nil, err
		}
	}
	return nil, errs[0]
}

// A checkpoint lacks the new quorum for a moment after a change of members.
const (
	settleAttempts = 5
	settlePause    = 300 * time.Millisecond
)

// currentEpoch follows the member sets and fetches the receipt of the newest epoch. It returns the receipt even if that
// does not show the members to be current.
func (ms Members) currentEpoch(ctx context.Context, maxAge time.Duration) (receipt []byte, err error) {
	if err := ms.Follow(ctx); err != nil {
		return nil, err
	}
	for attempt := 1; ; attempt++ {
		if receipt, err = ms.c.transport.get(ctx, ms.c.transport.v1("/epoch")); err != nil {
			return nil, err
		}
		_, err = membershipAt(ms.c.Trust(), receipt, ms.c.cfg.Now(), maxAge)
		code, _ := reason.CodeOf(err)
		if code != reason.QuorumNotReached && code != reason.NoLogSignature || attempt == settleAttempts {
			return receipt, err
		}
		// The earlier quorum has not cosigned it either.
		if _, invalid := verify.LastEpoch(ms.c, receipt); invalid != nil {
			return receipt, err
		}
		select {
		case <-time.After(settlePause):
		case <-ctx.Done():
			return receipt, err
		}
	}
}

// after reports whether m describes a later state of the channel than o.
func (m *Membership) after(o *Membership) bool {
	if m.Epoch.Size != o.Epoch.Size {
		return m.Epoch.Size > o.Epoch.Size
	}
	return m.Epoch.Tree().Log() > o.Epoch.Tree().Log()
}

// membershipAt verifies that the receipt of an epoch shows the newest member set of trust to be current.
func membershipAt(trust *verify.Trust, receipt []byte, now time.Time, maxAge time.Duration) (*Membership, error) {
	set := trust.Members()
	if set == nil {
		return nil, errPolicyReplaced
	}
	// The plain policy accepts neither the previous member set nor a chain that the receipt brings along.
	epoch, err := verify.LastEpoch(trust.Policy(), receipt)
	if err != nil {
		return nil, err
	}
	if epoch.MemberSet != trust.Policy().Set.Hash {
		return nil, untrusted("the epoch at entry %d does not name member set %d", epoch.LogIndex, set.Number)
	}
	m := &Membership{Set: set, Epoch: epoch, Chain: trust.Chain(), postQuantum: trust.File().PostQuantum()}
	return m, m.Epoch.Fresh(now, maxAge)
}

// newTrust returns the Trust for a policy, which must not have expired unless cfg allows that.
func (cfg Config) newTrust(p *tlog.Policy) (*verify.Trust, error) {
	if cfg.AllowExpired {
		return verify.NewTrust(p, time.Unix(p.Issued, 0)) // Each use of the policy checks its dates again.
	}
	return verify.NewTrust(p, cfg.Now())
}

// errPolicyReplaced reports that SetPolicy ran while a request was verifying member sets.
var errPolicyReplaced = errors.New("the trust policy was replaced during the request; try again")

// SetPolicy replaces the trust policy with another one for the same channel. The change also applies to the followers
// and the clients that were derived from c for that channel. The client forgets the member sets that it has followed.
// SetPolicy fails if p has expired, unless Config.AllowExpired is set.
func (c *Client) SetPolicy(p *tlog.Policy) error {
	trust, err := c.cfg.newTrust(p)
	if err != nil {
		return err
	}
	if old := c.Trust(); old != nil && !old.File().Covers(p.Origin) {
		return reason.New(reason.WrongOrigin, "the new trust policy is for %s, but the one in use is for %s",
			p.Origin, old.File().Origin)
	}
	c.known.Store(trust)
	c.handover.Store(nil)
	return nil
}

// PolicyWithFingerprint builds the trust policy that has the given fingerprint from the member sets that the nodes
// report. The client needs no policy of its own. The result has no expiry; renew it with [Members.Membership] before
// storing it.
//
// If there is no match, the error has the code reason.MemberSetUnknown.
func (ms Members) PolicyWithFingerprint(ctx context.Context, fingerprint ledger.Hash) (*tlog.Policy, error) {
	return withFailover(ms.c, func() (*tlog.Policy, error) {
		links, err := ms.links(ctx, nil)
		if err != nil {
			return nil, err
		}
		for _, l := range links {
			set, err := ledger.ParseMemberSet(l.Document)
			if err != nil {
				return nil, untrusted("member set: %v", err)
			}
			for _, postQuantum := range []bool{false, true} {
				if p := set.PolicyOfKind(postQuantum, 0, 0); p.Fingerprint() == fingerprint {
					return p, nil
				}
			}
		}
		return nil, reason.New(reason.MemberSetUnknown,
			"the nodes report no members of channel %s with the fingerprint %x; ask for the current one",
			ms.c.cfg.Channel, fingerprint)
	})
}
