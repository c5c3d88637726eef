package serve

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/admincmd"
	"github.com/quorate-pki/quorate/programs/installation"
	"github.com/quorate-pki/quorate/programs/operator"
)

func newMoveDatabase() *cobra.Command {
	var config, to string
	cmd := &cobra.Command{
		Use:   "move-database --config FILE --database URL",
		Short: "Move a service's database from SQLite to PostgreSQL",
		Long: `Copy the SQLite database of a stopped service to an empty PostgreSQL database, and compare every row.
Only then does the command change the setting database in the configuration file. If it fails, it changes nothing.
Run it as the daemon's user.

Other users of the machine can see a command line, so prefer a password file: add ?passfile=FILE to the URL.`,
		Example: "  quorate serve move-database --config corp/quorate.json --database postgres://quorate@db/quorate",
	}
	cmd.Flags().StringVar(&config, "config", "", "the service's configuration file")
	cmd.Flags().StringVar(&to, "database", "", "postgres:// URL of an empty database")
	cli.Require(cmd, "config", "database")
	return cli.Command(cmd, func(cmd *cobra.Command, _ []string) (*cli.Summary, error) {
		cfg, err := installation.ReadService(config)
		if err != nil {
			return nil, err
		}
		moved, err := operator.MoveDatabase(cmd.Context(), cfg, config, to, time.Now)
		if err != nil {
			return nil, err
		}
		old := cfg.SQLite() + operator.MovedSuffix
		return cli.Summarise(map[string]any{"tables": moved.Tables, "rows": moved.Rows, "old_database": old},
			"Moved %d rows in %d tables to PostgreSQL, and changed %s.", moved.Rows, moved.Tables, config).
			Add("Start the daemon. Then delete %s, because erasures do not reach it.", old).
			Add("From now on, a backup also needs pg_dump."), nil
	}, cli.ShowSummary)
}

func newAcceptRestore() *cobra.Command {
	return admincmd.Call(cli.Irreversible(&cobra.Command{
		Use:   "accept-restore",
		Short: "Accept a restore, so that the service serves again",
		Long: `Declare on the ledger that the changes since the backup are lost, and let all instances serve again.
Every later verification of the audit trail reports the gap. The command needs the role admins.`,
		Example: "  quorate serve accept-restore --service admin.json",
	}, "This declares on the ledger that the changes since the backup are lost."), operator.RestoreAcceptPath, nil, nil,
		cli.Line(func(lost audittrail.Period) string {
			return fmt.Sprintf("accepted: the changes %s are lost", lost)
		}))
}

func newClone() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "clone --config FILE --service ADMIN-FILE",
		Short: "Give a new instance the mirror of a running one",
		Long: `Copy a running instance's mirror of the ledger into the directory of a new instance, so that the new
one need not read the whole log before it is ready. Run it before the new instance first starts. It needs the role
admins.

The mirror has no key and no secret. The command checks its position in the log against the new instance's trust policy,
and trusts the running instance for its records.`,
		Example: "  quorate serve clone --config new/quorate.json --service admin.json",
	}
	config := cmd.Flags().String("config", "", "the new instance's configuration file")
	type cloned struct {
		Entries uint64 `json:"entries"`
	}
	cli.Require(cmd, "config")
	return cli.AdminCommand(cmd, func(ctx context.Context, api *admin.Client, _ []string) (out cloned, _ error) {
		cfg, err := installation.ReadService(*config)
		if err != nil {
			return out, err
		}
		out.Entries, err = operator.Clone(ctx, cfg, api)
		return out, err
	}, cli.Line(func(out cloned) string {
		return fmt.Sprintf("copied a mirror of %d log entries; start the new instance", out.Entries)
	}))
}
