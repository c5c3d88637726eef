package serve

import (
	"bytes"
	"cmp"
	"context"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/daemon/trustpolicy"
	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/installation"
	"github.com/quorate-pki/quorate/programs/installation/backup"
	"github.com/quorate-pki/quorate/programs/installation/recovery"
	"github.com/quorate-pki/quorate/programs/member"
	"github.com/quorate-pki/quorate/programs/operator"
)

// restoredAdmin is the admin who gets all roles after a restore has removed the others.
const restoredAdmin = "admin"

// maxUndone is how many undone revocations the text lists.
const maxUndone = 50

// restored is what "serve restore" prints.
type restored struct {
	*backup.Restored
	Context   string `json:"context,omitempty"`    // the context that was saved or got the new admin file
	AdminFile string `json:"admin_file,omitempty"` // only if no context has it

	config     string
	contextErr error
}

func newRestore() *cobra.Command {
	cfg := backup.RestoreConfig{Now: member.Clock}
	var signer string
	cmd := &cobra.Command{
		Use:   "restore FILE --config FILE [--signer KEY]",
		Short: "Restore an installation from a backup",
		Long: `Restore what "quorate serve backup" wrote, into a new directory or over the stopped installation, and
say what is lost. The directory is that of --config. The command keeps the files that it finds there, and a log or a
database that is intact and newer than the backup. It keeps what it replaces under another name. If it fails, it
changes nothing. If it is killed, run it again. No other copy of the installation may ever run again.

An organisation that is alone needs its governance key, and can then start the daemon. If the database goes back, the
command removes all admins, ends all logins, and gives your context a new admin file. See docs/guides/start.md.

A member of a consortium loses no log entry, because its node fetches them from the others. Its service, like one
without a node, serves only CRLs, OCSP and CA certificates until an admin has repeated the lost revocations and run
"quorate serve accept-restore". See docs/guides/operator/backups.md.`,
		Example: "  quorate serve restore monday.zip --config corp/quorate.json --signer /media/safe/governance.key",
		Args:    cobra.ExactArgs(1),
	}
	f := cmd.Flags()
	f.StringVar(&cfg.Config, "config", "", "the configuration file, which need not exist")
	f.StringVar(&signer, "signer", "", "the governance key; default: offline/governance.key next to --config")
	f.BoolVar(&cfg.Replace, "replace", false,
		"overwrite newer settings, keys and database with the backup's, and give up damaged log entries")
	f.BoolVar(&cfg.Force, "force", false, "restore although a member was about to join; only if none did")
	cli.Irreversible(cmd, "This restores ARGS. No other copy of the installation may ever run again.")
	return cli.Command(cli.Require(cmd, "config"), func(cmd *cobra.Command, args []string) (_ *restored, err error) {
		cfg.Backup = args[0]
		cfg.Governance = func() (ledger.Signer, error) {
			key, _, err := input.ReadSigner(cmp.Or(signer,
				filepath.Join(filepath.Dir(cfg.Config), installation.GovernanceKey)))
			return key, err
		}
		if cfg.Policies, err = cli.SavedPolicies(cmd.Context()); err != nil {
			return nil, err
		}
		if cfg.Nodes, err = cli.SavedNodes(cmd.Context()); err != nil {
			return nil, err
		}
		r := &restored{config: cfg.Config}
		cfg.Finish = func(result *backup.Restored) {
			r.Restored = result
			r.contextErr = r.restoreContext(context.WithoutCancel(cmd.Context()))
		}
		if _, err := backup.Restore(cmd.Context(), cfg); err != nil {
			return nil, err
		}
		return r, nil
	}, showRestored)
}

// restoreContext gives the user a working context. It saves one on a new machine, and replaces the token that the
// restore has ended in an existing one.
func (r *restored) restoreContext(ctx context.Context) error {
	cfg := r.Config
	if cfg.Node == nil || cfg.Node.Replica != nil || !r.AccessEnded && r.Settings != backup.FromBackup {
		return nil
	}
	var file admin.File
	if r.AccessEnded {
		if backup.URIOf(cfg.Path(cfg.Service.Admin.Key)) != "" {
			return errors.New("no admin has a token, because admin.key was not used; run quorate serve admin recover")
		}
		var err error
		if file, err = operator.RecoverAdmin(ctx, cfg.Service, restoredAdmin, member.Clock); err != nil {
			return fmt.Errorf("%w; run quorate serve admin recover", err)
		}
		r.AdminFile = cfg.Path("admin.json")
		if err := r.writeAdminFile(file, r.AdminFile); err != nil {
			r.AdminFile = ""
			return fmt.Errorf("%w; run quorate serve admin recover", err)
		}
	}
	name, err := r.updateContext(ctx, file)
	if name == "" && err == nil {
		name, err = r.saveContext(ctx)
	}
	if err != nil {
		return err
	}
	if r.Context = name; r.AdminFile != "" && os.Remove(r.AdminFile) == nil {
		r.AdminFile = ""
	}
	return nil
}

// updateContext returns the name of the installation's context, or "" if there is none. If fresh has a token, that
// context must have an admin file of the same service, which gets the token.
func (r *restored) updateContext(ctx context.Context, fresh admin.File) (name string, _ error) {
	contexts, err := cli.SavedContexts(ctx)
	for _, c := range contexts {
		var old admin.File
		seen, _ := r.Config.Node.SeenInPolicies(c.Policy) // The restore has read it.
		switch {
		case fresh.Token == "" && seen.Source != "":
			return c.Name, nil
		case fresh.Token != "" && input.ReadJSON(c.Service, &old) == nil && sameKey(old.CA, fresh.CA):
			old.Token = fresh.Token
			return c.Name, r.writeAdminFile(old, c.Service)
		}
	}
	return "", err
}

