// Package node holds the command "node", which runs a member's node or a replica and looks after its data.
package node

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/devnet"
	"github.com/quorate-pki/quorate/programs/member"
)

const configHelp = "the node's configuration file, see docs/guides/member/node.md"

// New returns the command "node". service is nil in a program that links no service.
func New(service ServiceCheck) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "node --config FILE",
		Short: "Run a member's node or a replica, and look after its data",
		Long: `Run only the node of a folder, until SIGINT or SIGTERM. "quorate serve" runs the whole folder. The node
prints "ready URL member NAME" when it serves clients. On its first start it waits for a quorum of members, and logs
which ones it cannot reach.

"quorate init", "quorate join" and "quorate up" create such folders, with the node's keys and data.

Never run two nodes for one member. Exit code 2 means that the configuration or the data directory is unusable, so a
restart will not help.

The same command runs a replica, which quorate join --replica creates.`,
		Example: "  quorate node --config /var/lib/quorate/quorate.json",
	}
	cli.RunDaemon(cmd, member.ReadConfig, func(cmd *cobra.Command, c *member.Config) error {
		cfg, err := c.MemberConfig()
		if err != nil {
			return err
		}
		cfg.Personal = true
		return runMember(cmd.Context(), cfg, cmd.OutOrStdout())
	})
	cmd.AddCommand(newCheck(), newRetry(), newContinue(service), newResetClock(service))
	return cmd
}

// PrepareProcess sets the Go runtime up for a process that runs one node.
func PrepareProcess() {
	devnet.ShareProcessors(1)
	cli.AbortOnPanic()
}

// runMember runs a member until the context ends.
func runMember(ctx context.Context, cfg member.MemberConfig, out io.Writer) error {
	PrepareProcess()
	m, err := member.Start(ctx, cfg)
	if ctx.Err() != nil && errors.Is(err, context.Canceled) {
		return nil // The node was stopped while it waited for its peers.
	}
	if err != nil {
		return member.ExplainOpen(err)
	}
	fmt.Fprintf(out, "ready %s member %s\n", m.URL, m.Name)
	select {
	case <-ctx.Done():
		return m.Stop()
	case err := <-m.Daemon.Failed():
		return errors.Join(member.ExplainOpen(err), m.Stop())
	}
}

func newRetry() *cobra.Command {
	var config string
	cmd := &cobra.Command{
		Use:   "retry --config FILE",
		Short: "Make a halted node try its block again",
		Long: `A node halts after it has crashed or been killed twice in the same block. Run this command on the
node's machine to give it two more attempts, for example after you have given it more memory. The node may be
running.

A node whose peers make the block final catches up by itself, and does not need this command.`,
		Example: "  quorate node retry --config /var/lib/quorate/quorate.json",
	}
	cmd.Flags().StringVar(&config, "config", "", configHelp)
	return cli.Command(cli.Require(cmd, "config"), func(cmd *cobra.Command, _ []string) (*cli.Summary, error) {
		c, err := member.ReadMemberConfig(config)
		if err != nil {
			return nil, err
		}
		height, err := node.Retry(vfs.Default, c.Data)
		if errors.Is(err, node.ErrNotHalted) {
			return nil, input.Usage(fmt.Errorf("%s: %w", c.Data, err))
		}
		if err != nil {
			return nil, fmt.Errorf("resetting the attempts in %s: %w", c.Data, err)
		}
		return cli.Summarise(map[string]any{"member": c.Member, "height": height}, "%s will try height %d again",
			c.Member, height), nil
	}, cli.ShowSummary)
}
