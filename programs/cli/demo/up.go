package demo

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/devnet"
	"github.com/quorate-pki/quorate/programs/devnet/operators"
	"github.com/quorate-pki/quorate/programs/devnet/platform"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
	"github.com/quorate-pki/quorate/programs/member"
)

// NewUp returns the command "up".
func NewUp() *cobra.Command {
	var dir, listen, genesis string
	var members int
	var noServices, monitor, createOnly bool
	cmd := &cobra.Command{
		Use:   "up --dir DIR [--members 4] [--listen 127.0.0.1:8440] [--genesis FILE] [--no-services | --create-only]",
		Short: "Run a consortium on this machine until Ctrl-C",
		Long: `Run a development consortium on this machine until Ctrl-C. The first run creates it in DIR: the genesis
block, the trust policy, the keys that people hold under orgs/, and a folder for each member under members/. Later runs
continue with that data. They start the first members whose folders are still there.

With --create-only, the command creates DIR without the services, and starts nothing. Start each member with quorate
serve --config DIR/members/NAME/quorate.json. The nodes then listen on 127.0.0.1, from port 8440, unless the genesis
file has addresses.

Besides the members, the built-in genesis file has the vendors acme-cells and bolt-sensors, the operators op-one and
op-two, and a regulator (docs/guides/member/genesis.md). Each operator gets a service with its own CA, whose files
are under services/ (docs/guides/operator/README.md). A service takes free ports on the first run and keeps them.

When everything is ready, the command writes DIR/env and prints a line "ready URL ..." for each member. Source DIR/env
in a shell to set QUORATE_NODE, QUORATE_POLICY and QUORATE_SERVICE, the defaults of --node, --policy and --service. It
also sets QUORATE_KEY_DIR for "quorate ui", and OP_ONE_URL, OP_ONE_HTTP, OP_ONE_CA and OP_ONE_SERVICE, and the same for
each other operator. The file is removed when the command stops. The last line, "console URL", is the address
of the web console.

QUORATE_PLATFORM is the URL of a test double for the operators' webhooks and call-outs
(docs/guides/operator/phones.md).`,
		Example: "  quorate up --dir /tmp/q\n  quorate up --dir /tmp/q1 --members 1",
		Args:    cli.Args(cobra.NoArgs),
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			log := slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn}))
			if err := checkMembers(cmd, members); err != nil {
				return err
			}
			if createOnly {
				return create(cmd, dir, genesis, members)
			}
			if _, _, err := devnet.PortsFrom(listen); err != nil {
				return err
			}
			if err := bootstrap.Prepare(dir, genesis, members); err != nil {
				return err
			}
			if err := devnet.RemoveStaleEnv(dir); err != nil {
				return err
			}
			c, err := devnet.Open(dir, log)
			if err != nil {
				return err
			}
			c.Monitor = monitor
			running, err := c.Start(cmd.Context(), listen)
			if err != nil {
				return err
			}
			defer func() { err = errors.Join(err, member.StopAll(running)) }()
			double, err := platform.Start(dir)
			if err != nil {
				return err
			}
			defer func() { err = errors.Join(err, double.Stop()) }()
			var services []*operators.Operator
			defer func() { err = errors.Join(err, operators.Stop(services)) }()
			if !noServices {
				services, err = operators.Start(cmd.Context(), dir, devnet.URLs(running), log, double.Connect)
				if err != nil {
					return err
				}
			}

			variables := operators.Variables(services)
			if len(services) > 0 {
				variables["QUORATE_PLATFORM"] = double.URL
			}
			if err := devnet.WriteEnv(dir, running, variables); err != nil {
				return err
			}
			defer func() { err = errors.Join(err, devnet.RemoveEnv(dir)) }()
			return serve(cmd, dir, running)
		},
	}
	cmd.Flags().StringVar(&dir, "dir", "", "directory of the consortium; bootstrapped if it does not exist")
	cmd.Flags().IntVar(&members, "members", 0,
		"number of members (default: as in the directory or the genesis file, or 4)")
	cmd.Flags().StringVar(&listen, "listen", "127.0.0.1:8440",
		"address of the first member; the others use the following ports")
	cmd.Flags().StringVar(&genesis, "genesis", "",
		"genesis file, see docs/guides/member/genesis.md (default: built in)")
	cmd.Flags().BoolVar(&noServices, "no-services", false, "run only the members, without the operators' services")
	cmd.Flags().BoolVar(&monitor, "metrics", false,
		"serve each member's /metrics on a free port, which its ready line names")
	cmd.Flags().BoolVar(&createOnly, "create-only", false, "create the consortium, and start nothing")
	cmd.MarkFlagsMutuallyExclusive("create-only", "listen")
	cmd.MarkFlagsMutuallyExclusive("create-only", "metrics")
	return cli.Require(cmd, "dir")
}

// checkMembers checks the value of a command's --members flag.
func checkMembers(cmd *cobra.Command, members int) error {
	if cmd.Flags().Changed("members") && (members < 1 || members > ledger.MaxMembers) {
		return input.Usage(fmt.Errorf("--members %d is out of range: use 1 to %d", members, ledger.MaxMembers))
	}
	return nil
}

// create creates a consortium in a new directory, and prints what its clients and its members need.
func create(cmd *cobra.Command, dir, genesis string, members int) error {
	if bootstrap.RemoveIfEmpty(dir) != nil {
		return input.Usage(fmt.Errorf("%s already exists; choose a new or empty directory", dir))
	}
	if err := bootstrap.Prepare(dir, genesis, members); err != nil {
		return err
	}
	c, err := member.ReadGenesis(filepath.Join(dir, bootstrap.GenesisName))
	if err != nil {
		return err
	}
	fmt.Fprintf(cmd.OutOrStdout(), "channel      %x\nfingerprint  %x\n", c.ID, c.Set.Fingerprint())
	for _, name := range c.Set.Names() {
		fmt.Fprintf(cmd.OutOrStdout(), "config       %s\n", bootstrap.MemberPath(dir, name, bootstrap.ConfigName))
	}
	return nil
}

// serve announces the members and waits until the command is interrupted or all of them have ended.
func serve(cmd *cobra.Command, dir string, running []*member.Member) error {
	ends := make(chan error, len(running))
	for _, m := range running {
		line := fmt.Sprintf("ready %s member %s policy %s", m.URL, m.Name, filepath.Join(dir, bootstrap.PolicyName))
		if at := m.Daemon.MonitorAddr; at != nil {
			line += " monitor http://" + at.String()
		}
		fmt.Fprintln(cmd.OutOrStdout(), line)
		go func() {
			if err := <-m.Daemon.Failed(); err != nil && !errors.Is(err, node.ErrRemoved) {
				ends <- fmt.Errorf("member %s: %w", m.Name, err)
			} else {
				ends <- nil // The member was shut down, or has left the consortium.
			}
		}()
	}
	fmt.Fprintf(cmd.OutOrStdout(), "console %s/\n", running[0].URL)
	var failed error
	for range running {
		select {
		case <-cmd.Context().Done():
			return failed
		case err := <-ends:
			if err == nil {
				continue
			}
			failed = errors.Join(failed, err)
			fmt.Fprintf(cmd.ErrOrStderr(), "%s; the other members keep running\n", cli.Message(err))
		}
	}
	return failed
}
