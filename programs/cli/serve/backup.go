package serve

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/admincmd"
	"github.com/quorate-pki/quorate/programs/installation"
	"github.com/quorate-pki/quorate/programs/operator"
)

func newBackup() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "backup FILE --config FILE",
		Short: "Back up a service's SQLite database",
		Long: `Write a consistent copy of the service's SQLite database to a new file. The service may be running.
The copy has subscribers' data but no key, so back up the service's keys and configuration separately, and keep them
elsewhere. For PostgreSQL, use pg_dump as docs/guides/operator/backups.md shows.`,
		Example: "  quorate serve backup monday.db --config svc/service.json",
		Args:    cobra.ExactArgs(1),
	}
	return admincmd.Local(cmd, func(ctx context.Context, cfg *operator.Config, args []string) (*cli.Summary, error) {
		keys := cfg.Path(cfg.SecretKey)
		return cli.Summarise(map[string]string{"file": args[0], "key_file": keys},
				"wrote %s; restoring it also needs the keys in %s", args[0], keys),
			operator.Backup(ctx, cfg, args[0])
	})
}

func newRestore() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "restore FILE --config FILE",
		Short: "Restore a service's SQLite database from a backup",
		Long: `Replace the SQLite database of a stopped service with a backup. The old database is kept under another
name.

A backup brings back the credentials that were revoked after it. A service whose database is older than its anchors on
the ledger therefore serves only CRLs, OCSP and CA certificates, and ends every admin's credential. To continue, get a
new admin credential on the service's machine, repeat the revocations of the missing period, and run
"quorate serve accept-restore". docs/guides/operator/backups.md has the steps, also for PostgreSQL.`,
		Example: "  quorate serve restore monday.db --config svc/service.json",
		Args:    cobra.ExactArgs(1),
	}
	cli.Irreversible(cmd, "This replaces the service's database with ARGS.")
	return admincmd.Local(cmd, func(ctx context.Context, cfg *operator.Config, args []string) (*cli.Summary, error) {
		kept, err := operator.Restore(ctx, cfg, args[0])
		if kept != "" {
			cli.PrintLine(cli.Notes(cmd), "kept the old database as %s", kept)
		}
		return cli.Summarise(map[string]string{"file": args[0], "old_database": kept},
			"restored %s; start the service, which says whether changes are missing", args[0]), err
	})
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
		Example: "  quorate serve clone --config new/service.json --service admin.json",
	}
	config := cmd.Flags().String("config", "", "the new instance's configuration file")
	type cloned struct {
		Entries uint64 `json:"entries"`
	}
	cli.Require(cmd, "config")
	return cli.AdminCommand(cmd, func(ctx context.Context, api *admin.Client, _ []string) (out cloned, _ error) {
		cfg, err := installation.ReadService(*config)
		if err == nil {
			out.Entries, err = operator.Clone(ctx, cfg, api)
		}
		return out, err
	}, cli.Line(func(out cloned) string {
		return fmt.Sprintf("copied a mirror of %d log entries; start the new instance", out.Entries)
	}))
}
