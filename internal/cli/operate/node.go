package operate

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/internal/bootstrap"
	"github.com/quorate-pki/quorate/internal/cli"
	"github.com/quorate-pki/quorate/internal/devnet"
	"github.com/quorate-pki/quorate/internal/input"
	"github.com/quorate-pki/quorate/internal/server"
	"github.com/quorate-pki/quorate/ledger"
)

func newNode() *cobra.Command {
	var config string
	cmd := &cobra.Command{
		Use:   "node --config FILE",
		Short: "Run one member's node until SIGINT or SIGTERM",
		Long: `Run one member's node until SIGINT or SIGTERM: what each member of a consortium runs on its own machine.
docs/guides/member/node.md explains the configuration file.

Prints one line "ready URL member NAME" once users are answered. The first time of all that is when a quorum
of the members runs. Its directory is made by quorate init, once, or by quorate recover after it was lost.

Never run two nodes of one member. A node that is refused because of its configuration or its directory exits
with 2: starting it again cannot help.`,
		Example: "  quorate node --config /etc/quorate/node.json",
		Args:    cli.Args(cobra.NoArgs),
		RunE: func(cmd *cobra.Command, _ []string) error {
			c, err := configured(config)
			if err != nil {
				return err
			}
			cfg, err := c.MemberConfig()
			if err != nil {
				return err
			}
			return runMember(cmd.Context(), cfg, cmd.OutOrStdout())
		},
	}
	cmd.Flags().StringVar(&config, "config", "", "configuration file")
	return cmd
}

func newInit() *cobra.Command {
	var config string
	cmd := &cobra.Command{
		Use:   "init --config FILE",
		Short: "Make the data directory of a member that never ran",
		Long: `Make the data directory of a member that never ran, at genesis. Prints the id of the channel that the genesis
block founds: compare it with the other members' over a channel you trust, and write it into the
configuration.

A member that ever ran has signed, and must not forget what: if its directory is gone, use quorate recover. A
directory that holds anything is refused.`,
		Example: "  quorate init --config /etc/quorate/node.json",
		Args:    cli.Args(cobra.NoArgs),
		RunE:    func(cmd *cobra.Command, _ []string) error { return makeData(cmd.OutOrStdout(), config, false) },
	}
	cmd.Flags().StringVar(&config, "config", "", "configuration file")
	return cmd
}

func configured(path string) (*server.Config, error) {
	if err := cli.Needs(map[string]string{"config": path}); err != nil {
		return nil, err
	}
	return server.ReadConfig(path)
}

// makeData is init, and join.
func makeData(out io.Writer, config string, rejoin bool) error {
	c, err := configured(config)
	if err != nil {
		return err
	}
	tmp, line := c.Data+".founding", fmt.Sprintf("%s is at genesis of channel %x", c.Member, c.ChannelID)
	if rejoin {
		if c.Alone() {
			return input.Usage(bootstrap.ErrAlone)
		}
		tmp, line = c.Data+bootstrap.Joining, c.Member+" will rejoin when it is started"
	} else if err := c.CheckFounder(); err != nil {
		return input.Usage(err)
	}
	if err := bootstrap.InitData(c.Data, tmp, c.GenesisBlock, rejoin); err != nil {
		return input.Usage(fmt.Errorf("data: %w", err))
	}
	fmt.Fprintln(out, line)
	if !rejoin {
		fmt.Fprintf(out, "genesis block with SHA-256 %x: all members must have the same\n", ledger.Sum(c.GenesisBlock))
	}
	if !rejoin && c.Set.ByName(c.Member) == nil {
		fmt.Fprintf(out, "%s is none of its founders, %s: it runs once the members have let it in by vote (docs/guides/member/members.md)\n", c.Member, strings.Join(bootstrap.MemberNames(c.Set), ", "))
	}
	return nil
}

// runMember runs a member until the context ends.
func runMember(ctx context.Context, cfg server.MemberConfig, out io.Writer) error {
	devnet.ShareProcessors(1)
	abortOnPanic()
	m, err := server.Start(ctx, cfg)
	switch {
	case err == nil:
	case ctx.Err() != nil && errors.Is(err, context.Canceled):
		return nil // told to stop while it waited for the others
	default:
		return server.ExplainOpen(err)
	}
	fmt.Fprintf(out, "ready %s member %s\n", m.URL, m.Name)
	m.Attend(Announce(out, m.Name))
	select {
	case <-ctx.Done():
		return m.Stop()
	case err := <-m.Done:
		if errors.Is(err, http.ErrServerClosed) {
			err = nil
		}
		return errors.Join(server.ExplainOpen(err), m.Stop())
	}
}

// Announce prints a line for each further channel that answers.
func Announce(out io.Writer, name string) func(url string, c *server.Channel) {
	return func(url string, c *server.Channel) {
		fmt.Fprintf(out, "ready %s member %s channel %s\n", url, name, c.Name)
	}
}
