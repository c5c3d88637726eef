package auditor

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"path/filepath"
	"strconv"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/internal/cli"
	"github.com/quorate-pki/quorate/internal/input"
	"github.com/quorate-pki/quorate/internal/reason"
	"github.com/quorate-pki/quorate/ledger/audit"
)

func newAudit() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "audit",
		Short: "Follow the log as an auditor: an own copy, every entry judged again, all nodes compared, alarms, a report",
		Long: `An auditor trusts no member. It keeps a copy of the log of its own, judges every entry again by the rules in
force then, compares what all nodes show, and asks responders about certificates whose status it knows.
docs/guides/auditor/README.md says what it finds, what it cannot, and what to do.`,
		Example: "  quorate audit follow --dir copy --policy q/policy --node http://127.0.0.1:8440 --once",
		Args:    cli.Args(cobra.NoArgs),
		RunE:    func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(newAuditFollow(), newAuditReport(), newAuditClear())
	return cmd
}

// auditing is one run of `quorate audit follow`.
type auditing struct {
	cli.Remote
	cfg      audit.Config
	interval time.Duration
	once     bool
	report   string
}

func newAuditFollow() *cobra.Command {
	a := &auditing{}
	cmd := &cobra.Command{
		Use:   "follow --dir COPY --policy FILE --node URL... [--interval 30s | --once] [--report FILE]",
		Short: "Keep a copy, and check everything that the members do",
		Long: `Keep a copy of the log in a directory and check, round after round: the newest checkpoint of every node named
(name them all), each by the policy and the member sets that follow it, each consistent with the others and
with the copy; every new entry, judged again by the rules in force at its height; certificates drawn at
random, and those whose status changed last, asked of every responder.

The first run begins at the founding; the next go on where the copy is, whatever happened in between. An alarm
is told once, on standard error and as a line of COPY/alarms.jsonl, with evidence in COPY/evidence. Conditions
such as a silent node end by themselves; what members did stands until quorate audit clear. With --once there
is one round, then the report: exit 0 when no alarm stands, else 1.`,
		Example: `  quorate audit follow --dir copy --policy q/policy --node http://127.0.0.1:8440 --node http://127.0.0.1:8450 --report report.txt
  quorate audit follow --dir copy --policy q/policy --node http://127.0.0.1:8440 --once`,
		Args: cli.Args(cobra.NoArgs),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if a.once && cmd.Flags().Changed("interval") {
				return input.Usage(errors.New("--once and --interval exclude each other"))
			}
			return a.follow(cmd.Context(), cmd.OutOrStdout(), cmd.ErrOrStderr())
		},
	}
	f := cmd.Flags()
	f.StringVar(&a.cfg.Dir, "dir", "", "directory of the copy; made when it is not there")
	f.StringSliceVar(&a.Nodes, "node", nil, "URL of a node, repeated for every member's; none is trusted")
	f.StringVar(&a.Policy, "policy", "", "policy file (C2SP tlog-policy): the one thing trusted")
	f.DurationVar(&a.interval, "interval", 30*time.Second, "from the end of a round to the next")
	f.BoolVar(&a.once, "once", false, "make one round, print the report and end")
	f.StringVar(&a.report, "report", "", "file that the report is written to after each round; JSON when its name ends in .json")
	f.IntVar(&a.cfg.Samples, "samples", 16, "certificates that every responder is asked about in a round; 0: responders are not asked")
	f.DurationVar(&a.cfg.MaxAge, "max-age", 10*time.Minute, "how old cosignatures and OCSP answers may be")
	f.DurationVar(&a.cfg.MaxLag, "max-lag", time.Minute, "how long after a block a node may show none that has it")
	return cmd
}

func (a *auditing) follow(ctx context.Context, out, warn io.Writer) error {
	first := ""
	if len(a.Nodes) > 0 {
		first = a.Nodes[0]
	}
	if err := cli.Needs(map[string]string{"dir": a.cfg.Dir, "node": first, "policy": a.Policy}); err != nil {
		return err
	}
	if a.cfg.Samples < 0 || a.cfg.Samples > maxSamples || a.cfg.MaxAge <= 0 || a.cfg.MaxLag <= 0 || a.interval <= 0 {
		return input.Usage(fmt.Errorf("0 to %d samples; durations are more than nothing", maxSamples))
	}
	p, err := input.ReadPolicy(a.Policy)
	if err != nil {
		return err
	}
	if a.cfg.Samples == 0 {
		a.cfg.Samples = -1
	}
	a.cfg.FS, a.cfg.Policy, a.cfg.Channel, a.cfg.Nodes = vfs.Default, p, cli.ChannelOf(p.Origin), a.Nodes
	a.cfg.Now, a.cfg.Random, a.cfg.Log = time.Now, rand.Reader, slog.New(slog.NewTextHandler(warn, nil))
	auditor, err := audit.Open(a.cfg)
	if err != nil {
		return usageUnlessCoded(err)
	}
	if a.once {
		err = auditor.Round(ctx)
	} else {
		err = auditor.Run(ctx, a.interval, func() error {
			a.renew(auditor)
			return a.written(auditor)
		})
	}
	if err == nil && a.once {
		err = a.told(auditor, out)
	}
	return errors.Join(err, auditor.Close())
}

