package operate

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/internal/bootstrap"
	"github.com/quorate-pki/quorate/internal/cli"
	"github.com/quorate-pki/quorate/internal/devnet"
	"github.com/quorate-pki/quorate/internal/input"
)

func newJoin() *cobra.Command {
	var dir, name, config string
	cmd := &cobra.Command{
		Use:   "join --config FILE | --dir DIR --member NAME",
		Short: "Bring a member back that has its keys and lost its data",
		Long: `Make the data directory of a member anew, after it was lost or found to be older than what the member signed.
Until it has heard from a quorum of the members what its keys signed, and has caught up, the member neither
signs nor votes. Start it afterwards, while a quorum of the others runs: quorate node, or quorate up.

Nobody can tell from here whether a copy of the member still runs elsewhere: on the old machine, in a
container, on a disk that somebody restored. If that cannot be ruled out, do not join: two copies of one key
contradict each other. A directory that holds anything is refused; move it away first.`,
		Example: "  quorate join --config node.json && quorate node --config node.json\n  quorate join --dir /tmp/q --member ca-d && quorate up --dir /tmp/q",
		Args:    cli.Args(cobra.NoArgs),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if config != "" {
				if dir != "" || name != "" {
					return input.Usage(errors.New("--config says what --dir and --member say"))
				}
				return makeData(cmd.OutOrStdout(), config, true)
			}
			if err := cli.Needs(map[string]string{"dir": dir, "member": name}); err != nil {
				return err
			}
			genesis, err := os.ReadFile(filepath.Join(dir, bootstrap.GenesisName))
			if err != nil {
				return input.Usage(fmt.Errorf("%s is not a directory that `quorate up` founded: %w", dir, err))
			}
			set, err := bootstrap.GenesisMembers(genesis)
			if err != nil {
				return err
			}
			if err := devnet.CheckResident(dir, name, set); err != nil {
				return err
			}
			if len(set.Members) == 1 {
				return input.Usage(bootstrap.ErrAlone)
			}
			if err := bootstrap.Recover(dir, name, genesis); err != nil {
				return input.Usage(err)
			}
			fmt.Fprintf(cmd.OutOrStdout(), "%s will rejoin when it is started\n", name)
			return nil
		},
	}
	cmd.Flags().StringVar(&config, "config", "", "configuration of the member (docs/node.md)")
	cmd.Flags().StringVar(&dir, "dir", "", "directory of the consortium")
	cmd.Flags().StringVar(&name, "member", "", "name of the member")
	return cmd
}
