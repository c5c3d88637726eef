package node

import (
	"context"
	"fmt"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/wire"
)

// stuckFor is how long a block may wait for a quorum before Health reports an error.
const stuckFor = 10 * time.Second

// busyFor is how long Health waits for the loop before it reports the node as unresponsive.
const busyFor = 2 * time.Second

// Health returns the node's current state. It returns even if the disk hangs.
func (n *Node) Health(ctx context.Context) (wire.Health, error) {
	if n.cfg.Replica != nil {
		return n.replicaHealth(ctx)
	}
	soon, cancel := context.WithTimeout(ctx, busyFor)
	defer cancel()
	h, err := onLoop(soon, n, func() (wire.Health, error) {
		h := n.loopHealth()
		n.healthy.Store(&h)
		return h, nil
	})
	switch {
	case err != nil && ctx.Err() == nil && soon.Err() != nil:
		if last := n.healthy.Load(); last != nil {
			h = *last // reuse the last values, so that metrics do not drop to zero
		}
		h.Error = fmt.Sprintf("the node's main loop has not responded for %s; check the disk and the CPU load", busyFor)
	case err != nil:
		return h, err
	}
	h.Member, h.Orderer = n.cfg.Member, wire.OrdererStatus(n.engine().Status())
	switch {
	case h.Recovery.ToleratesFault:
		h.Orderer.Tolerates += "; recovers from a dishonest leader by opening a new log"
	default:
		h.Orderer.Tolerates += "; cannot recover from a dishonest leader"
	}
	h.NewestProtocolVersion, h.Builds = ledger.NewestProtocolVersion, n.exchange.reportedVersions(n.cfg.Member)
	h.Cosigned, h.Unreachable = n.cosigned()
	h.PostQuantum = n.postQuantumHealth()
	now := n.cfg.Now()
	pending, _, waits := n.revocations.undecided(now)
	h.PendingRevocations = wire.PendingRevocationsHealth{Revocations: pending, Oldest: waits.Seconds()}
	head, err := n.Head(ctx)
	if err != nil {
		return h, err
	}
	h.Origin, h.Final, h.Size, h.Freshness = head.Origin, head.Height, head.Size, head.Time
	if err := n.failed(); err != nil {
		h.Error = err.Error()
	}
	if h.Upgrade != nil && h.Upgrade.Stage == state.StageInForce.String() {
		h.Error = h.Upgrade.Message
	}
	h.OK = h.Diverged == "" && h.Error == "" && h.Orderer.Healthy
	return h, nil
}

// loopHealth returns the fields of Health that only the loop may read.
func (n *Node) loopHealth() (h wire.Health) {
	ch := n.machine.Head().Channel()
	h.MemberSet = n.members().Number
	if row := n.members().ByName(n.cfg.Member); row == nil && n.removedAt.IsZero() {
		h.Error = "this node is not a member yet; waiting for the consortium to admit it"
	} else if row == nil {
		h.Error = fmt.Sprintf("this member was removed by member set %d", n.members().Number)
	} else if err := n.haveKeys(); err != nil {
		h.Error = err.Error()
	} else if n.cfg.Network != nil {
		if err := n.cfg.Network.CheckOwnKey(n.membership.Load().newest); err != nil {
			h.Error = fmt.Sprintf("%v: %v", ErrKeys, err)
		}
	}
	h.ProtocolVersion, h.Upgrade = ch.ProtocolVersion, n.unsupportedUpgrade()
	h.Recovery = n.recovery()
	h.Channel, h.Height, h.Lag = ch.Name, ch.Height, uint64(n.machine.Pending())
	if why := n.machine.Divergence(); why != nil {
		h.Diverged = why.Error()
	}
	if d := n.logTimeAhead(); d > 0 {
		h.Error = fmt.Sprintf("the log is %s ahead of this node's clock; no new blocks until then", d)
	}
	if err := n.clockWrong(); err != nil {
		h.Error = err.Error()
	}
	if waits := n.cfg.Now().Sub(n.stuck); n.stuckAt != 0 && waits > stuckFor {
		h.Error = fmt.Sprintf("height %d has been waiting for a quorum of cosignatures for %s", n.stuckAt, waits.Round(time.Second))
	}
	if !n.maySign {
		h.Error = n.waitingForQuorum()
	}
	if h.Recovery.Sealed {
		h.Error = fmt.Sprintf("this member has sealed log %d; publishing resumes when a quorum has sealed it and opened the next log", h.Recovery.Log)
	}
	if n.cfg.Listen == nil && len(n.others()) > 0 {
		h.Error = "the channel has other members, but this node does not listen for them; set listen_peers and peers"
	}
	if h.Halted = n.haltReport(); h.Halted != nil {
		h.Error = h.Halted.String()
	}
	return h
}

// recovery returns the commit machine's recovery state, with member names. It runs on the loop.
func (n *Node) recovery() wire.RecoveryHealth {
	r := n.machine.Recovery()
	out := wire.RecoveryHealth{Log: n.machine.Log(), ToleratesFault: r.ToleratesFault, Voted: r.Voted, Certified: r.Certified, Sealed: r.Sealed > n.machine.Log(), Contested: r.Contested, Wants: map[string]uint64{}}
	for _, m := range n.members().Members {
		if log, ok := r.Wants[n.members().CosignerName(m.Name)]; ok {
			out.Wants[m.Name] = log
		}
		if n.isBannedMember(m.Name) {
			out.Dishonest = append(out.Dishonest, m.Name)
		}
	}
	if r.Want != nil {
		out.Wants[n.cfg.Member] = *r.Want
	}
	return out
}

// storeCosignTimes copies the members' last cosignature times from the commit machine for Health. It runs on the loop,
// or before the loop starts.
func (n *Node) storeCosignTimes() {
	heard := n.machine.Cosigned()
	n.cosignTimes.Store(&heard)
}

// lastSecond is the last second of the year 9999, the latest time that encoding/json can marshal. A member can put any
// time into its cosignature.
const lastSecond = 253_402_300_799

// cosigned returns when each member last cosigned. A member with no known cosignature is listed in unheard and gets
// this node's start time, as if it had stopped then.
func (n *Node) cosigned() (at map[string]time.Time, unheard []string) {
	at = map[string]time.Time{}
	heard, set := *n.cosignTimes.Load(), n.members()
	for _, m := range set.Members {
		if t, ok := heard[set.CosignerName(m.Name)]; ok {
			at[m.Name] = time.Unix(int64(min(t, lastSecond)), 0).UTC()
			continue
		}
		at[m.Name], unheard = n.started.UTC(), append(unheard, m.Name)
	}
	return at, unheard
}
