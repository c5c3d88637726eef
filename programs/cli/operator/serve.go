// Package operator holds the commands that create, run and administer an operator's service.
package operator

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/operator"
)

// Group returns the commands of an operator's service.
func Group() cli.Group {
	return cli.Group{Title: "Run an operator's service:", Commands: []*cobra.Command{newServe(), newACME(), newPerson(), newApp(), newSIM(),
		newWebhook(), newNumber(), newMatch()}}
}

func newServe() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "serve --config FILE",
		Short: "Run an operator's CA with ACME, CMP, EST and SCEP",
		Long: `Run an operator's service until Ctrl-C. It issues certificates by ACME, CMP, EST and SCEP, publishes each on the
ledger before it returns it, and serves CRLs and OCSP. Create the configuration with "quorate serve init".
docs/guides/operator/README.md describes it.

The command prints "listening" once it accepts connections, and "ready" once all checks of /readyz pass. It starts
even if no node is reachable.`,
		Example: "  quorate serve --config svc/service.json",
	}
	cli.RunDaemon(cmd, operator.ReadConfig, serve)
	cmd.AddCommand(newInit(), newIssuer(), newRoot(), newAdmin(), newSecret(), newEnrolmentCredential(), newCertificate(),
		newTemplate(), newInventory(), newForeignCA(), newDeliveryNote(), newVendorRevocation(),
		newAudit(), newBackup(), newRestore(), newClone())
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
