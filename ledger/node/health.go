package node

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/commit"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/ledger/wire"
)

// stuckFor is how long a block may wait for a quorum before Health reports an error.
const stuckFor = 10 * time.Second

// busyFor is how long Health waits for the loop before it reports the node as unresponsive.
const busyFor = 2 * time.Second

// Health returns the node's current state. It returns even if the disk hangs.
func (m *Member) Health(ctx context.Context) (wire.Health, error) {
	soon, cancel := context.WithTimeout(ctx, busyFor)
	defer cancel()
	h, err := onLoop(soon, m.loop, func() (wire.Health, error) {
		h := m.driver.loopHealth()
		m.healthy.Store(&h)
		return h, nil
	})
	switch {
	case err != nil && ctx.Err() == nil && soon.Err() != nil:
		if last := m.healthy.Load(); last != nil {
			h = *last // reuse the last values, so that metrics do not drop to zero
		}
		h.Error = fmt.Sprintf("the node's main loop has not responded for %s; check the disk and the CPU load", busyFor)
	case err != nil:
		return h, err
	}
	h.Member = m.cfg.Member
	h.Orderer = wire.OrdererStatus(m.ordering.status())
	if m.driver.diverged.Load() && m.ordering.raft() == nil {
		h.Orderer.Error = "this member has diverged and does not order blocks"
	}
	if h.Recovery.ToleratesFault {
		h.Orderer.Tolerates += "; recovers from a dishonest leader by opening a new log"
	} else {
		h.Orderer.Tolerates += "; cannot recover from a dishonest leader"
	}
	h.NewestProtocolVersion = ledger.NewestProtocolVersion
	h.Builds = m.peers.builds.reported(m.cfg.Member)
	h.Cosigned = m.cosigned()
	h.Reachability = new(m.cfg.Network.Reachability())
	h.PostQuantum = m.postQuantum.health()
	head, err := m.Head(ctx)
	if err != nil {
		h.Error = withReachability(h.Error, *h.Reachability)
		return h, err
	}
	h.Origin = head.Origin
	h.Final = head.Height
	h.Size = head.Size
	h.Freshness = head.Time
	if err := m.failure.cause(); err != nil {
		h.Error = err.Error()
	}
	if h.Upgrade != nil && h.Upgrade.Stage == state.StageInForce.String() {
		h.Error = h.Upgrade.Message
	}
	h.Error = withReachability(h.Error, *h.Reachability)
	h.OK = h.Diverged == "" && h.Error == "" && h.Orderer.Healthy
	return h, nil
}

// withReachability returns a node's error, or "" for none, with the unreachable members. Too many of them are an error
// by themselves, even if no transaction is waiting yet.
func withReachability(problem string, r wire.Reachability) string {
	if problem == "" && r.MayFail < 0 {
		problem = "no quorum"
	}
	if problem == "" || len(r.Unreachable) == 0 {
		return problem
	}
	return fmt.Sprintf("%s (%s)", problem, r)
}

// membershipProblem returns why this node cannot act as a member, or "". It runs on the loop.
func (d *driver) membershipProblem() string {
	set := d.roster.members()
	if set.ByName(d.cfg.Member) == nil {
		if d.removedAt.IsZero() {
			return d.candidacy.status()
		}
		return fmt.Sprintf("this member was removed by member set %d", set.Number)
	}
	if err := d.keyring.haveKeys(); err != nil {
		return err.Error()
	}
	if err := d.cfg.Network.CheckOwnKey(d.roster.sets.Load().newest); err != nil {
		return fmt.Sprintf("%v: %v", ErrKeys, err)
	}
	return ""
}

// loopHealth returns the fields of Health that only the loop may read.
func (d *driver) loopHealth() (h wire.Health) {
	ch := d.machine.Head().Channel()
	h.MemberSet = d.roster.members().Number
	h.Error = d.membershipProblem()
	h.ProtocolVersion = ch.ProtocolVersion
	h.Upgrade = d.upgrade.unsupported()
	h.Recovery = d.recovery()
	h.Channel = ch.Name
	h.Height = ch.Height
	h.Lag = uint64(d.machine.Pending())
	if why := d.machine.Divergence(); why != nil {
		h.Diverged = why.Error()
	}
	waiting, tooLong := d.waitingHealth()
	h.Waiting = waiting
	if tooLong != "" {
		h.Error = tooLong
	}
	if ahead := d.logTimeAhead(); ahead > 0 {
		h.Error = fmt.Sprintf("the log is %s ahead of this node's clock; no new blocks until then", ahead)
	}
	if waits := d.cfg.Now().Sub(d.stuck); d.stuckAt != 0 && waits > stuckFor {
		h.Error = fmt.Sprintf("height %d has been waiting for a quorum of cosignatures for %s",
			d.stuckAt, waits.Round(time.Second))
	}
	if problem := d.clockProblem(); problem != "" {
		h.Error = problem
		h.NeedsClockReset = len(d.roster.members().Members) == 1 // Nobody disputes the clock of a sole member.
	}
	if !d.maySign {
		h.Error = d.peers.waitingForQuorum()
	}
	if !d.maySign && d.roster.checkNotOutgrown() != nil { // The log names the evidence, which may be a path.
		h.Error = "the data directory is older than the last change of members; see the node's log"
	}
	if h.Recovery.Sealed {
		h.Error = fmt.Sprintf("this member has sealed log %d; publishing resumes when a quorum has sealed it and opened the next log", h.Recovery.Log)
	}
	if d.cfg.Listen == nil && len(d.roster.others()) > 0 {
		h.Error = "the channel has other members, but this node does not listen for them; set listen_peers"
	}
	h.Halted = d.guard.haltReport(d.progress())
	if h.Halted != nil {
		h.Error = h.Halted.String()
	}
	return h
}

