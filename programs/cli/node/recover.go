package node

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
	"github.com/quorate-pki/quorate/programs/member"
)

func newRecover() *cobra.Command {
	var config string
	cmd := &cobra.Command{
		Use:   "recover --config FILE",
		Short: "Recover a member that has its keys but lost its data",
		Long: `Create a new data directory for a member whose data is lost, or is older than what the member has
signed. Then start the member with quorate node or quorate up, while a quorum of the others is running. It does not
sign or vote until a quorum has reported what its keys signed and it has caught up.

First make sure that no other copy of the member is running, for example on the old machine or from a restored disk.
This command cannot detect one, and two nodes with the same keys contradict each other. The data directory must be
empty or absent.

If a quorum has lost its data, this is not enough. Use quorate node continue plan then.`,
		Example: "  quorate node recover --config quorate.json && quorate serve --config quorate.json",
	}
	cmd.Flags().StringVar(&config, "config", "", configHelp)
	cli.Require(cli.YesFlag(cmd), "config")
	return cli.Command(cmd, func(cmd *cobra.Command, _ []string) (*cli.Summary, error) {
		c, err := member.ReadMemberConfig(config)
		if err != nil {
			return nil, err
		}
		err = cli.Confirm(cmd, "%s will get a new data directory. No other copy of this member may be running.",
			c.Member)
		if err != nil {
			return nil, err
		}
		// The stored addresses are lost with the data, so the node needs a first guess.
		if delete(c.Peers, c.Member); len(c.Peers) == 0 {
			return nil, input.Usage(fmt.Errorf("peers: add the address of one other member; %w",
				bootstrap.ErrSoleMember))
		}
		if err := bootstrap.InitData(c.Data, c.Data+bootstrap.RecoveringSuffix, c.GenesisBlock, true); err != nil {
			return nil, input.Usage(fmt.Errorf("data: %w", err))
		}
		return cli.Summarise(map[string]any{"member": c.Member, "recovers_on_start": true},
			"%s will recover from its peers when it is started", c.Member), nil
	}, cli.ShowSummary)
}
