package backup

import (
	"context"
	"errors"
	"os"
	"time"

	"github.com/quorate-pki/quorate/programs/installation/recovery"
	"github.com/quorate-pki/quorate/programs/offer"
	"github.com/quorate-pki/quorate/programs/operator"
	"github.com/quorate-pki/quorate/reason"
)

// surveyLog finds the newest valid log in the folder and the backup. It does not change the node's data.
func (r *restore) surveyLog(ctx context.Context) (err error) {
	n := r.cfg.Node
	if n == nil || n.Replica != nil {
		return nil
	}
	c, err := r.channel(ctx)
	if err != nil {
		return err
	}
	r.survey, err = recovery.NewSurvey(ctx, c, []string{r.Backup})
	if code, _ := reason.CodeOf(err); code == reason.StaleCopy {
		c.IgnoreOwn = true
		if r.survey, err = recovery.NewSurvey(ctx, c, []string{r.Backup}); err == nil && !r.Replace {
			return reason.New(reason.StaleCopy, "%s has had log entries that the backup lacks, but they are damaged "+
				"or do not continue it; look for a newer backup, or pass --replace to give them up", n.Data)
		}
	}
	if err != nil {
		return err
	}
	if !r.Force {
		if err := r.survey.CheckNobodyJoining(ctx); err != nil {
			return err
		}
	}
	set, err := r.survey.Members()
	if err != nil {
		return err
	}
	r.result.Alone = len(set.Members) == 1 && set.ByName(n.Member) != nil
	repeated := r.earlier.Log == FromBackup && r.earlier.BackupTime.Equal(r.archive.Time)
	if r.result.Log = FromBackup; r.survey.From() == n.Data && !repeated {
		r.result.Log = FromFolder
	}
	if !r.result.Alone && !r.keepsData() && set.ByName(n.Member) != nil {
		r.result.Advice = recovery.Advice(set)
	}
	return r.record()
}

// channel returns the node's channel, with all evidence of later member sets that the node itself lacks.
func (r *restore) channel(ctx context.Context) (recovery.Channel, error) {
	c := recovery.ChannelOf(r.cfg.Node)
	inPolicies, err := r.cfg.Node.SeenInPolicies(r.Policies...)
	if err != nil {
		return c, err
	}
	atNodes, err := c.AskNodes(ctx, r.Nodes)
	if err != nil {
		return c, err
	}
	c.OwnBackup, c.Seen = r.Backup, append(c.Seen, inPolicies, atNodes)
	var services []*operator.Config
	if r.cfg.Service != nil {
		services = append(services, r.cfg.Service)
	}
	if r.staged != "" {
		services = append(services, r.stagedService())
	}
	for _, s := range services {
		seen, err := seenBy(ctx, s)
		if err != nil {
			return c, err
		}
		c.Seen = append(c.Seen, seen)
	}
	return c, nil
}

// keepsData reports whether one of several members can go on with its own data, and so with its signer memory.
func (r *restore) keepsData() bool { return r.survey.OwnIsComplete() && !r.Replace }

// restoreLog replaces the node's data. That cannot be undone, so it is the last step.
func (r *restore) restoreLog(ctx context.Context) error {
	switch n := r.cfg.Node; {
	case n == nil:
		return nil
	case n.Replica != nil:
		return r.restoreReplica(ctx)
	case r.result.Alone:
		return r.continueAlone(ctx)
	case r.keepsData():
		return nil
	}
	return r.noteAside(r.survey.Rejoin())
}

func (r *restore) noteAside(previous string, err error) error {
	if previous != "" {
		r.aside = append(r.aside, previous)
	}
	return err
}

// restoreReplica gives a replica the backup's log, unless it has data.
func (r *restore) restoreReplica(ctx context.Context) error {
	if r.result.Log = FromFolder; exists(r.cfg.Node.Data) && !r.Replace {
		return nil
	}
	if err := r.setAside(r.cfg.Node.Data); err != nil {
		return err
	}
	r.result.Log = FromBackup
	_, err := recovery.Restore(ctx, recovery.ChannelOf(r.cfg.Node), r.Backup)
	return err
}

// continueAlone writes, signs and applies the recovery plan of the only member.
func (r *restore) continueAlone(ctx context.Context) error {
	plan, err := r.signedPlan()
	if err != nil {
		return err
	}
	r.result.LogTime = plan.Plan().Time.Time().UTC()
	// Verifiers tell the lost receipts from new ones by their second, so the node must not start within this one.
	now := r.Now()
	select {
	case <-time.After(now.Truncate(time.Second).Add(time.Second).Sub(now)):
	case <-ctx.Done():
		return ctx.Err()
	}
	if s := r.cfg.Service; s != nil {
		if err := os.RemoveAll(s.StatePath(operator.MirrorName)); err != nil { // It may have lost entries.
			return err
		}
		if r.result.Database == InPostgres && r.Replace {
			if err := r.endAccess(ctx, s); err != nil {
				return err
			}
		}
	}
	return r.noteAside(r.survey.Apply(plan, r.Now()))
}

// signedPlan returns the plan to continue from the surveyed log.
func (r *restore) signedPlan() (*offer.File, error) {
	member := r.cfg.Node.Member
	plan, err := r.survey.Plan(recovery.Terms{Members: []string{member}, Expires: r.Now().Add(time.Hour)})
	if err != nil {
		return nil, err
	}
	key, err := r.Governance()
	if errors.Is(err, os.ErrNotExist) {
		return nil, reason.New(reason.NotAuthorised, "a restore needs the governance key, which no backup has: %v; "+
			"bring it back or pass --signer", err)
	}
	if err != nil {
		return nil, err
	}
	if plan.Sign(key) != nil {
		return nil, reason.New(reason.NotAuthorised, "the key is not the governance key of %s; pass that with --signer",
			member)
	}
	return plan, nil
}
