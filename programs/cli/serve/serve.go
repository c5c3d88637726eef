// Package serve holds the command "serve", which creates, runs and looks after an operator's service.
package serve

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/operator"
)

// New returns the command "serve".
func New() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "serve --config FILE",
		Short: "Run an operator's service: its CA and its login",
		Long: `Run an operator's service until Ctrl-C. It issues certificates by ACME, CMP, EST and SCEP, publishes
each on the ledger before it returns it, and serves CRLs and OCSP. Create the configuration with "quorate serve
init". docs/guides/operator/README.md describes it, and "quorate authority" manages its CA.

The command prints "listening" once it accepts connections, and "ready" once all checks of /readyz pass. It starts
even if no node is reachable.`,
		Example: "  quorate serve --config svc/service.json",
	}
	cli.RunDaemon(cmd, operator.ReadConfig, serve)
	cmd.AddCommand(newInit(), newClone(), newBackup(), newRestore(), newAcceptRestore(),
		newAdmin(), newAudit(), newSecret(), newWebhook())
	return cmd
}

func serve(cmd *cobra.Command, cfg *operator.Config) error {
	ctx := cmd.Context()
	s, err := operator.Start(ctx, cfg, daemon.Options{Log: cfg.Logger(cmd.ErrOrStderr())})
	if err != nil {
		return err
	}
	fmt.Fprintf(cmd.OutOrStdout(), "listening %s %s\n", cfg.HTTPS.URL, cfg.HTTP.URL)
	if s.WaitReady(ctx) == nil {
		fmt.Fprintf(cmd.OutOrStdout(), "ready %s operator %s\n", cfg.HTTPS.URL, cfg.Organisation.Name)
	}
	return s.Wait(ctx)
}
