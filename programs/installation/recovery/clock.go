package recovery

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/quorate-pki/quorate/client/responders"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/cosign"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/reason"
)

// A ClockReset describes the result of [ResetClock].
type ClockReset struct {
	Entries  uint64    `json:"entries"`        // all of them are kept
	Log      uint64    `json:"new_log"`        // the log that the node opens when it starts
	Misdated time.Time `json:"misdated_until"` // the latest time that the member has signed
	Previous string    `json:"kept_aside"`     // the new name of the previous data directory
}

// ResetClock repairs the data of a channel's only member, which has signed with a clock that was ahead. The member's
// node must be stopped. At its next start it continues from its final entries in a new log, whose time begins at now.
// A block that was not final is dropped, because no client has been told of it.
//
// ResetClock fails with reason.NotAuthorised unless the channel has one member and the key is its governance key, with
// reason.NothingChanges if nothing is dated ahead, and otherwise like [NewSurvey] and [Survey.Outgrown].
func ResetClock(ctx context.Context, c Channel, governance ledger.Signer, now time.Time) (_ *ClockReset, err error) {
	c.finalOnly = true
	s, err := NewSurvey(ctx, c, nil)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	misdated, err := s.checkReset(governance, now)
	if err != nil {
		return nil, err
	}
	plan := s.best.Plan(s.nextLog())
	if err := s.checkLog(&plan); err != nil {
		return nil, err
	}
	reset := &ledger.ClockReset{From: plan.Time, To: ledger.MillisOf(now)}
	if reset.Signature, err = governance.SignCOSE(reset.Message(c.ID, plan.Start.Header)); err != nil {
		return nil, fmt.Errorf("signing the clock reset: %w", err)
	}
	if err := s.best.Seal(plan.Log, reset); err != nil {
		return nil, err
	}
	previous, err := s.install("clock-reset", now)
	if err != nil {
		return nil, err
	}
	return &ClockReset{Entries: plan.Size, Log: plan.Log, Misdated: misdated, Previous: previous}, nil
}

// checkReset checks that a key may reset the clock, and that there is a need. It returns the time of the newest block
// or of the member's last cosignature, whichever is later.
func (s *Survey) checkReset(governance ledger.Signer, now time.Time) (misdated time.Time, _ error) {
	set, err := s.best.Members()
	switch {
	case err != nil:
		return misdated, err
	case s.outgrown != nil:
		return misdated, s.outgrown
	case len(set.Members) > 1:
		return misdated, reason.New(reason.NotAuthorised, "the channel has %d members, and none can reset its time alone; correct the clocks, and if /readyz then says that the members have signed ahead, %s",
			len(set.Members), node.ClockRepair(set))
	case set.GovernanceKey(governance.KeyID()) == nil:
		return misdated, reason.New(reason.NotAuthorised,
			"the key is not the governance key of %s; pass that with --signer", set.Members[0].Name)
	case !s.OwnIsComplete():
		return misdated, reason.New(reason.BadCopy, "%s has lost its index or its signer memory; restore it first",
			s.channel.Data)
	}
	latest := s.best.Plan(0).Time
	raw, _ := readFile(s.own.files, layout.Signer, cosign.MaxFile) // Without it, the block's time counts.
	m, err := cosign.Parse(raw, s.channel.ID, set.Origin, set.Policy(0).Witnesses[0].Key)
	if err == nil && m.Last() != nil {
		latest = max(latest, ledger.Millis(m.Last().Time*1000))
	}
	misdated = latest.Time().UTC()
	if latest <= ledger.MillisOf(now)+ledger.MaxTimeAhead {
		return misdated, reason.New(reason.NothingChanges, "the log is dated %s, which is not ahead of the clock; if the clock is still wrong, correct it first", misdated.Format(time.RFC3339))
	}
	return misdated, nil
}

// maxResetAge is how far before the present a plan may take the time. A leader can date its blocks back that far.
const maxResetAge = 7 * 24 * time.Hour

// checkResetTime refuses a plan that takes the ledger to a time that is wrong by this machine's clock.
func checkResetTime(p *ledger.Plan, now time.Time) error {
	earliest := ledger.MillisOf(now.Add(-maxResetAge))
	latest := ledger.MillisOf(now) + ledger.MaxTimeAhead
	if p.ResetTo == 0 || earliest <= p.ResetTo && p.ResetTo <= latest {
		return nil
	}
	return reason.New(reason.BadApproval, "the plan sets the ledger's time to %s, but this machine's clock shows %s; correct the clocks, and write a new plan",
		p.ResetTo.Time().UTC().Format(time.RFC3339), now.UTC().Format(time.RFC3339))
}

// maxSignedPlan is the size in bytes up to which a signed plan leaves room for the rest of an opening.
const maxSignedPlan = ledger.MaxOpening / 2

// resetOf returns the clock reset of a plan, which the members have signed in tx, or nil if it has none.
func resetOf(p *ledger.Plan, tx *ledger.Parsed) (*ledger.ClockReset, error) {
	if p.ResetTo == 0 {
		return nil, nil
	}
	signed := ledger.Submission{Envelope: tx.Raw, Bodies: tx.Bodies}
	reset := &ledger.ClockReset{From: p.Time, To: p.ResetTo, Signature: signed.Encode()}
	if len(reset.Signature) > maxSignedPlan {
		return nil, reason.New(reason.TooLarge, "the signed plan has %d bytes, but a clock reset has room for %d; write one that names fewer members, or members with smaller keys",
			len(reset.Signature), maxSignedPlan)
	}
	return reset, nil
}

// removeMisdatedResponders removes the OCSP responder certificates that a CA has signed after now. The node would
// otherwise refuse their replacements, which expire sooner.
func removeMisdatedResponders(data string, now time.Time) error {
	files := os.DirFS(data)
	names, _ := fs.Glob(files, layout.Delegations+"/*") // The pattern is valid.
	for _, name := range names {
		raw, _ := readFile(files, name, layout.MaxDelegation) // The node ignores a damaged file.
		_, cert, err := layout.ParseDelegation(name, raw)
		if err != nil || !cert.NotBefore.Add(responders.Backdate).After(now) {
			continue
		}
		if err := os.Remove(filepath.Join(data, name)); err != nil {
			return err
		}
	}
	return nil
}
