package operate

import (
	"errors"
	"fmt"
	"path/filepath"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/internal/cli"
	"github.com/quorate-pki/quorate/internal/input"
	"github.com/quorate-pki/quorate/internal/server"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/node"
)

func newRetry() *cobra.Command {
	var config, channel string
	cmd := &cobra.Command{
		Use:   "retry --config FILE [--channel NAME]",
		Short: "Make a halted node try its block again",
		Long: `A node halts after it has crashed or been killed twice in the same block. Run this command on the node's machine to give
it two more attempts, for example after you have given it more memory. The node may be running.

A node whose peers make the block final catches up by itself, and does not need this command.`,
		Example: "  quorate node retry --config /etc/quorate/node.json",
		Args:    cli.Args(cobra.NoArgs),
	}
	asJSON := cli.JSONFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		c, err := readConfig(config, server.ReadMemberConfig)
		if err != nil {
			return err
		}
		dir := c.Data
		if channel != "" && channel != c.Set.Channel {
			if c.Channels == "" || !ledger.ValidName(channel) {
				return input.Usage(fmt.Errorf("%s does not run a channel %q", c.Member, channel))
			}
			dir = filepath.Join(c.Channels, channel, server.ChannelData)
		}
		height, err := node.Retry(vfs.Default, dir)
		if errors.Is(err, node.ErrNotHalted) {
			return input.Usage(fmt.Errorf("%s: %w; /readyz shows which channel has", dir, err))
		}
		if err != nil {
			return fmt.Errorf("resetting the attempts in %s: %w", dir, err)
		}
		if *asJSON {
			return cli.PrintJSON(cmd.OutOrStdout(), map[string]any{"member": c.Member, "height": height})
		}
		_, err = fmt.Fprintf(cmd.OutOrStdout(), "%s will try height %d again\n", c.Member, height)
		return err
	}
	cmd.Flags().StringVar(&config, "config", "", configHelp)
	cmd.Flags().StringVar(&channel, "channel", "", "the channel that has halted (default: the main channel)")
	return cmd
}
