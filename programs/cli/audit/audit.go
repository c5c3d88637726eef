// Package audit holds the command "audit", which follows and audits the log.
package audit

import (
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
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/audit"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/daemon/trustpolicy"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/audit/disclosure"
	"github.com/quorate-pki/quorate/reason"
)

// New returns the command "audit".
func New() *cobra.Command {
	cmd := cli.Noun("audit", "Audit the log independently, and report on it",
		newAuditFollow(), newAuditShow(), newAuditClear(), newEvidence(),
		newLog(), disclosure.New())
	cmd.Long = `An auditor trusts no member. It keeps its own copy of the log, and validates every entry again by the
rules that applied at the time. It compares what the nodes show, and checks the answers of their OCSP responders. See
docs/guides/auditor/README.md for what an audit finds and how to respond.`
	return cmd
}

// auditRun is one run of "quorate audit follow".
type auditRun struct {
	cli.Remote
	cfg      audit.Config
	interval time.Duration
	once     bool
	report   string
	monitor  string
	json     bool
}

func newAuditFollow() *cobra.Command {
	a := &auditRun{}
	cmd := &cobra.Command{
		Use:   "follow --dir COPY --policy FILE --node URL... [--interval 30s | --once [--json]] [--report FILE]",
		Short: "Keep a copy of the log, and check everything that the members do",
		Long: `Keep a copy of the log in a directory, and check it in rounds. Pass the URL of every member's node. In
each round the auditor:

  - verifies each node's newest checkpoint, and checks that it is consistent with the others and with the copy;
  - validates every new entry by the rules that applied at its height;
  - asks every OCSP responder about random certificates, and about those whose status changed most recently.

The first run starts at the beginning of the log, and later runs continue from the copy. Each alarm is reported once, on
standard error and in COPY/alarms.jsonl. Its evidence goes to COPY/evidence. An alarm about a condition, such as an
unreachable node, ends with the condition. An alarm about misbehaviour stays open until you run quorate audit clear.

With --once the command runs one round and prints the report. The exit code is 0 if no alarm is open, and 1 otherwise.`,
		Example: `  quorate audit follow --dir copy --policy q/policy --node http://127.0.0.1:8440 \
    --node http://127.0.0.1:8450 --report report.txt
  quorate audit follow --dir copy --policy q/policy --node http://127.0.0.1:8440 --once`,
		Args: cli.Args(cobra.NoArgs),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if a.once && cmd.Flags().Changed("interval") {
				return input.Usage(errors.New("--once cannot be combined with --interval"))
			}
			if a.json && !a.once {
				return input.Usage(errors.New("--json needs --once; for a continuous audit, use --report FILE.json"))
			}
			return a.follow(cmd.Context(), cmd.OutOrStdout(), cmd.ErrOrStderr())
		},
	}
	a.ReaderFlag(cmd)
	f := cmd.Flags()
	f.StringVar(&a.cfg.Dir, "dir", "", "directory for the copy of the log; created if it does not exist")
	f.StringSliceVar(&a.Nodes, "node", nil, "URL of a node, which is not trusted; repeat it for every member")
	f.StringVar(&a.Policy, "policy", "", "trust policy file (C2SP tlog-policy)")
	f.DurationVar(&a.interval, "interval", 30*time.Second, "pause between rounds")
	f.BoolVar(&a.once, "once", false, "run one round, print the report and exit")
	f.BoolVar(&a.json, "json", false, "with --once: print the report as JSON")
	f.StringVar(&a.report, "report", "",
		"write the report to this file after each round, as JSON if the name ends in .json")
	f.StringVar(&a.monitor, "monitor", "", daemon.MonitorUsage)
	f.IntVar(&a.cfg.Samples, "samples", 16,
		"number of certificates to check with each OCSP responder per round; 0 turns this off")
	f.DurationVar(&a.cfg.MaxAge, "max-age", 10*time.Minute, "maximum age of cosignatures and OCSP responses")
	f.DurationVar(&a.cfg.MaxLag, "max-lag", time.Minute, "how long a node may take to serve a new block")
	return cli.Require(cmd, "dir", "node", "policy")
}

