package operate

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/internal/bootstrap"
	"github.com/quorate-pki/quorate/internal/cli"
	"github.com/quorate-pki/quorate/internal/input"
	"github.com/quorate-pki/quorate/ledger"
)

func newBootstrap() *cobra.Command {
	var dir, genesis string
	var members int
	cmd := &cobra.Command{
		Use:   "bootstrap --dir DIR [--members 4] [--genesis FILE]",
		Short: "Create the keys, genesis block and trust policy of a new consortium",
		Long: `Create a consortium whose members each run their own node. The command writes the same files as the first run
of quorate up, and starts nothing. Give each organisation its keys, genesis.block and policy over a channel that you
trust, and delete the keys here. Each member then runs quorate init once, and quorate node (docs/guides/member/node.md).

The command prints the channel id, which quorate init prints too, and the fingerprint of the member set, which others
need for quorate policy fetch.

If no machine may hold all keys, the members bootstrap together. Each generates its own keys and shares the public ones:

  draft   describe the new consortium   one member
  sign    agree to the draft            each member
  create  combine the signatures        one member`,
		Example: "  quorate bootstrap --dir /tmp/q --genesis genesis.json",
		Args:    cli.Args(cobra.NoArgs),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := cli.Needs(map[string]string{"dir": dir}); err != nil {
				return err
			}
			if err := CheckMembers(cmd, members); err != nil {
				return err
			}
			if bootstrap.Vacate(dir) != nil {
				return input.Usage(fmt.Errorf("%s is there: a consortium is bootstrapped once, in a new directory", dir))
			}
			if err := bootstrap.Prepare(dir, genesis, members); err != nil {
				return err
			}
			raw, err := os.ReadFile(filepath.Join(dir, bootstrap.GenesisName))
			if err != nil {
				return input.Usage(err)
			}
			b, err := ledger.ParseBlock(raw)
			if err != nil {
				return err
			}
			p, err := input.ReadPolicy(filepath.Join(dir, bootstrap.PolicyName))
			if err != nil {
				return err
			}
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "channel      %x\nfingerprint  %x\n", b.Txs[0].ID, p.Set.Hash)
			return err
		},
	}
	cmd.Flags().StringVar(&dir, "dir", "", "directory of the consortium; nothing may be in it")
	cmd.Flags().IntVar(&members, "members", 0, "number of members; default: as many as the genesis file has, or else 4")
	cmd.Flags().StringVar(&genesis, "genesis", "", "genesis file to bootstrap from (docs/guides/member/genesis.md); default: built in")
	cmd.AddCommand(newBootstrapDraft(), newBootstrapSign(), newBootstrapCreate())
	return cmd
}

// CheckMembers refuses a number of members that no consortium has.
func CheckMembers(cmd *cobra.Command, members int) error {
	if cmd.Flags().Changed("members") && (members < 1 || members > ledger.MaxMembers) {
		return input.Usage(fmt.Errorf("--members %d: 1 to %d", members, ledger.MaxMembers))
	}
	return nil
}
