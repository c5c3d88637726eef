package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/installation/recovery"
	"github.com/quorate-pki/quorate/programs/member"
	"github.com/quorate-pki/quorate/programs/offer"
)

// A ServiceCheck returns the newest member set that the service of a configuration file has seen.
type ServiceCheck func(ctx context.Context, config string) (node.Sighting, error)

func newContinue(service ServiceCheck) *cobra.Command {
	return cli.Noun("continue", "Continue a channel after a quorum has lost its data",
		newContinueExport(), newContinuePlan(service), newContinueCheck(service), newContinueExecute(service))
}

// A planStep acts on a survey with the named plan file. It returns the plan, and a sentence that says what comes next.
type planStep func(s *recovery.Survey, path string) (plan *offer.File, next string, err error)

// planCommand completes a command that surveys the copies of a channel's log, and then performs a step.
func planCommand(service ServiceCheck, cmd *cobra.Command, step planStep) *cobra.Command {
	var config string
	var sources []string
	cmd.Args = cobra.ExactArgs(1)
	cmd.Flags().StringVar(&config, "config", "", configHelp)
	cmd.Flags().StringArrayVar(&sources, "source", nil,
		"a copy of the log: an export, an auditor's or a node's directory, or a node's URL; may be repeated")
	return cli.Command(cli.Require(cmd, "config"), func(cmd *cobra.Command, args []string) (_ *cli.Summary, err error) {
		c, err := channelOf(cmd.Context(), config, service)
		if err != nil {
			return nil, err
		}
		s, err := recovery.NewSurvey(cmd.Context(), c, sources)
		if err != nil {
			return nil, err
		}
		defer func() { err = errors.Join(err, s.Close()) }()
		if err := s.CheckSeveralMembers(); err != nil {
			return nil, err
		}
		plan, next, err := step(s, args[0])
		if err != nil {
			return nil, err
		}
		return describePlan(s.Sources, plan, next), nil
	}, cli.ShowSummary)
}

// channelOf returns a member's channel, with the member sets that the saved contexts and its service have seen.
func channelOf(ctx context.Context, config string, service ServiceCheck) (c recovery.Channel, _ error) {
	cfg, err := member.ReadMemberConfig(config)
	if err != nil {
		return c, err
	}
	policies, err := cli.SavedPolicies(ctx)
	if err != nil {
		return c, err
	}
	nodes, err := cli.SavedNodes(ctx)
	if err != nil {
		return c, err
	}
	c = recovery.ChannelOf(cfg)
	if err := c.LookAround(ctx, policies, nodes); err != nil {
		return c, err
	}
	if service != nil {
		seen, err := service(ctx, config)
		if err != nil {
			return c, err
		}
		c.Seen = append(c.Seen, seen)
	}
	return c, nil
}

func describePlan(sources []recovery.SourceReport, f *offer.File, next string) *cli.Summary {
	p := f.Plan()
	shown := cli.Summarise(map[string]any{
		"sources": sources,
		"entries": p.Size,
		"root":    fmt.Sprintf("%x", p.Root),
		"height":  p.Start.Height,
		"time":    p.Time.Time().UTC(),
		"new_log": p.Log,
		"expires": f.Expires.UTC(),
		"next":    next,
	}, "plan     %s", planEffect(f))
	for _, s := range sources {
		if s.Ignored != "" {
			shown.Add("ignored  %s: %s", s.Source, s.Ignored)
		} else {
			shown.Add("source   %s: %d entries, log %d", s.Source, s.Entries, s.Log)
		}
	}
	if p.ResetTo != 0 {
		shown.Add("%s", replacePolicies)
	}
	return shown.Add("%s", next)
}

func planEffect(f *offer.File) string {
	p := f.Plan()
	effect := fmt.Sprintf("keep %d entries, up to height %d of %s, and continue in log %d",
		p.Size, p.Start.Height, p.Time.Time().UTC().Format(time.RFC3339), p.Log)
	if p.ResetTo != 0 {
		effect += ", with the ledger's time taken back to " + p.ResetTo.Time().UTC().Format(time.RFC3339)
	}
	return effect
}

