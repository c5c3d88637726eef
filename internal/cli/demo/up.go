package demo

import (
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/internal/bootstrap"
	"github.com/quorate-pki/quorate/internal/cli"
	"github.com/quorate-pki/quorate/internal/cli/operate"
	"github.com/quorate-pki/quorate/internal/devnet"
	"github.com/quorate-pki/quorate/internal/server"
	"github.com/quorate-pki/quorate/ledger/node"
)

func newUp() *cobra.Command {
	var dir, listen, genesis string
	var rules uint64
	var members int
	cmd := &cobra.Command{
		Use:   "up --dir DIR [--members 4] [--listen 127.0.0.1:8440] [--genesis FILE]",
		Short: "Run a consortium on this machine until Ctrl-C",
		Long: `Run a consortium on this machine until Ctrl-C. The first time it founds one in DIR: keys under orgs/, the
signed genesis block, the policy file that clients trust, the members' data under nodes/. The next time it
goes on with everything there, with the members of the set in force whose keys are under orgs/: who joined is
run, too, who was removed is not (docs/members.md).

Prints one line "ready URL ..." for each member once a quorum answers. Any member's URL serves any command.`,
		Example: "  quorate up --dir /tmp/q\n  quorate up --dir /tmp/q1 --members 1",
		Args:    cli.Args(cobra.NoArgs),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := cli.Needs(map[string]string{"dir": dir}); err != nil {
				return err
			}
			log := slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn}))
			if err := operate.CheckMembers(cmd, members); err != nil {
				return err
			}
			if _, _, err := devnet.PortsFrom(listen); err != nil {
				return err
			}
			if err := bootstrap.Prepare(dir, genesis, members, rules); err != nil {
				return err
			}
			c, err := devnet.Open(dir, log)
			if err != nil {
				return err
			}
			running, err := c.Start(cmd.Context(), listen)
			if err != nil {
				return err
			}
			ends := make(chan ended, len(running))
			for _, m := range running {
				fmt.Fprintf(cmd.OutOrStdout(), "ready %s member %s policy %s\n", m.URL, m.Name, filepath.Join(dir, bootstrap.PolicyName))
				go func() { ends <- endOf(m) }()
			}
			for _, m := range running {
				m.Attend(operate.Announce(cmd.OutOrStdout(), m.Name))
			}
			var failed error
			for range running {
				select {
				case <-cmd.Context().Done():
					return errors.Join(failed, server.StopAll(running))
				case e := <-ends:
					if e.err == nil {
						continue
					}
					failed = errors.Join(failed, e.err)
					fmt.Fprintf(cmd.ErrOrStderr(), "%s; the others go on\n", cli.Message(e.err))
				}
			}
			return errors.Join(failed, server.StopAll(running))
		},
	}
	cmd.Flags().StringVar(&dir, "dir", "", "directory of the consortium; founded if it does not exist")
	cmd.Flags().IntVar(&members, "members", 0, "number of members; default: as many as were founded, or the genesis file has, or else 4")
	cmd.Flags().StringVar(&listen, "listen", "127.0.0.1:8440", "address of the first member; the others take the ports that follow")
	cmd.Flags().StringVar(&genesis, "genesis", "", "genesis file to found by (docs/genesis.md); default: built in")
	cmd.Flags().Uint64Var(&rules, "rules", 0, "rule version to found with; default: what the genesis file says, or the newest that this build knows")
	return cmd
}

// ended is why a member runs no more; nil when it was stopped, or left the consortium.
type ended struct{ err error }

func endOf(m *server.Member) ended {
	err := <-m.Done
	if err == nil || errors.Is(err, node.ErrRemoved) || errors.Is(err, http.ErrServerClosed) {
		return ended{}
	}
	return ended{fmt.Errorf("member %s: %w", m.Name, err)}
}
