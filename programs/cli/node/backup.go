package node

import (
	"io"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/ledger/fsck"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/installation/recovery"
	"github.com/quorate-pki/quorate/programs/member"
)

func newBackup() *cobra.Command {
	var config string
	cmd := &cobra.Command{
		Use:   "backup --config FILE BACKUP",
		Short: "Back up a node's log",
		Long: `Write the node's log to one file, and check it against the channel's checkpoint. Run the
command on the node's machine, as a user who can read its files. The node may be running. An existing file is replaced
only when the new backup is complete.

The backup has no private keys and no configuration file. See docs/guides/member/backups.md.`,
		Example: "  quorate node backup --config /var/lib/quorate/node.json /backups/ca-a.zip",
		Args:    cobra.ExactArgs(1),
	}
	cmd.Flags().StringVar(&config, "config", "", configHelp)
	return cli.Command(cli.Require(cmd, "config"), func(cmd *cobra.Command, args []string) (*recovery.Copied, error) {
		c, err := member.ReadConfig(config)
		if err != nil {
			return nil, err
		}
		if err := input.CheckNotPrivateKey(args[0]); err != nil {
			return nil, err
		}
		var done recovery.Copied
		err = durable.Write(args[0], 0o600, func(w io.Writer) (err error) {
			done, err = recovery.Backup(cmd.Context(), w, recovery.ChannelOf(c))
			return err
		})
		if err != nil {
			return nil, err
		}
		if err := recovery.ChannelOf(c).NoteBackup(); err != nil {
			cli.PrintLine(cmd.ErrOrStderr(), "The backup is complete, but the node's metrics will not show it: %v", err)
		}
		return &done, nil
	}, showCopied("backed up"))
}

func newRestore() *cobra.Command {
	var config string
	cmd := &cobra.Command{
		Use:   "restore --config FILE BACKUP",
		Short: "Create a member's lost data directory from a backup",
		Long: `Validate the log in a backup, and create the node's data directory from it. The backup may be old, and
may be another member's. Then start the node while a quorum of the others is running. It signs nothing until they have
reported what its keys signed after the backup, and it fetches the newer entries from them.

First make sure that no other copy of the member is running. If a quorum has lost its data, or the channel has only one
or two members, use quorate node continue plan.

With a replica's configuration, the command creates the replica's data from a member's or a replica's backup.`,
		Example: "  quorate node restore --config /var/lib/quorate/node.json /backups/ca-a.zip",
		Args:    cobra.ExactArgs(1),
	}
	cmd.Flags().StringVar(&config, "config", "", configHelp)
	return cli.Command(cli.Require(cli.YesFlag(cmd), "config"),
		func(cmd *cobra.Command, args []string) (*recovery.Copied, error) {
			c, err := member.ReadConfig(config)
			if err != nil {
				return nil, err
			}
			if err := cli.Confirm(cmd, "The lost data of %s will be restored from %s. No other copy of this node "+
				"may be running.", c.Name(), args[0]); err != nil {
				return nil, err
			}
			done, err := recovery.Restore(cmd.Context(), recovery.ChannelOf(c), args[0])
			if err != nil {
				return nil, err
			}
			if set, err := fsck.MemberSet(vfs.Default, c.Data); err == nil && c.Replica == nil {
				if advice := recovery.Advice(set); advice != "" {
					cli.PrintLine(cmd.ErrOrStderr(), "%s", advice)
				}
			}
			return &done, nil
		}, showCopied("restored"))
}

func showCopied(verb string) func(io.Writer, *recovery.Copied) error {
	return func(out io.Writer, c *recovery.Copied) error {
		cli.PrintLine(out, "%s channel %s: %d entries, log %d", verb, c.Channel, c.Entries, c.Log)
		return nil
	}
}
