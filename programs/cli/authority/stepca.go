package authority

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/admincmd"
	"github.com/quorate-pki/quorate/programs/installation"
	"github.com/quorate-pki/quorate/programs/operator"
	"github.com/quorate-pki/quorate/programs/stepca"
)

// orFromStepCA gives the finished command "import" its second form, which takes a step-ca in place of files.
func orFromStepCA(cmd *cobra.Command) *cobra.Command {
	stepPath := cmd.Flags().String("from-step-ca", "", "directory of the step-ca that the service has taken over")
	config := cmd.Flags().String("config", "", "with --from-step-ca, the service's configuration file")
	cmd.MarkFlagsRequiredTogether("from-step-ca", "config")
	cmd.MarkFlagsMutuallyExclusive("from-step-ca", "credential")
	cmd.MarkFlagsMutuallyExclusive("from-step-ca", "dry-run")
	checkFiles := cmd.Args
	importFiles := cmd.RunE
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if *stepPath == "" {
			return checkFiles(cmd, args)
		}
		return cobra.ExactArgs(0)(cmd, args)
	}
	second := cli.Command(new(cobra.Command), func(cmd *cobra.Command, _ []string) (*cli.Summary, error) {
		return importStepCA(cmd.Context(), *config, *stepPath)
	}, cli.ShowSummary)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if *stepPath == "" {
			return importFiles(cmd, args)
		}
		return second.RunE(cmd, args)
	}
	return cmd
}

// importStepCA repeats the import of "init --from-step-ca".
func importStepCA(ctx context.Context, config, stepPath string) (*cli.Summary, error) {
	cfg, err := installation.ReadService(config)
	if err != nil {
		return nil, input.Usage(err)
	}
	source, err := stepca.Read(ctx, stepPath)
	if err != nil {
		return nil, err
	}
	report, err := stepca.Import(ctx, source, cfg, time.Now)
	if err != nil {
		return nil, err
	}
	return summarise(report), nil
}

func newCertificateExport() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "export --to-step-ca STEPPATH --config FILE",
		Short: "Carry certificates and revocations back to a step-ca",
		Long: `Write the service's certificates and revocations into the database of the step-ca that it has taken
over. Each certificate then renews by the rules of its provisioner, and one without a provisioner is put on hold. Also
end the ACME accounts and binding keys that have ended here. Stop the service and step-ca first. The command can be run
again. See docs/guides/operator/moving.md.`,
		Example: "  quorate authority certificate export --to-step-ca /etc/step-ca --config corp/quorate.json",
		Args:    cobra.NoArgs,
	}
	stepPath := cmd.Flags().String("to-step-ca", "", "directory of the step-ca, which \"step path\" prints")
	return admincmd.Local(cli.Require(cmd, "to-step-ca"),
		func(ctx context.Context, cfg *operator.Config, _ []string) (*cli.Summary, error) {
			done, err := stepca.HandBack(ctx, *stepPath, cfg, time.Now)
			if err != nil {
				return nil, err
			}
			return summarise(done), nil
		})
}

// A stepReport is the result of a move from or to a step-ca.
type stepReport interface {
	Summary() string
	Describe() []string
}

func summarise(report stepReport) *cli.Summary {
	summary := cli.Summarise(report, "%s", report.Summary())
	for _, line := range report.Describe() {
		summary.Add("%s", line)
	}
	return summary
}
