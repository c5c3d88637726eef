package recovery

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/programs/installation/disk"
	"github.com/quorate-pki/quorate/programs/offer"
	"github.com/quorate-pki/quorate/reason"
)

// maxLogGap is how far above the log of its start a plan may go, so that a mistyped number is refused. The start may be
// many logs above the last final block, because members that cannot agree open a new log every ten minutes.
const maxLogGap = 16

// Terms are the choices that go into a plan.
type Terms struct {
	Members []string  // the members whose governance keys will sign; at least a quorum
	Expires time.Time // no member applies the plan after this time
	Log     uint64    // the log to open; 0 chooses one
	// Now is the right time. If several members have a later block, the plan takes the ledger's time back to it, unless
	// Now is zero. Misdated cosignatures need no such reset, because every plan starts new signer memories.
	Now time.Time
}

// Plan returns the unsigned plan to continue from the surveyed position.
func (s *Survey) Plan(t Terms) (*offer.File, error) {
	set, err := s.best.Members()
	if err != nil {
		return nil, err
	}
	var signers, blockKeys []ledger.Hash
	for _, name := range slices.Compact(slices.Sorted(slices.Values(t.Members))) {
		m := set.ByName(name)
		if m == nil {
			return nil, fmt.Errorf("%q is not among the members %v", name, set.Names())
		}
		signers = append(signers, ledger.Sum(m.Keys[ledger.KeyGovernance]))
		blockKeys = append(blockKeys, ledger.Sum(m.Keys[ledger.KeyBlock]))
	}
	if uint64(len(signers)) < set.Quorum {
		return nil, reason.New(reason.BadApproval,
			"a plan needs the governance keys of %d members, but names %d; add --member", set.Quorum, len(signers))
	}
	plan := s.best.Plan(t.Log)
	if !t.Now.IsZero() && len(set.Members) > 1 && plan.Time > ledger.MillisOf(t.Now)+ledger.MaxTimeAhead {
		plan.ResetTo = ledger.MillisOf(t.Now)
	}
	if t.Log == 0 {
		plan.Log = s.nextLog()
		for !slices.Contains(blockKeys, set.Proposer(plan.Log)) { // An absent proposer would delay the opening.
			plan.Log++
		}
	}
	if err := s.checkLog(&plan); err != nil {
		return nil, err
	}
	return offer.New(offer.Terms{Channel: s.channel.ID, Expires: t.Expires, Signers: signers},
		[][]byte{ledger.EncodeBody(ledger.OpPlan, plan)})
}

// nextLog returns the lowest log that a plan should open. As far as maxLogGap allows, that is above the logs in the
// known trust policies, because a receipt from a much later log fits no status.
func (s *Survey) nextLog() uint64 {
	start := s.best.Plan(0).Start.Log
	seen := min(s.channel.logSeen+ledger.ContinuationGap, start+maxLogGap)
	return max(start+ledger.ContinuationGap, seen, s.own.promises().Sealed+1)
}

// checkLog checks that the plan's log can be opened without a fork, and that this member has promised nothing about it.
func (s *Survey) checkLog(p *ledger.Plan) error {
	if s.outgrown != nil {
		return s.outgrown
	}
	first := p.Start.Log + ledger.ContinuationGap
	last := p.Start.Log + maxLogGap
	if p.Log < first || p.Log > last {
		return reason.New(reason.BadApproval, "the plan opens log %d, but must open one from %d to %d",
			p.Log, first, last)
	}
	if sealed := s.own.promises().Sealed; sealed >= p.Log {
		return reason.New(reason.BadApproval,
			"the plan opens log %d, but this member has already sealed the logs below %d; if it has applied this plan, start its node, and otherwise write a plan with --log %d",
			p.Log, sealed, sealed+1)
	}
	return nil
}

