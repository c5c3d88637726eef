package backups

import (
	"cmp"
	"context"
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
	"github.com/quorate-pki/quorate/programs/operator"
)

// restoredAdmin is the admin who gets all roles after a restore has removed the others.
const restoredAdmin = "admin"

// restored is what "restore" prints.
type restored struct {
	*backup.Restored
	Context   string `json:"context,omitempty"`    // the context that was saved or got the new admin file
	AdminFile string `json:"admin_file,omitempty"` // only if no context has it
	// PolicyExpired says that the context needs a new trust policy.
	PolicyExpired bool `json:"policy_expired,omitempty"`

	config     string
	contextErr error
	nodeOnly   bool // the context has no admin file for the folder's service
}

// NewRestore returns the command "restore".
func NewRestore() *cobra.Command {
	cfg := backup.RestoreConfig{Now: time.Now}
	var signer string
	var sole bool
	cmd := &cobra.Command{
		Use:   "restore [FILE] --config FILE",
		Short: "Restore an installation, from a backup or from the other members",
		Long: `Look at the directory of --config, the backup and the other members, say what the restore will do,
and ask. The directory need not exist, and its daemon must be stopped. Without a backup, the command gives new data to a
node that still has its configuration and its keys. No other copy of the installation may ever run again.

The command keeps the files that it finds, and a log or a database that is intact and newer than the backup. It keeps
what it replaces under another name. If it fails, it changes nothing. If it is killed, run it again.

One of several members loses no log entry, because its node fetches them from the others. A sole member loses what no
copy has, and continues in a new log. That needs its governance key, and an answer that --yes does not give. See
docs/guides/backups.md.`,
		Example: "  quorate restore monday.zip --config corp/quorate.json --signer /media/safe/governance.key\n" +
			"  quorate restore --config corp/quorate.json --peer partner=node.partner.example:8441",
		Args: cobra.MaximumNArgs(1),
	}
	f := cmd.Flags()
	f.StringVar(&cfg.Config, "config", "", "the configuration file, which need not exist")
	f.StringVar(&signer, "signer", "", "a sole member's governance key; default: offline/governance.key by --config")
	f.BoolVar(&sole, "sole-member", false,
		"confirm that members and keys are unchanged, the organisation has not united, and the old machine is off")
	f.StringToStringVar(&cfg.Peers, "peer", nil, "another member and its peer address, as NAME=HOST:PORT")
	f.StringArrayVar(&cfg.Sources, "source", nil,
		"a further copy of the log: an export, an auditor's directory or a node's URL; may be repeated")
	f.StringVar(&cfg.Database, "database", "", "the postgres:// URL, if the configuration comes from the backup")
	f.BoolVar(&cfg.Replace, "replace", false,
		"overwrite a newer database with the backup's; one in PostgreSQL then counts as restored")
	cli.Require(cli.YesFlag(cmd), "config")
	return cli.Command(cmd, func(cmd *cobra.Command, args []string) (_ *restored, err error) {
		if len(args) > 0 {
			cfg.Backup = args[0]
		}
		cfg.Confirm = func(p *backup.Plan) error { return confirm(cmd, p, sole) }
		cfg.Governance = func() (ledger.Signer, error) {
			name := cmp.Or(signer, filepath.Join(filepath.Dir(cfg.Config), installation.GovernanceKey))
			key, _, err := input.ReadSigner(name)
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
	if cfg.Node == nil || cfg.Node.Replica != nil || !r.EndAccess && !r.NewFolder {
		return nil
	}
	var file admin.File
	var tokenErr error // The command that repairs this needs a context, so that is saved anyway.
	if r.EndAccess {
		file, tokenErr = r.newAdminFile(ctx)
	}
	name, err := r.updateOrSaveContext(ctx, file)
	if tokenErr != nil {
		return errors.Join(err, fmt.Errorf("%w; run %s", tokenErr, r.recoverCommand()))
	}
	if err != nil {
		return err
	}
	r.Context = name
	if r.AdminFile != "" && os.Remove(r.AdminFile) == nil {
		r.AdminFile = ""
	}
	r.PolicyExpired, err = cli.RenewExpiredContext(ctx, name, r.SoleMember)
	return err
}

// updateOrSaveContext updates the installation's context, or saves one if there is none. It returns the context's name.
func (r *restored) updateOrSaveContext(ctx context.Context, file admin.File) (string, error) {
	name, err := r.updateContext(ctx, file)
	if err != nil {
		return "", err
	}
	if name != "" {
		return name, nil
	}
	r.nodeOnly = r.Config.Service != nil && r.AdminFile == ""
	return r.saveContext(ctx)
}

// newAdminFile gives the first admin a new token, writes it into the folder, and sets r.AdminFile.
func (r *restored) newAdminFile(ctx context.Context) (admin.File, error) {
	cfg := r.Config
	if backup.URIOf(cfg.Path(cfg.Service.Admin.Key)) != "" {
		return admin.File{}, errors.New("no admin has a token, because admin.key was not used")
	}
	file, err := operator.RecoverAdmin(ctx, cfg.Service, restoredAdmin, time.Now)
	if err != nil {
		return admin.File{}, err
	}
	path := cfg.Path("admin.json")
	if err := r.writeAdminFile(file, path); err != nil {
		return admin.File{}, err
	}
	r.AdminFile = path
	return file, nil
}

// recoverCommand returns the command that gives the user's context a working admin file.
func (r *restored) recoverCommand() string {
	return "quorate serve admin recover " + restoredAdmin + " --config " + input.Quote(r.config)
}

// updateContext returns the name of the installation's context, or "" if there is none. If fresh has a token, that
// context must have an admin file of the same service, which gets the token.
func (r *restored) updateContext(ctx context.Context, fresh admin.File) (name string, _ error) {
	contexts, err := cli.SavedContexts(ctx)
	if err != nil {
		return "", err
	}
	for _, c := range contexts {
		var old admin.File
		seen, _ := r.Config.Node.SeenInPolicies(c.Policy) // The restore has read it.
		switch {
		case fresh.Token == "" && seen.Source != "":
			return c.Name, nil
		case fresh.Token != "" && input.ReadJSON(c.Service, &old) == nil && old.SameService(fresh):
			old.Token = fresh.Token
			return c.Name, r.writeAdminFile(old, c.Service)
		}
	}
	return "", nil
}

// writeAdminFile writes an admin file, and keeps a copy of the one that it replaces.
func (r *restored) writeAdminFile(file admin.File, path string) error {
	old, err := os.ReadFile(path)
	if errors.Is(err, os.ErrNotExist) {
		return file.Write(path)
	}
	if err != nil {
		return err
	}
	aside := recovery.AsideName(path, "restore")
	if err := durable.Create(aside, old, 0o600); err != nil {
		return err
	}
	r.Aside = append(r.Aside, aside)
	return file.Write(path)
}

func (r *restored) saveContext(ctx context.Context) (name string, _ error) {
	cfg := r.Config
	file, copy := cfg.PolicyFiles()
	policy, err := trustpolicy.InEffect(file, copy, cfg.Now())
	if err != nil {
		return "", fmt.Errorf("no context was saved: %w", err)
	}
	name, _, err = cli.SaveContext(ctx, cli.FolderContext{
		Name:    cfg.Node.Member,
		Nodes:   []string{cfg.NodeURL},
		Policy:  policy,
		Service: r.AdminFile,
		KeyDir:  cfg.Path(installation.OfflineDir),
	})
	if err != nil {
		return "", fmt.Errorf("no context was saved: %w", err)
	}
	return name, nil
}

func showRestored(w io.Writer, r *restored) error {
	cli.PrintLine(w, "Restored %s.", filepath.Dir(r.config))
	cli.PrintLines(w, append(r.aboutFiles(), r.aboutModules()...))
	if s := r.Config.Service; s != nil && s.Organisation.ID == "" {
		cli.PrintLine(w, "The service cannot start until you run this after the members' vote: quorate join %s",
			input.Quote(filepath.Dir(r.config)))
	}
	if r.OneOfTwo {
		cli.PrintLine(w, "Stop the other member's node too, and run quorate node continue plan.")
	} else {
		cli.PrintLine(w, "Start the daemon, and take a new backup: quorate serve --config %s", r.config)
	}
	cli.PrintLine(w, "If this is only a rehearsal, skip that step, and delete this copy after checking it.")
	return nil
}

func (r *restored) aboutFiles() (lines []string) {
	if r.contextErr != nil {
		lines = append(lines, "Warning: "+strings.ReplaceAll(r.contextErr.Error(), "\n", ": "))
	}
	if r.PolicyExpired {
		lines = append(lines, "The trust policy of the context "+r.Context+" has expired. Once the daemon runs, the next command prints how to replace it.")
	}
	if r.Context != "" && r.nodeOnly {
		lines = append(lines, "The context "+r.Context+" works with the node, but no backup has an admin file for the service. Once the daemon runs, get one:",
			"  "+r.recoverCommand())
	} else if r.Context != "" && !r.PolicyExpired {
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
			lines = append(lines, "The daemon will use these modules or agents. The restore has not, so it has checked no key. Start only if they are yours:")
		}
		lines = append(lines, fmt.Sprintf("  %q", uri))
	}
	return lines
}