func (a *auditRun) follow(ctx context.Context, out, warn io.Writer) error {
	if a.cfg.Samples < 0 || a.cfg.Samples > maxSamples {
		return input.Usage(fmt.Errorf("--samples is %d; it must be between 0 and %d", a.cfg.Samples, maxSamples))
	}
	if a.cfg.MaxAge <= 0 || a.cfg.MaxLag <= 0 || a.interval <= 0 {
		return input.Usage(errors.New("--max-age, --max-lag and --interval must be greater than zero"))
	}
	a.cfg.Now = time.Now
	a.cfg.Random = rand.Reader
	a.cfg.Log = slog.New(slog.NewTextHandler(warn, nil))
	if !a.once {
		stop := daemon.SurviveHangups(a.cfg.Log)
		defer stop()
	}
	reader, err := a.ReaderKey()
	if err != nil {
		return err
	}
	a.cfg.Reader = reader
	keeper, err := cli.OpenPolicy(trustpolicy.Config{
		File:       a.Policy,
		Copy:       filepath.Join(a.cfg.Dir, trustpolicy.CopyName),
		Client:     client.Config{Nodes: a.Nodes, Reader: reader},
		Classical:  true,
		ReaderName: a.ReaderName(),
		Log:        slog.New(slog.NewTextHandler(warn, &slog.HandlerOptions{Level: slog.LevelWarn})),
	})
	if err != nil {
		return err
	}
	if err := keeper.CheckExpiry(ctx); err != nil {
		return err
	}
	p := keeper.Policy()
	if a.cfg.Samples == 0 {
		a.cfg.Samples = -1
	}
	a.cfg.FS = vfs.Default
	a.cfg.Policy = p
	a.cfg.Channel = cli.ChannelOf(p.Origin)
	a.cfg.Nodes = a.Nodes
	a.cfg.StandIns = keeper.StandIns
	auditor, err := audit.Open(a.cfg)
	if err != nil {
		return usageUnlessCoded(err)
	}
	if a.once {
		err = a.auditOnce(ctx, keeper, auditor, out)
	} else {
		err = a.keepAuditing(ctx, keeper, auditor)
	}
	return errors.Join(err, auditor.Close())
}

// auditOnce runs a single round and prints its report.
func (a *auditRun) auditOnce(
	ctx context.Context, keeper *trustpolicy.Keeper, auditor *audit.Auditor, out io.Writer,
) error {
	if err := auditor.Round(ctx); err != nil {
		return err
	}
	_ = keeper.RenewDaily(ctx) // for the next run; an alarm announces the expiry
	return a.finishRound(auditor, out)
}

// keepAuditing runs rounds until ctx ends. The auditor is ready once it has finished a round.
func (a *auditRun) keepAuditing(ctx context.Context, keeper *trustpolicy.Keeper, auditor *audit.Auditor) error {
	d, err := daemon.Monitored(a.monitor, a.cfg.Log)
	if err != nil {
		return err
	}
	keeper.Monitor(d)
	d.WatchDisk(a.cfg.Dir)
	report := d.Reported("round")
	with := promauto.With(d.Metrics)
	alarms := with.NewGauge(prometheus.GaugeOpts{
		Name: "quorate_audit_open_alarms",
		Help: "Alarms of the auditor that are open.",
	})
	finished := with.NewGauge(prometheus.GaugeOpts{Name: "quorate_audit_round_timestamp_seconds",
		Help: "When the auditor finished its last round, or 0."})
	d.Start()
	err = auditor.Run(ctx, a.interval, func() error {
		alarms.Set(float64(len(auditor.OpenAlarms())))
		finished.SetToCurrentTime()
		report(nil)
		a.renewPolicy(ctx, keeper, auditor)
		return a.writeReport(auditor)
	})
	return errors.Join(err, d.Stop())
}

// maxSamples limits the number of requests to one OCSP responder in a round.
const maxSamples = 1000

// usageUnlessCoded turns an error without a reason code into a usage error. Such errors concern the user's files or
// flags.
func usageUnlessCoded(err error) error {
	if _, ok := reason.CodeOf(err); ok {
		return err
	}
	return input.Usage(err)
}

// renewPolicy gives the auditor the renewed trust policy. It runs after a round, so that the auditor has compared the
// nodes under the old one. If the renewal keeps failing, the auditor raises an alarm before the policy expires.
func (a *auditRun) renewPolicy(ctx context.Context, keeper *trustpolicy.Keeper, auditor *audit.Auditor) {
	_ = keeper.Renew(ctx)
	if p := keeper.Policy(); p != a.cfg.Policy && auditor.Renew(p) == nil {
		a.cfg.Policy = p
	}
}