// Check returns an error unless a plan is for this channel, has not expired, and starts at the surveyed position. It
// does not look at the signatures. The error has the code reason.StaleCopy if a source proves a later position.
func (s *Survey) Check(f *offer.File, now time.Time) error {
	p := f.Plan()
	switch {
	case p == nil:
		return reason.New(reason.BadApproval, "the file is not a recovery plan")
	case f.Channel != s.channel.ID:
		return reason.New(reason.BadApproval, "the plan is for channel %x, but %s has the id %x",
			f.Channel, s.channel.Name, s.channel.ID)
	}
	if err := f.CheckExpiry(now); err != nil {
		return err
	}
	if err := checkResetTime(p, now); err != nil {
		return err
	}
	have := s.best.Plan(p.Log)
	have.ResetTo = p.ResetTo
	switch {
	case have.Start.Compare(p.Start) > 0:
		return reason.New(reason.StaleCopy, "%s has %d entries in log %d, but the plan keeps %d entries of log %d; if the channel is running again, use quorate restore",
			s.from, have.Size, have.Start.Log, p.Size, p.Start.Log)
	case have != *p:
		return reason.New(reason.BadCopy, "the sources lead to height %d of log %d with root %x, but the plan starts at height %d of log %d with root %x; pass the sources that the plan was written from",
			have.Start.Height, have.Start.Log, have.Root, p.Start.Height, p.Start.Log, p.Root)
	}
	return s.checkLog(p)
}

// Apply checks a plan and its signatures, and replaces the member's data directory with one that continues from the
// plan's start. It returns the new name of the previous directory, or "" if there was none. Only Close may follow.
func (s *Survey) Apply(f *offer.File, now time.Time) (previous string, err error) {
	if err := s.Check(f, now); err != nil {
		return "", err
	}
	if missing := len(f.Missing()); missing > 0 {
		return "", reason.New(reason.BadApproval, "%d of %d governance keys have signed the plan",
			len(f.Signers)-missing, len(f.Signers))
	}
	tx, err := f.Transaction()
	if err != nil {
		return "", reason.New(reason.BadApproval, "%v", err)
	}
	if err := s.best.CheckApproval(tx); err != nil {
		return "", reason.New(reason.BadApproval, "%v", err)
	}
	reset, err := resetOf(f.Plan(), tx)
	if err != nil {
		return "", err
	}
	log := f.Plan().Log
	if err := s.best.Seal(log, reset); err != nil {
		return "", err
	}
	return s.install(fmt.Sprintf("log-%d", log), now)
}

// Rejoin replaces the node's data directory with the surveyed copy. A member's node then signs nothing until a quorum
// has reported what it signed before. The results are those of Apply. Only Close may follow.
func (s *Survey) Rejoin() (previous string, err error) {
	if !s.channel.replica {
		if err := s.best.Rejoin(); err != nil {
			return "", err
		}
	}
	return s.install("restore", time.Time{})
}

// install makes the scratch directory the data directory. It keeps the previous one under a name that has the event.
// Unless now is zero, it leaves out the responder certificates that are dated later.
func (s *Survey) install(event string, now time.Time) (previous string, err error) {
	c := s.channel
	if err := disk.CheckReplaceable(c.Data); err != nil {
		return "", err
	}
	if err := s.best.Close(); err != nil {
		return "", err
	}
	if i := slices.IndexFunc(s.sources, func(x *source) bool { return x.name == c.OwnBackup }); i >= 0 {
		if err := copyFiles(s.sources[i].files, keptFiles, writeInto(c.scratch())); err != nil {
			return "", err
		}
	}
	kept := slices.Concat(keptFiles, []string{layout.Statements + "/*"}) // The node submits its statements again.
	if err := copyFiles(s.own.files, kept, writeInto(c.scratch())); err != nil {
		return "", err
	}
	if !now.IsZero() {
		if err := removeMisdatedResponders(c.scratch(), now); err != nil {
			return "", err
		}
	}
	s.building = false // Until the swap is settled, the scratch directory shows how far it has come.
	previous, err = c.swap(event)
	if err != nil {
		unsettled := c.settleSwap()
		s.building = unsettled == nil
		return "", errors.Join(err, unsettled)
	}
	return previous, nil
}

// AsideMark is part of every name that AsideName returns.
const AsideMark = ".before-"

// AsideName returns an unused name under which to keep what a path held before an event, such as "restore".
func AsideName(path, event string) string {
	name := path + AsideMark + event
	for n := 2; ; n++ {
		if _, err := os.Lstat(name); err != nil {
			return name
		}
		name = fmt.Sprintf("%s%s%s.%d", path, AsideMark, event, n)
	}
}
