package node

import (
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/installation/recovery"
	"github.com/quorate-pki/quorate/programs/member"
)

func newContinueExport() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "export --config FILE OUT",
		Short: "Write this node's log to a file for the other members",
		Long: `Write the log of a member or a replica to one file, and check it against the channel's checkpoint.
Stop the node first, because only then does the file have the blocks that are not final yet. The other members pass the
file with --source.

Unlike a backup, the file has no private keys and no configuration. It does reveal the log of a private channel.`,
		Example: "  quorate node continue export --config corp/quorate.json ca-a.log.zip",
		Args:    cobra.ExactArgs(1),
	}
	config := cmd.Flags().String("config", "", configHelp)
	cli.Require(cmd, "config")
	return cli.Command(cmd, func(cmd *cobra.Command, args []string) (done recovery.Copied, _ error) {
		c, err := member.ReadConfig(*config)
		if err != nil {
			return done, err
		}
		if _, err := os.Lstat(args[0]); err == nil { // It may be a key or a backup.
			return done, input.Usage(fmt.Errorf("%s exists already; choose a new name", args[0]))
		}
		err = durable.Write(args[0], 0o600, func(w io.Writer) (err error) {
			done, err = recovery.Export(cmd.Context(), w, recovery.ChannelOf(c))
			return err
		})
		return done, err
	}, cli.Line(func(c recovery.Copied) string {
		return fmt.Sprintf("exported channel %s without any key: %d entries, log %d", c.Channel, c.Entries, c.Log)
	}))
}
