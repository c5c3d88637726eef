// Package backups holds the commands "backup" and "restore".
package backups

import (
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/installation/backup"
)

// NewBackup returns the command "backup".
func NewBackup() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "backup FILE --config FILE",
		Short: "Back up an installation into one file",
		Long: `Write the configuration, the daemon's keys, the node's log and the service's SQLite database to a new
file. The daemon may be running. The file has private keys and subscribers' data, so protect it like the machine.
Never give it to another member.

The command reads the file back. It fails if a key or another file that a restore needs is missing or damaged.

The backup never has the keys in offline/. The command says what else needs a backup of its own: a database in
PostgreSQL, keys in a hardware module, and files outside the directory of --config. See docs/guides/backups.md.`,
		Example: "  quorate backup monday.zip --config corp/quorate.json",
		Args:    cobra.ExactArgs(1),
	}
	config := cmd.Flags().String("config", "", "the configuration file")
	return cli.Command(cli.Require(cmd, "config"), func(cmd *cobra.Command, args []string) (*backup.Written, error) {
		return backup.Write(cmd.Context(), *config, args[0], time.Now())
	}, showBackup)
}

func showBackup(w io.Writer, b *backup.Written) error {
	cli.PrintLine(w, "Wrote %s. It has the daemon's private keys, so give it to nobody, and keep it off this machine.",
		b.File)
	if b.Postgres {
		cli.PrintLine(w, "Not included: the database in PostgreSQL. Now use pg_dump, as %s shows.",
			"docs/guides/backups.md")
	}
	if b.InModule {
		cli.PrintLine(w, "Not included: the keys in a hardware module or an agent. Back them up with its own tools.")
	}
	for _, path := range b.Outside {
		cli.PrintLine(w, "Not included: %s. Copy it yourself.", path)
	}
	return nil
}
