package start

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/enroll/acme"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/installation"
	"github.com/quorate-pki/quorate/programs/stepca"
)

// A takeover is the part of the result of "init" that is about a step-ca.
type takeover struct {
	Plan     *stepca.Plan   `json:"plan"`
	Imported *stepca.Report `json:"imported,omitempty"` // nil after a dry run

	shown bool // the admin has seen the plan at the terminal
}

// takeOver shows the plan for a step-ca, asks, and creates the folder. A dry run opens no key.
func takeOver(cmd *cobra.Command, cfg installation.CreateConfig, stepPath string, dryRun bool) (*result, error) {
	ctx := cmd.Context()
	if cfg.Chain != nil || cfg.RootKey != "" {
		return nil, input.Usage(errors.New("--from-step-ca keeps step-ca's CA; leave out --chain and --root-key"))
	}
	source, err := stepca.Read(ctx, stepPath)
	if err != nil {
		return nil, err
	}
	if cfg.CAKey != "" {
		source.Key = cfg.CAKey
	}
	now := time.Now()
	t := &stepca.Takeover{Source: source, Now: time.Now}
	t.Plan, err = stepca.NewPlan(source, stepca.Options{
		DNS:       cfg.DNS,
		Host:      cfg.Host,
		Addresses: stepca.Resolve(ctx, source.ChallengedNames(now)),
		Now:       now,
	})
	if err != nil {
		return nil, input.Usage(err)
	}
	cfg.Port, err = t.Plan.ChoosePorts(cfg.Port)
	if err != nil {
		return nil, input.Usage(err)
	}
	part := &takeover{Plan: t.Plan, shown: !dryRun && cli.WillAsk(cmd)}
	if dryRun {
		return &result{StepCA: part}, nil
	}
	if part.shown {
		cli.PrintLines(cmd.ErrOrStderr(), append(t.Plan.Describe(), ""))
	}
	if err := cli.Confirm(cmd, "This creates %s, and does not change or stop step-ca.", cfg.Dir); err != nil {
		return nil, err
	}
	if t.Key, err = source.OpenKey(now); err != nil {
		return nil, err
	}
	t.Configure(&cfg)
	r, err := initialise(cmd, cfg)
	if err != nil {
		return nil, err
	}
	r.StepCA = part
	part.Imported = t.Imported
	for _, g := range t.Plan.Grants {
		if r.ACME == "" && g.Settings.Directory != "" {
			r.ACME = acme.DirectoryURL(t.Plan.URL, g.Settings.Directory)
		}
	}
	if abs, err := filepath.Abs(stepPath); err == nil {
		stepPath = abs
	}
	r.Commands["import"] = fmt.Sprintf("quorate authority certificate import --from-step-ca %s --config %s",
		quote(stepPath), quote(r.Config))
	return r, nil
}

func showTakeover(w io.Writer, r *result) error {
	if !r.StepCA.shown {
		cli.PrintLines(w, append(r.StepCA.Plan.Describe(), ""))
	}
	if r.created == nil {
		cli.PrintLine(w, "Nothing was created.")
		return nil
	}
	cli.PrintLine(w, "Created %s for the organisation %s.", r.created.Dir, r.Organisation)
	cli.PrintLine(w, "%s", r.StepCA.Imported.Summary())
	cli.PrintLines(w, r.notes())
	cli.PrintLines(w, []string{
		"", "step-ca still serves your clients. To switch, stop it, and import what it has done in the meantime:",
		"", "  " + r.Commands["import"],
		"", "Only then start the daemon:",
		"", "  " + r.Commands["serve"],
		"", fmt.Sprintf("Move %s to a safe place. docs/guides/operator/moving.md has the way back.",
			r.path(installation.OfflineDir)),
	})
	return nil
}
