package trustpolicy

import (
	"context"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// An OwnNode is the node in the folder of a [Keeper]. It is the first of the client's nodes.
type OwnNode struct {
	URL string // where a command reaches the node
	// Data returns the node's data, or nil unless it is a healthy member. It may wait for that until ctx ends.
	Data func(ctx context.Context) *NodeData
}

// NodeData is what a member's node in the same folder has validated. Never fill it in from an answer to a request,
// because anybody with former members' keys can forge that.
type NodeData struct {
	Member string            // the node's own name
	Set    *ledger.MemberSet // its current member set
	Log    uint64            // the number of its current log
	AsOf   time.Time         // when Set was last known to be current
}

// renewal returns the policy that replaces old, or nil if d does not justify one. d may be nil.
//
// An expired policy is renewed only if it names exactly the node's member set, and the node is the only member. Nobody
// else can then have changed the members. In every other case, the node may have been away for as long as the policy,
// and former members may have misled it since.
func (d *NodeData) renewal(old *tlog.Policy, now time.Time) *tlog.Policy {
	if d == nil || d.Set.ByName(d.Member) == nil || now.Sub(d.AsOf).Abs() > maxEvidence {
		return nil
	}
	next := d.Set.PolicyOfKind(old.PostQuantum(), d.Log, 0)
	next.SetValidity(renewalDate(now, d.AsOf), ledger.PolicyLifetime)
	if old.Set == nil || !old.Covers(next.Origin) || next.Set.Number < old.Set.Number {
		return nil
	}
	unchangedSoleMember := len(d.Set.Members) == 1 && next.Fingerprint() == old.Fingerprint()
	if old.ExpiredAt(now.Unix()) && !unchangedSoleMember {
		return nil
	}
	return next
}

// RenewCopy renews the copy of a trust policy file from a node's data, if d justifies that and it is due. Use it only
// while no Keeper has these files.
func RenewCopy(file, copy string, d *NodeData, now time.Time) error {
	current, err := loadFiles(file, copy, now)
	if err != nil {
		return err
	}
	next := d.renewal(usable(current.policy, file, now), now)
	if next == nil || !worthStoring(current.policy, next) {
		return nil
	}
	return writeCopy(copy, sourced{policy: next, source: current.source})
}

// renewExpired renews an expired policy from the folder's own node. If it cannot, it returns the repair.
func (k *Keeper) renewExpired(ctx context.Context) error {
	known := k.client.Trust().Policy() // The client may have followed a change that no file has.
	if k.cfg.Own == nil || len(known.Witnesses) > 1 {
		return k.repair(ctx)
	}
	soon, cancel := context.WithTimeout(ctx, daemonWait)
	defer cancel()
	data := k.cfg.Own.Data(soon)
	next := data.renewal(known, k.now())
	if next == nil {
		return k.repair(ctx)
	}
	renewed := sourced{policy: next, source: k.current.source}
	return k.use(renewed, "renewed the trust policy from this folder's node, the only member")
}