// clockProblem describes a clock that is wrong now, or else what a wrong clock has left behind. It returns "" if there
// is neither. It runs on the loop.
func (d *driver) clockProblem() string {
	set := d.roster.members()
	now := ledger.MillisOf(d.cfg.Now())
	if err := d.peers.clocks.disputed(set, now); err != nil {
		return err.Error()
	}
	dated := d.dated()
	if dated <= now+ledger.MaxTimeAhead {
		return ""
	}
	until := dated.Time().UTC().Format(time.RFC3339)
	if len(set.Members) == 1 {
		return fmt.Sprintf("this node has signed with a clock that was ahead, up to %s; if the clock is right now, stop the daemon and run quorate node reset-clock --config FILE --signer GOVERNANCE_KEY", until)
	}
	return fmt.Sprintf("the members have signed with clocks that were ahead, up to %s; if the clocks are right now, %s",
		until, ClockRepair(set))
}

// ClockRepair tells a person how several members take the ledger's time back.
func ClockRepair(set *ledger.MemberSet) string {
	return fmt.Sprintf("stop all daemons and run quorate node continue plan --config FILE --member %s clock.plan; docs/guides/backups.md has the steps under 'Several clocks were ahead'",
		strings.Join(set.Names()[:set.Quorum], " --member "))
}

// dated returns the latest time of a block, of the final checkpoint and of this member's last cosignature. None can go
// back by itself. It runs on the loop.
func (d *driver) dated() ledger.Millis {
	last := cmp.Or(d.signer.Last(), new(commit.Signed))
	dated := max(d.machine.Head().Channel().Time, ledger.Millis(last.Time*1000))
	head, err := d.store.Head(context.Background())
	if err != nil || (tlog.Checkpoint{Origin: head.Origin}).Log() < d.continued.Log {
		return dated // There is no checkpoint yet, or a plan is about to replace it.
	}
	return max(dated, ledger.MillisOf(head.Time))
}

// recovery returns the commit machine's recovery state, with member names. It runs on the loop.
func (d *driver) recovery() wire.RecoveryHealth {
	r := d.machine.Recovery()
	out := wire.RecoveryHealth{
		Log:            d.machine.Log(),
		ToleratesFault: r.ToleratesFault,
		Voted:          r.Voted,
		Certified:      r.Certified,
		Sealed:         r.Sealed > d.machine.Log(),
		Contested:      r.Contested,
		Wants:          map[string]uint64{},
	}
	for _, m := range d.roster.members().Members {
		if log, ok := r.Wants[d.roster.members().CosignerName(m.Name)]; ok {
			out.Wants[m.Name] = log
		}
		if d.evidence.isExcludedMember(m.Name) {
			out.Dishonest = append(out.Dishonest, m.Name)
		}
	}
	if r.Want != nil {
		out.Wants[d.cfg.Member] = *r.Want
	}
	return out
}

// storeCosignTimes copies the members' last cosignature times from the commit machine for Health. It runs on the loop,
// or before the loop starts.
func (d *driver) storeCosignTimes() {
	heard := d.machine.Cosigned()
	d.cosignTimes.Store(&heard)
}

// lastSecond is the last second of the year 9999, the latest time that encoding/json can marshal. A member can put any
// time into its cosignature.
const lastSecond = 253_402_300_799

// cosigned returns when each member last cosigned. The time is zero if this node knows no cosignature of it.
func (m *Member) cosigned() map[string]time.Time {
	at := map[string]time.Time{}
	heard := *m.driver.cosignTimes.Load()
	set := m.roster.members()
	for _, row := range set.Members {
		at[row.Name] = time.Time{}
		if t, ok := heard[set.CosignerName(row.Name)]; ok {
			at[row.Name] = time.Unix(int64(min(t, lastSecond)), 0).UTC()
		}
	}
	return at
}
