// Package start holds the commands "init", "join" and "unite", with which an organisation starts alone or joins others.
package start

import (
	"cmp"
	"context"
	"errors"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/installation"
)

// NewInit returns the command "init".
func NewInit() *cobra.Command {
	var cfg installation.CreateConfig
	var stepPath string
	var dryRun bool
	cmd := &cobra.Command{
		Use:   "init DIR --dns SUFFIX --host NAME [--vendor [--operator]]",
		Short: "Set up Quorate for one organisation",
		Long: `Create everything that one organisation needs in DIR, and print the next commands.
An operator gets a CA with ACME, CMP, EST, SCEP, OCSP and login. A vendor gets a line key with which it publishes its
devices. At a terminal, the command asks for what is missing.

DIR must be empty or absent, apart from empty disks that you have mounted or linked at state, state/node and offline.

Every certificate names --host for OCSP and CRLs, so choose a name that will last. A CA's log stays closed to other
machines. With --vendor alone, --host opens the log, so that customers can ask for a device's status.

To keep a CA that you have, give its certificates as --chain and its key as --ca-key. To take over a step-ca with its
clients, give only --from-step-ca; the command then shows a plan, and asks. It needs no root key, and asks for the
passphrase of an encrypted key. See docs/guides/operator/moving.md.

With --channel, --main-node and --main-policy, the command founds a further channel, which can import devices from that
main channel. The founder then has no role by default. See docs/guides/member/channels.md.

The command saves a context with the trust policy and the admin file, so that other commands need no flags. It changes
no earlier context. DIR/offline has the keys that the daemon does not need. At a terminal, the command offers to protect
them with a passphrase. See docs/guides/start.md.`,
		Example: `  quorate init corp --dns corp.example --host ca.corp.example
  quorate init acme --dns acme.example --vendor --host status.acme.example
  quorate init corp --from-step-ca /etc/step-ca`,
		Args: cobra.MaximumNArgs(1),
	}
	f := cmd.Flags()
	f.StringVar(&cfg.DNS, "dns", "", "the organisation's DNS name; without a public one, use NAME.internal")
	f.StringVar(&cfg.Host, "host", "", "DNS name or IP address at which others reach this machine")
	f.StringVar(&cfg.Organisation, "org", "", "short name of the organisation; default: the first label of --dns")
	f.BoolVar(&cfg.Vendor, "vendor", false, "the organisation is a vendor, which makes devices")
	f.BoolVar(&cfg.Operator, "operator", false, "the organisation is an operator; the default without --vendor")
	f.StringVar(&cfg.SerialPrefix, "serial-prefix", "", "prefix of a vendor's serials; default: ORG- in capitals")
	f.IntVar(&cfg.Port, "port", 0, "first of ten ports; default: 8440, or the next ten that are free")
	addCAFlags(f, &cfg.CA)
	f.StringVar(&stepPath, "from-step-ca", "", "directory of a step-ca to take over, which \"step path\" prints")
	f.BoolVar(&dryRun, "dry-run", false, "with --from-step-ca, only show the plan, and change nothing")
	f.StringVar(&cfg.Channel, "channel", "main", "name of the channel to found")
	f.BoolVar(&cfg.Private, "private", false, "make the further channel private: only its own organisations read it")
	addFurtherFlags(f, &cfg.Further)
	return cli.Command(cli.YesFlag(cmd), func(cmd *cobra.Command, args []string) (*result, error) {
		if len(args) > 0 {
			cfg.Dir = args[0]
		}
		if dryRun && stepPath == "" {
			return nil, input.Usage(errors.New("--dry-run shows the plan of a takeover; add --from-step-ca"))
		}
		if err := askDirectory(cmd, &cfg); err != nil {
			return nil, err
		}
		if stepPath != "" {
			return takeOver(cmd, cfg, stepPath, dryRun)
		}
		if err := askMissing(cmd, &cfg); err != nil {
			return nil, err
		}
		return initialise(cmd, cfg)
	}, show)
}

// addCAFlags adds the flags that say where an operator's CA comes from.
func addCAFlags(f *pflag.FlagSet, c *installation.CA) {
	f.StringVar(&c.RootKey, "root-key", "", "key of the root CA, as a file or a KMS URI; default: in DIR/offline")
	f.StringVar(&c.CAKey, "ca-key", "", "key of the issuing CA, as a file or a KMS URI; default: in DIR/state")
	f.Func("chain", "PEM `file` with an existing issuing CA, followed by its issuers up to the root",
		func(path string) (err error) {
			c.Chain, err = input.ReadChain(path)
			return err
		})
}

func askDirectory(cmd *cobra.Command, cfg *installation.CreateConfig) error {
	if err := cli.Prompt(cmd, &cfg.Dir, "Directory to create", "quorate"); err != nil {
		return err
	}
	if cfg.Dir == "" {
		return input.Usage(errors.New("the directory is missing; see quorate init --help"))
	}
	return cli.RefuseRoot(cmd, cfg.Dir)
}

// askMissing asks for the required names at a terminal, and returns a usage error if one is still missing.
func askMissing(cmd *cobra.Command, cfg *installation.CreateConfig) error {
	if err := cli.Prompt(cmd, &cfg.DNS, "Your organisation's domain, such as corp.example", ""); err != nil {
		return err
	}
	required := map[string]string{"dns": cfg.DNS}
	if cfg.Operator || !cfg.Vendor {
		if err := cli.Prompt(cmd, &cfg.Host, "Name at which clients reach this machine", "ca."+cfg.DNS); err != nil {
			return err
		}
		required["host"] = cfg.Host
	}
	return cli.Needs(required)
}

// initialise offers a passphrase, creates the folder and saves its context.
func initialise(cmd *cobra.Command, cfg installation.CreateConfig) (_ *result, err error) {
	if cfg.Passphrase, err = cli.OfferPassphrase(cmd, filepath.Join(cfg.Dir, installation.OfflineDir)); err != nil {
		return nil, err
	}
	ctx := cmd.Context()
	here := make(chan bool, 1)
	go func() { here <- cfg.Host == "" || isThisMachine(ctx, cfg.Host) }()
	created, err := installation.Create(ctx, cfg)
	if ctx.Err() != nil && err != nil {
		return nil, errors.New("interrupted; nothing was created")
	}
	if err != nil {
		return nil, err
	}
	r := newResult(created, <-here)
	r.movedPorts = cmp.Or(cfg.Port, installation.DefaultPort) != created.Port
	r.saveContext(ctx)
	r.addCommands()
	return r, nil
}

// saveContext saves the folder's context, and moves the admin file into it. The folder is usable without a context, so
// a failure is only reported. The admin file then stays in the folder.
func (r *result) saveContext(ctx context.Context) {
	r.Context, r.current, r.contextErr = cli.SaveContext(ctx, cli.FolderContext{
		Name:    contextName(r.Organisation, r.created.Channel),
		Nodes:   []string{r.Node},
		Policy:  r.path(installation.PolicyFile),
		Service: r.AdminFile,
		KeyDir:  r.path(installation.OfflineDir),
	})
	if r.contextErr == nil && r.AdminFile != "" && os.Remove(r.AdminFile) == nil {
		r.AdminFile = ""
	}
}

// path returns a path of the folder's layout.
func (r *result) path(name string) string {
	return filepath.Join(r.created.Dir, filepath.FromSlash(name))
}
