package slice

import (
	"errors"
	"fmt"
	"net"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/slicing"
	"github.com/quorate-pki/quorate/slicing/gate"
)

func newGate() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "gate --config FILE",
		Short: "Run a proxy that enforces the links in front of the SEPP",
		Long: `Run an HTTP/2 proxy for N32 in TLS mode. It accepts a peer only under the trust anchor of the PLMN in
the peer's certificate, checks the path and the slices of every request, and closes connections when their last link
has ended.

Partners connect to the address "listen", and their requests go to "upstream". This operator's SEPP sends its own
requests to "outbound", and they go to the address of the partner that they are for. The gate prints "ready" and its
addresses when it accepts connections. It reads its certificate, its key and "partners" again when they change.
docs/guides/operator/slicing.md has an example of the configuration.`,
		Example: "  quorate slice gate --config /etc/quorate/slice-gate.json",
	}
	cli.RunDaemon(cmd, gate.ReadConfig, runGate)
	return cmd
}

func runGate(cmd *cobra.Command, file *gate.File) error {
	if err := file.CheckOutputs(); err != nil {
		return err
	}
	d, err := daemon.New(file.Settings, daemon.Options{Log: file.Logger(cmd.ErrOrStderr())})
	if err != nil {
		return err
	}
	f := following{
		store:  slicing.Store(file.Path(file.State)),
		plmns:  file.PLMNs,
		maxAge: file.MaxViewAge,
		log:    d.Log,
		Remote: cli.Remote{Cmd: cmd, Nodes: file.Nodes, Policy: file.Path(file.Policy)},
	}
	f.AwaitsPolicy = true
	follower, err := f.open("gate", true)
	if err != nil {
		return errors.Join(err, d.Stop())
	}
	d.OnClose(follower.Close)
	d.Go(f.policy.Run)
	f.policy.Monitor(d)
	d.CertificatesExpire("trust_store_ca", file.Path(file.InsideCA))
	cfg := file.Config
	cfg.Follower = follower
	cfg.Certificate = d.Certificate
	g, err := gate.New(d, cfg)
	if err != nil {
		return errors.Join(err, d.Stop())
	}
	file.Watch(g)
	expired := f.policy.Expired()
	d.Start()
	if expired && d.WaitReady(cmd.Context()) != nil {
		return d.Stop() // The gate was told to stop while it waited for a new trust policy.
	}
	ready := "ready"
	for _, l := range []struct {
		name    string
		address net.Addr
	}{{"listen", g.InboundAddr}, {"outbound", g.OutboundAddr}, {"monitor", d.MonitorAddr}} {
		if l.address != nil {
			ready += fmt.Sprintf("  %s=%s", l.name, l.address)
		}
	}
	fmt.Fprintln(cmd.OutOrStdout(), ready)
	return d.Wait(cmd.Context())
}
