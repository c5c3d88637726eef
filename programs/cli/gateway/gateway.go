// Package gateway holds the command "gateway", which runs a gateway.
package gateway

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/gateway"
	"github.com/quorate-pki/quorate/programs/cli"
)

// New returns the command "gateway".
func New() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "gateway --config FILE",
		Short: "Make nginx, strongSwan and others refuse revoked devices",
		Long: `Run next to a proxy, a VPN gateway or a broker until Ctrl-C. The command follows the log and keeps a
verified view of it on disk. Depending on the configuration, it terminates mutual TLS in front of a TCP service,
answers forward-auth requests, writes a CA bundle and CRLs, terminates strongSwan's IKE SAs and runs a hook.
docs/guides/gateway has the configuration and the recipes. A change to the rules in the file takes effect without a
restart.

The command prints "ready" once the view is fresh and the files are written. It starts even if no node is reachable,
and uses the stored view until that is older than max_age. It logs each refusal to standard error.`,
		Example: "  quorate gateway --config /etc/quorate/gateway.json",
	}
	cli.RunDaemon(cmd, gateway.ReadConfig, runGateway)
	return cmd
}

func runGateway(cmd *cobra.Command, cfg *gateway.Config) error {
	cfg.TuneMemory()
	g, err := gateway.Start(cfg, daemon.Options{Log: cfg.Logger(cmd.ErrOrStderr())})
	if err != nil {
		return err
	}
	ctx := cmd.Context()
	if g.WaitReady(ctx) == nil {
		line := "ready"
		if g.ForwardAuthAddr != nil {
			line += " forward-auth " + g.ForwardAuthAddr.String()
		}
		for _, address := range g.TLSProxyAddrs {
			line += " tls-proxy " + address.String()
		}
		if g.MonitorAddr != nil {
			line += " monitor " + g.MonitorAddr.String()
		}
		fmt.Fprintln(cmd.OutOrStdout(), line)
	}
	return g.Wait(ctx)
}