func readPlan(path string) (*offer.File, error) {
	data, err := input.ReadSmall(path, 1<<20)
	if err != nil {
		return nil, err
	}
	return offer.Parse(data)
}

func newContinuePlan(service ServiceCheck) *cobra.Command {
	var terms recovery.Terms
	var valid time.Duration
	cmd := planCommand(service, &cobra.Command{
		Use:   "plan --config FILE --source SOURCE... --member NAME... PLAN",
		Short: "Write a plan to continue after a quorum has lost its data",
		Long: `Find the latest position of the log that a quorum has signed, in this member's own data and in every
source. Validate the log up to there, and write a plan to continue from it in a new log. This member's node must be
stopped. A ledger with one member needs no plan, and uses quorate restore.

If the newest block is dated ahead of the clock, the plan also takes the ledger's time back to this machine's.

Entries that no source has are lost for good, including revocations, so pass every copy that exists. The named members
then run quorate node continue check and quorate sign, and every member runs quorate node continue execute. Read
docs/guides/backups.md first.`,
		Example: "  quorate node continue plan --config quorate.json --source ca-b.log.zip --source audit --member ca-a --member ca-b --member ca-c main.plan",
	}, func(s *recovery.Survey, path string) (*offer.File, string, error) {
		terms.Now = time.Now()
		terms.Expires = terms.Now.Add(valid)
		f, err := s.Plan(terms)
		if err != nil {
			return nil, "", err
		}
		return f, "Each named member now runs quorate node continue check, and then: quorate sign --offline --signer KEY " + path, input.WriteNamed(path, f.Format())
	})
	cmd.Flags().StringArrayVar(&terms.Members, "member", nil,
		"a member whose governance key will sign; repeat it for a quorum")
	cmd.Flags().DurationVar(&valid, "valid", 72*time.Hour, "how long the plan can be signed and applied")
	cmd.Flags().Uint64Var(&terms.Log, "log", 0,
		"number of the new log, above every log that ever existed (default: at least 4 above the newest known one)")
	return cmd
}

func newContinueCheck(service ServiceCheck) *cobra.Command {
	return planCommand(service, &cobra.Command{
		Use:   "check --config FILE --source SOURCE... PLAN",
		Short: "Check a recovery plan before signing it",
		Long: `Validate the surviving copies of the log, and check that the plan starts at the latest position that
they prove. The command fails if this member's own data or any source knows more than the plan. It changes nothing,
and does not look at the plan's signatures. This member's node must be stopped.`,
		Example: "  quorate node continue check --config quorate.json --source ca-a.log.zip --source audit main.plan",
	}, func(s *recovery.Survey, path string) (*offer.File, string, error) {
		f, err := readPlan(path)
		if err != nil {
			return nil, "", err
		}
		return f, "No source knows more than the plan.", s.Check(f, time.Now())
	})
}

func newContinueExecute(service ServiceCheck) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "execute --config FILE --source SOURCE... PLAN",
		Short: "Execute a recovery plan that a quorum has signed",
		Long: `Do what quorate node continue check does, and verify that a quorum of governance keys has signed the
plan. Then replace this member's data directory with one that continues from the plan. The previous directory is kept
next to it. The new log opens once a quorum of members has applied the plan and started its nodes.

Every member runs this command once, including those that lost nothing. Never apply a plan again after the new log has
opened. Use quorate restore then.`,
		Example: "  quorate node continue execute --config quorate.json --source ca-a.log.zip --source audit main.plan",
	}
	cli.YesFlag(cmd)
	return planCommand(service, cmd, func(s *recovery.Survey, path string) (*offer.File, string, error) {
		f, err := readPlan(path)
		if err != nil {
			return nil, "", err
		}
		if f.Plan() != nil { // Apply refuses any other offer.
			err = cli.Confirm(cmd, "This member's data directory will be replaced. The plan is to %s. Later entries are lost for good.", planEffect(f))
			if err != nil {
				return nil, "", err
			}
		}
		previous, err := s.Apply(f, time.Now())
		if err != nil {
			return nil, "", err
		}
		next := "The plan is applied. Start the node."
		if previous != "" {
			next += " Its previous data is in " + previous + ", and must never be started again."
		}
		return f, next, nil
	})
}
