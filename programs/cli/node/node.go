// Package node holds the command "node", which runs a member's node or a replica and looks after its data.
package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/devnet"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
	"github.com/quorate-pki/quorate/programs/member"
)

const configHelp = "the node's configuration file, see docs/guides/member/node.md"

// New returns the command "node". service is nil in a program that links no service.
func New(service ServiceCheck) *cobra.Command {
	var initialise bool
	cmd := &cobra.Command{
		Use:   "node --config FILE [--init]",
		Short: "Run a member's node or a replica, and look after its data",
		Long: `Run one member's node until SIGINT or SIGTERM. The node prints "ready URL member NAME" when it serves
clients. On its first start it waits for a quorum of members, and logs which ones it cannot reach.

The data directory must exist. Create it once with --init or quorate node init, or with quorate restore if it
was lost.

Never run two nodes for one member. Exit code 2 means that the configuration or the data directory is unusable, so a
restart will not help.

The same command runs a replica, which quorate join --replica creates.`,
		Example: "  quorate node --config /var/lib/quorate/quorate.json",
	}
	cli.RunDaemon(cmd, member.ReadConfig, func(cmd *cobra.Command, c *member.Config) error {
		if initialise && c.Replica == nil { // A replica creates its own data directory.
			if entries, _ := os.ReadDir(c.Data); len(entries) > 0 {
				return input.Usage(fmt.Errorf("%s already exists; start the node without --init", c.Data))
			}
			shown, err := initData(c)
			if err != nil {
				return err
			}
			_ = cli.ShowSummary(cmd.OutOrStdout(), shown) // A node runs even if its output fails.
		}
		cfg, err := c.MemberConfig()
		if err != nil {
			return err
		}
		return runMember(cmd.Context(), cfg, cmd.OutOrStdout())
	})
	cmd.Flags().BoolVar(&initialise, "init", false, "run quorate node init first; only for a member's very first start")
	cmd.AddCommand(newInit(), newCheck(), newRetry(), newContinue(service),
		newResetClock(service))
	return cmd
}

func newInit() *cobra.Command {
	var config string
	cmd := &cobra.Command{
		Use:   "init --config FILE",
		Short: "Create the data directory of a member that has never run",
		Long: `Create the data directory of a member that has never run. The directory must be empty or absent. The
command prints the channel id and the SHA-256 of the genesis block. Compare both with the other members over a
trusted channel.

A member that has run before must remember what it signed. If its data is lost, use quorate restore instead.
A folder from quorate init or quorate join already has its data, so the command refuses it.`,
		Example:     "  quorate node init --config node.json",
		Annotations: map[string]string{cli.IgnoresContext: "true"}, // A service's user may have no readable home.
	}
	cmd.Flags().StringVar(&config, "config", "", configHelp)
	return cli.Command(cmd, func(cmd *cobra.Command, _ []string) (*cli.Summary, error) {
		if err := cli.Needs(map[string]string{"config": config}); err != nil {
			return nil, err
		}
		c, err := member.ReadMemberConfig(config)
		if err != nil {
			return nil, err
		}
		return initData(c)
	}, cli.ShowSummary)
}

// initData creates the data directory of a member that has never run, and returns what the members should compare.
func initData(c *member.Config) (*cli.Summary, error) {
	if err := c.CheckNeedsInit(); err != nil {
		return nil, err
	}
	if err := c.CheckGenesisKeys(); err != nil {
		return nil, input.Usage(err)
	}
	if err := bootstrap.InitData(c.Data, c.Data+".bootstrapping", c.GenesisBlock, false); err != nil {
		return nil, input.Usage(fmt.Errorf("data: %w", err))
	}
	block, initial := ledger.Sum(c.GenesisBlock), c.Set.ByName(c.Member) != nil
	shown := cli.Summarise(map[string]any{"member": c.Member, "data": c.Data, "initial_member": initial,
		"channel": fmt.Sprintf("%x", c.ChannelID), "block": fmt.Sprintf("%x", block)}, "%s is at genesis of channel %x",
		c.Member, c.ChannelID)
	shown.Add("genesis block with SHA-256 %x: all members must have the same", block)
	if !initial {
		shown.Add("%s is not one of the initial members (%s). Its node waits until the members admit it by vote "+
			"(docs/guides/member/members.md).",
			c.Member, strings.Join(c.Set.Names(), ", "))
	}
	return shown, nil
}

// PrepareProcess sets the Go runtime up for a process that runs one node.
func PrepareProcess() {
	devnet.ShareProcessors(1)
	abortOnPanic()
}

// runMember runs a member until the context ends.
func runMember(ctx context.Context, cfg member.MemberConfig, out io.Writer) error {
	PrepareProcess()
	m, err := member.Start(ctx, cfg)
	switch {
	case err == nil:
	case ctx.Err() != nil && errors.Is(err, context.Canceled):
		return nil // The node was stopped while it waited for its peers.
	default:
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
