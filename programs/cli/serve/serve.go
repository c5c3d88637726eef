// Package serve holds the command "serve", which runs a folder and looks after an operator's service.
package serve

import (
	"context"
	"fmt"
	"sync"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/node"
	"github.com/quorate-pki/quorate/programs/installation"
)

// New returns the command "serve".
func New() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "serve --config FILE",
		Short: "Run an organisation's CA, login and node",
		Long: `Run what a configuration file has until Ctrl-C: an operator's service, a node, or both. The service
issues certificates by ACME, CMP, EST and SCEP, publishes each on the ledger before it returns it, and serves CRLs
and OCSP. "quorate authority" manages its CA.

"quorate init" creates a configuration for an organisation that starts alone (docs/guides/start.md). "quorate join"
creates one for an organisation that joins others (docs/guides/member/members.md).

The command prints "listening" once the service accepts connections, and "ready" once all checks of /readyz pass.
The service starts even if no node is reachable, and keeps running if its own node stops.`,
		Example: "  quorate serve --config corp/quorate.json",
	}
	cli.RunDaemon(cmd, installation.ReadToRun, serve)
	cmd.AddCommand(newClone(), newAcceptRestore(), newMoveDatabase(),
		newAdmin(), newAudit(), newSecret(), newWebhook())
	return cmd
}

func serve(cmd *cobra.Command, cfg *installation.Config) error {
	if cfg.Node != nil {
		node.PrepareProcess()
	}
	running, err := installation.Start(cmd.Context(), cfg, cmd.ErrOrStderr())
	if err != nil {
		return err
	}
	if s := cfg.Service; s != nil {
		fmt.Fprintf(cmd.OutOrStdout(), "listening %s %s\n", s.HTTPS.URL, s.HTTP.URL)
	}
	ctx, cancel := context.WithCancel(cmd.Context())
	var announcing sync.WaitGroup
	announcing.Go(func() {
		switch s := cfg.Service; {
		case running.WaitReady(ctx) != nil: // Wait reports the cause.
		case s != nil:
			fmt.Fprintf(cmd.OutOrStdout(), "ready %s operator %s\n", s.HTTPS.URL, s.Organisation.Name)
		default:
			fmt.Fprintf(cmd.OutOrStdout(), "ready %s member %s\n", cfg.NodeURL, cfg.Node.Name())
		}
	})
	defer announcing.Wait()
	defer cancel()
	return running.Wait(ctx)
}
