package batch

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/enroll/station"
	"github.com/quorate-pki/quorate/programs/cli"
)

func newStation() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "station --config FILE",
		Short: "Run an HTTP service that gives certificates to a production line",
		Long: `Serve a JSON API for the line's software until Ctrl-C. The station signs a CSR with the vendor's
registered CA, or accepts a self-issued certificate. It answers at once, also while no node is reachable. It closes
batches by size or age, uploads them when it can, and keeps the receipts. See docs/guides/factory/station.md.`,
		Example: "  quorate batch station --config station.json",
	}
	var allowUnreadable bool
	cli.AllowUnreadableFlag(cmd, &allowUnreadable)
	cli.RunDaemon(cmd, station.ReadConfig, func(cmd *cobra.Command, cfg *station.Config) error {
		cfg.AllowUnreadable = allowUnreadable
		s, err := station.Start(cfg, daemon.Options{Log: cfg.Logger(cmd.ErrOrStderr())})
		if err != nil {
			return err
		}
		fmt.Fprintln(cmd.OutOrStdout(), "ready", s.Addr)
		return s.Wait(cmd.Context())
	})
	var role string
	add := clientCommand("add --config FILE NAME", "Add a client, and print its token",
		func(c *station.Clients, ctx context.Context, name string) ([]station.Client, error) {
			return c.Add(ctx, name, admin.Role(role))
		})
	add.Flags().StringVar(&role, "role", "line", "line, or supervisor, which may also retry and remove certificates")
	cmd.AddCommand(cli.Noun("client", "Manage the clients of a station, also while it runs", add,
		clientCommand("list --config FILE", "List the clients",
			func(c *station.Clients, ctx context.Context, _ string) ([]station.Client, error) { return c.List(ctx) }),
		clientCommand("rotate --config FILE NAME", "Replace a client's token, and print the new one",
			(*station.Clients).Rotate),
		cli.Irreversible(clientCommand("remove --config FILE NAME", "Remove a client", (*station.Clients).Remove),
			"This removes the client ARGS.")))
	return cmd
}

// clientCommand returns a command that passes its argument, if it has one, to run. It prints a new token, or else the
// clients that run returns.
func clientCommand(
	use, short string, run func(*station.Clients, context.Context, string) ([]station.Client, error),
) *cobra.Command {
	cmd := &cobra.Command{
		Use:   use,
		Short: short,
		Args:  cli.Args(cobra.ExactArgs(strings.Count(use, "NAME"))),
		Example: "  quorate batch station client " +
			strings.NewReplacer("FILE", "station.json", "NAME", "fixture-1").Replace(use),
	}
	path := cmd.Flags().String("config", "", "the station's configuration file")
	return cli.Command(cli.Require(cmd, "config"), func(cmd *cobra.Command, args []string) ([]station.Client, error) {
		cfg, err := station.ReadConfig(*path)
		if err != nil {
			return nil, err
		}
		store, err := station.OpenClients(cfg)
		if err != nil {
			return nil, err
		}
		defer store.Close()
		clients, err := run(store, cmd.Context(), cmp.Or(args...))
		if err != nil {
			return nil, err
		}
		return append([]station.Client{}, clients...), nil
	}, func(w io.Writer, clients []station.Client) error {
		if len(clients) == 1 && clients[0].Token != "" {
			_, err := fmt.Fprintln(w, clients[0].Token)
			return err
		}
		return cli.Rows([]string{"NAME", "ROLE"}, func(c station.Client) []any { return []any{c.Name, c.Role} })(w,
			clients)
	})
}
