package operator

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/internal/audittrail"
	"github.com/quorate-pki/quorate/internal/cli"
	"github.com/quorate-pki/quorate/internal/service"
	"github.com/quorate-pki/quorate/internal/service/admin"
)

// databaseCommand completes a command that runs on the service's machine. It has --config, and a file as its argument.
func databaseCommand(cmd *cobra.Command, run func(cfg *service.Config, file string) error) *cobra.Command {
	config := cmd.Flags().String("config", "", "the service's configuration file")
	cmd.Args = cli.Args(cobra.ExactArgs(1))
	cmd.RunE = func(_ *cobra.Command, args []string) error {
		if err := cli.Needs(map[string]string{"config": *config}); err != nil {
			return err
		}
		cfg, err := service.ReadConfig(*config)
		if err != nil {
			return err
		}
		return run(cfg, args[0])
	}
	return cmd
}

func newBackup() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "backup FILE --config FILE",
		Short: "Back up a service's SQLite database",
		Long: `Write a consistent copy of the service's SQLite database to a new file. The service may be running. The copy has
subscribers' data but no key, so back up the service's keys and configuration separately, and keep them elsewhere.
For PostgreSQL, use pg_dump as docs/guides/operator/backups.md shows.`,
		Example: "  quorate serve backup monday.db --config svc/service.json",
	}
	return databaseCommand(cmd, func(cfg *service.Config, file string) error {
		if err := service.Backup(cmd.Context(), cfg, file); err != nil {
			return err
		}
		cli.PrintLine(cmd.OutOrStdout(), "wrote %s; restoring it also needs the keys in %s", file, cfg.Path(cfg.SecretKey))
		return nil
	})
}

func newRestore() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "restore FILE --config FILE",
		Short: "Restore a service's SQLite database from a backup",
		Long: `Replace the SQLite database of a stopped service with a backup. The old database is kept under another name.

A backup brings back the credentials that were revoked after it. A service whose database is older than its anchors on
the ledger therefore serves only CRLs, OCSP and CA certificates, and ends every admin's credential. To continue, get a
new admin credential on the service's machine, repeat the revocations of the missing period, and run
"quorate serve restore accept". docs/guides/operator/backups.md has the steps, also for PostgreSQL.`,
		Example: "  quorate serve restore monday.db --config svc/service.json",
	}
	cmd.AddCommand(callCommand(&cobra.Command{
		Use:   "accept",
		Short: "Accept a restore, so that the service serves again",
		Long: `Declare on the ledger that the changes since the backup are lost, and let all instances serve again. Every later
verification of the audit trail reports the gap. The command needs the role admins.`,
		Example: "  quorate serve restore accept --service admin.json",
	}, service.RestoreAcceptPath, nil, nil, func(w io.Writer, lost audittrail.Period) error {
		_, err := fmt.Fprintf(w, "accepted: the changes %s are lost\n", lost)
		return err
	}))
	return databaseCommand(cmd, func(cfg *service.Config, file string) error {
		kept, err := service.Restore(cmd.Context(), cfg, file)
		if kept != "" {
			cli.PrintLine(cmd.OutOrStdout(), "kept the old database as %s", kept)
		}
		if err == nil {
			cli.PrintLine(cmd.OutOrStdout(), "restored %s; start the service, which says whether changes are missing", file)
		}
		return err
	})
}

func newClone() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "clone --config FILE --service ADMIN-FILE",
		Short: "Give a new instance the mirror of a running one",
		Long: `Copy a running instance's mirror of the ledger into the directory of a new instance, so that the new one need not read
the whole log before it is ready. Run it before the new instance first starts. It needs the role admins.

The mirror has no key and no secret. The command checks its position in the log against the new instance's trust policy,
and trusts the running instance for its records.`,
		Example: "  quorate serve clone --config new/service.json --service admin.json",
	}
	config := cmd.Flags().String("config", "", "the new instance's configuration file")
	type cloned struct {
		Entries uint64 `json:"entries"`
	}
	return adminCommand(cmd, func(ctx context.Context, api *admin.Client, _ []string) (out cloned, _ error) {
		if err := cli.Needs(map[string]string{"config": *config}); err != nil {
			return out, err
		}
		cfg, err := service.ReadConfig(*config)
		if err == nil {
			out.Entries, err = service.Clone(ctx, cfg, api)
		}
		return out, err
	}, func(w io.Writer, out cloned) error {
		_, err := fmt.Fprintf(w, "copied a mirror of %d log entries; start the new instance\n", out.Entries)
		return err
	})
}