// writeAdminFile writes an admin file, and keeps a copy of the one that it replaces.
func (r *restored) writeAdminFile(file admin.File, path string) error {
	old, err := os.ReadFile(path)
	if err == nil {
		aside := recovery.AsideName(path, "restore")
		if err = durable.Create(aside, old, 0o600); err == nil {
			r.Aside = append(r.Aside, aside)
		}
	}
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return file.Write(path)
}

// sameKey reports whether two certificates in PEM have one public key.
func sameKey(a, b string) bool {
	keyOf := func(text string) []byte {
		if block, _ := pem.Decode([]byte(text)); block != nil {
			if cert, err := x509.ParseCertificate(block.Bytes); err == nil {
				return cert.RawSubjectPublicKeyInfo
			}
		}
		return nil
	}
	return keyOf(a) != nil && bytes.Equal(keyOf(a), keyOf(b))
}

func (r *restored) saveContext(ctx context.Context) (name string, err error) {
	cfg := r.Config
	policy := cfg.Path(installation.PolicyFile)
	if s := cfg.Service; s != nil {
		policy, err = trustpolicy.InEffect(s.Path(s.Ledger.Policy), s.StatePath(trustpolicy.CopyName), member.Clock())
	}
	if err == nil {
		name, _, err = cli.SaveContext(ctx, cli.FolderContext{
			Name:    cfg.Node.Member,
			Nodes:   []string{cfg.NodeURL},
			Policy:  policy,
			Service: r.AdminFile,
			KeyDir:  cfg.Path(installation.OfflineDir),
		})
	}
	if err != nil {
		return "", errors.Join(errors.New("no context was saved"), err)
	}
	return name, nil
}

func showRestored(w io.Writer, r *restored) error {
	say := func(format string, args ...any) { cli.PrintLine(w, format, args...) }
	say("Restored %s from the backup of %s.", filepath.Dir(r.config), timestamp(r.BackupTime))
	for _, paragraph := range [][]string{r.aboutLog(), r.aboutDatabase(), r.aboutFiles(), r.aboutModules()} {
		if len(paragraph) > 0 {
			say("")
			cli.PrintLines(w, paragraph)
		}
	}
	say("")
	say("Start the daemon, and take a new backup: quorate serve --config %s", r.config)
	return nil
}

func timestamp(t time.Time) string { return t.UTC().Format(time.RFC3339) }

func (r *restored) aboutLog() []string {
	switch {
	case r.Log == "":
		return nil
	case r.Advice != "":
		return []string{r.Advice}
	case !r.Alone:
		return []string{"The node fetches newer log entries from the other members, so none is lost."}
	case r.Log == backup.FromFolder:
		return []string{"Kept the folder's log, with its certificates and revocations, up to " +
			timestamp(r.LogTime) + "."}
	}
	lines := []string{
		"LOST: all log entries after " + timestamp(r.BackupTime) + ". Certificates from that time have no valid " +
			"status, and revocations from that time are undone. Repeat those revocations first.",
		"A gateway or other program that has read lost entries goes stale. Stop it, delete the directory with its " +
			"copy of the log, and start it again.",
		"If another member has joined since, do not start the daemon, because it would fork the log. See " +
			`"A backup from before others joined" in docs/guides/member/backups.md.`,
	}
	if r.Database == backup.FromFolder || r.Database == backup.InPostgres {
		lines = append(lines, "The service repeats the publications and revocations that its database has.")
	}
	return lines
}

func (r *restored) aboutDatabase() (lines []string) {
	switch r.Database {
	case backup.FromFolder:
		return []string{"Kept the folder's database, which has all that the backup has. To go back, pass --replace."}
	case backup.InPostgres:
		lines = append(lines, "The database is in PostgreSQL, so it is not in the backup.")
	case backup.FromBackup:
		lines = append(lines, "LOST: all changes to the database after "+timestamp(r.BackupTime)+". Enrolment "+
			"credentials, ACME accounts and subscribers that you ended since then work again. End them once more.")
	}
	for i, record := range r.Undone {
		if i == 0 {
			lines = append(lines, "The old database has these actions, which the backup lacks:")
		}
		if i == maxUndone {
			lines = append(lines, fmt.Sprintf("  and %d more", len(r.Undone)-i))
			break
		}
		lines = append(lines, "  "+strings.Join([]string{timestamp(record.Time), record.Action, record.Target}, " "))
	}
	switch {
	case r.AccessEnded:
		lines = append(lines, "All logins and offline credentials have ended, and all admins are removed but "+
			restoredAdmin+", who has a new token.")
	case r.Database == backup.FromBackup:
		lines = append(lines, "If the service reports database-restored, follow docs/guides/operator/backups.md.")
	}
	return lines
}

func (r *restored) aboutFiles() (lines []string) {
	if r.contextErr != nil {
		lines = append(lines, "Warning: "+strings.ReplaceAll(r.contextErr.Error(), "\n", ": "))
	}
	if r.Context != "" {
		lines = append(lines, "The context "+r.Context+" works with this installation.")
	}
	if r.AdminFile != "" {
		lines = append(lines, "The new admin file is "+r.AdminFile+".")
	}
	for i, path := range r.Aside {
		if i == 0 {
			lines = append(lines, "Kept the old data. Never start it again, and delete it once all works:")
		}
		lines = append(lines, "  "+path)
	}
	return lines
}

func (r *restored) aboutModules() (lines []string) {
	for i, uri := range r.Modules {
		if i == 0 {
			lines = append(lines, "The daemon will use these modules or agents. The restore has not, so it has "+
				"checked no key. Start only if they are yours:")
		}
		lines = append(lines, fmt.Sprintf("  %q", uri))
	}
	return lines
}