// maxSamples bounds what one round asks of a responder.
const maxSamples = 1000

// usageUnlessCoded makes what the user named the user's to put right.
func usageUnlessCoded(err error) error {
	if _, ok := reason.CodeOf(err); ok {
		return err
	}
	return input.Usage(err)
}

// renew takes the policy file as it is now, which may have been brought up to date. One that is good for nothing may be
// on its way: then the old one stays, and says when it ends.
func (a *auditing) renew(auditor *audit.Auditor) {
	p, err := input.ReadPolicy(a.Policy)
	if err != nil || bytes.Equal(p.Format(), a.cfg.Policy.Format()) {
		return
	}
	if auditor.Renew(p) == nil {
		a.cfg.Policy = p
	}
}

// written writes the report file, if one is wanted.
func (a *auditing) written(auditor *audit.Auditor) error {
	if a.report == "" {
		return nil
	}
	r, err := auditor.Report()
	if errors.Is(err, audit.ErrEmpty) {
		return nil
	}
	if err != nil {
		return err
	}
	text, err := reportBytes(r, filepath.Ext(a.report) == ".json")
	if err != nil {
		return err
	}
	return input.WriteNamed(a.report, text)
}

// told prints the report of one round; the exit code says whether alarms stand.
func (a *auditing) told(auditor *audit.Auditor, out io.Writer) error {
	if err := a.written(auditor); err != nil {
		return err
	}
	r, err := auditor.Report()
	if err == nil {
		printReport(out, r)
	} else if !errors.Is(err, audit.ErrEmpty) {
		return err
	}
	if len(auditor.Standing()) > 0 {
		return cli.Exit(cli.ExitNo)
	}
	return nil
}

func reportBytes(r *audit.Report, asJSON bool) ([]byte, error) {
	if !asJSON {
		return reportText(r), nil
	}
	raw, err := json.MarshalIndent(r, "", "  ")
	return append(raw, '\n'), err
}

func newAuditReport() *cobra.Command {
	var dir, from, to string
	var asJSON bool
	cmd := &cobra.Command{
		Use:   "report --dir COPY [--from DATE] [--to DATE] [--json]",
		Short: "Say what was checked, who did what, and what was found",
		Long: `Report on a copy that quorate audit follow keeps, and that is not followed at this moment: what was checked
and how much of it, who published and revoked how much, what members decided, what was found, with which
evidence, and what could not be checked, and why. --from and --to (that day not included) are days in UTC;
what was checked is since the copy was begun. The exit code says nothing about what was found.`,
		Example: "  quorate audit report --dir copy --from 2026-01-01 --to 2027-01-01",
		Args:    cli.Args(cobra.NoArgs),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := cli.Needs(map[string]string{"dir": dir}); err != nil {
				return err
			}
			begin, err := day("from", from)
			if err != nil {
				return err
			}
			end, err := day("to", to)
			if err != nil {
				return err
			}
			r, err := audit.ReadReport(vfs.Default, dir, begin, end, time.Now())
			if err != nil {
				return usageUnlessCoded(err)
			}
			text, err := reportBytes(r, asJSON)
			if err != nil {
				return err
			}
			_, err = cmd.OutOrStdout().Write(text)
			return err
		},
	}
	f := cmd.Flags()
	f.StringVar(&dir, "dir", "", "directory of the copy")
	f.StringVar(&from, "from", "", "first day, YYYY-MM-DD; default: the first")
	f.StringVar(&to, "to", "", "the day after the last, YYYY-MM-DD; default: everything")
	f.BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}

func day(flag, text string) (time.Time, error) {
	if text == "" {
		return time.Time{}, nil
	}
	t, err := time.Parse(time.DateOnly, text)
	if err != nil {
		return t, input.Usage(fmt.Errorf("--%s %q is not a day such as 2026-11-28", flag, text))
	}
	return t, nil
}

func newAuditClear() *cobra.Command {
	var dir, why string
	cmd := &cobra.Command{
		Use:   "clear --dir COPY --why TEXT NUMBER",
		Short: "Say that an alarm was looked into, and is settled",
		Long: `Clear an alarm by its number. What members did, such as two histories or an entry that the rules refuse,
stands as an alarm until a person has looked into it. The alarm, its evidence and the reason given stay in the
report.`,
		Example: `  quorate audit clear --dir copy --why "member ca-b was restored from a backup, see its letter of 3 May" 4`,
		Args:    cli.Args(cobra.ExactArgs(1)),
		RunE: func(cmd *cobra.Command, words []string) error {
			if err := cli.Needs(map[string]string{"dir": dir, "why": why}); err != nil {
				return err
			}
			number, err := strconv.ParseUint(words[0], 10, 64)
			if err != nil {
				return input.Usage(fmt.Errorf("%q is not the number of an alarm", words[0]))
			}
			if err := audit.Clear(vfs.Default, dir, number, why, time.Now, slog.New(slog.NewTextHandler(cmd.ErrOrStderr(), nil))); err != nil {
				return usageUnlessCoded(err)
			}
			return nil
		},
	}
	cmd.Flags().StringVar(&dir, "dir", "", "directory of the copy")
	cmd.Flags().StringVar(&why, "why", "", "what settled it, for whoever reads the report")
	return cmd
}