// writeReport writes the report to the --report file, if there is one.
func (a *auditRun) writeReport(auditor *audit.Auditor) error {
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

// finishRound writes and prints the report after a single round. It returns cli.ExitNo if an alarm is open.
func (a *auditRun) finishRound(auditor *audit.Auditor, out io.Writer) error {
	if err := a.writeReport(auditor); err != nil {
		return err
	}
	r, err := auditor.Report()
	if errors.Is(err, audit.ErrEmpty) {
		return cli.NoIf(len(auditor.OpenAlarms()) > 0)
	}
	if err != nil {
		return err
	}
	text, err := reportBytes(r, a.json)
	if err != nil {
		return err
	}
	_, _ = out.Write(text) // The exit code reports the alarms even if the reader has closed the pipe.
	return cli.NoIf(len(auditor.OpenAlarms()) > 0)
}

func reportBytes(r *audit.Report, asJSON bool) ([]byte, error) {
	if !asJSON {
		return reportText(r), nil
	}
	raw, err := json.MarshalIndent(r, "", "  ")
	if err != nil {
		return nil, err
	}
	return append(raw, '\n'), nil
}

func newAuditShow() *cobra.Command {
	var dir string
	var since, until time.Time
	cmd := &cobra.Command{
		Use:   "show --dir COPY [--since TIME] [--until TIME] [--json]",
		Short: "Report what an audit checked and found",
		Long: `Print a report from the copy that quorate audit follow keeps. Stop that command first. The report
shows what was checked, how many certificates each organisation published and revoked, what the members decided, the
alarms with their evidence, and what could not be checked.

A date in --since or --until means 00:00 UTC. The counts of checks always cover the whole audit. Alarms
do not affect the exit code.`,
		Example: "  quorate audit show --dir copy --since 2026-01-01 --until 2027-01-01",
	}
	cmd.Flags().StringVar(&dir, "dir", "", "directory of the copy")
	cli.TimeFlag(cmd, &since, "since", "start of the period (default: the start of the log)")
	cli.TimeFlag(cmd, &until, "until", "end of the period, which is excluded (default: no limit)")
	return cli.Command(cli.Require(cmd, "dir"), func(cmd *cobra.Command, _ []string) (*audit.Report, error) {
		r, err := audit.ReadReport(vfs.Default, dir, since, until, time.Now())
		if err != nil {
			return nil, usageUnlessCoded(err)
		}
		return r, nil
	}, func(w io.Writer, r *audit.Report) error {
		_, err := w.Write(reportText(r))
		return err
	})
}

func newAuditClear() *cobra.Command {
	var dir, why string
	cmd := &cobra.Command{
		Use:   "clear --dir COPY --why TEXT [--json] NUMBER",
		Short: "Clear an alarm that you have investigated",
		Long: `Clear an alarm by its number. An alarm about misbehaviour, such as conflicting histories or an invalid
entry, stays open until a person has investigated it. The report keeps the alarm, its evidence and your explanation.`,
		Example: `  quorate audit clear --dir copy --why "member ca-b was restored from a backup, see its letter of 3 May" 4`,
		Args:    cobra.ExactArgs(1),
	}
	cmd.Flags().StringVar(&dir, "dir", "", "directory of the copy")
	cmd.Flags().StringVar(&why, "why", "", "why the alarm is settled, for readers of the report")
	return cli.Command(cli.Require(cli.YesFlag(cmd), "dir", "why"),
		func(cmd *cobra.Command, words []string) (*cli.Summary, error) {
			number, err := strconv.ParseUint(words[0], 10, 64)
			if err != nil {
				return nil, input.Usage(fmt.Errorf("%q is not the number of an alarm", words[0]))
			}
			if err := cli.Confirm(cmd, "Alarm %d of %s will be cleared for good, with the explanation %q.",
				number, dir, why); err != nil {
				return nil, err
			}
			if err := audit.Clear(vfs.Default, dir, number, why, time.Now,
				slog.New(slog.NewTextHandler(cmd.ErrOrStderr(), nil))); err != nil {
				return nil, usageUnlessCoded(err)
			}
			return cli.Summarise(map[string]uint64{"cleared": number}, "Cleared alarm %d.", number), nil
		}, cli.ShowSummary)
}
