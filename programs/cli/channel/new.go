package channel

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/memberdir"
)

func newNew() *cobra.Command {
	var dir, genesis string
	var members int
	cmd := &cobra.Command{
		Use:   "new --dir DIR [--members 4] [--genesis FILE]",
		Short: "Create a trial consortium, with all keys in one directory",
		Long: `Create a consortium for a trial, with everyone's keys in one directory. The command starts nothing.
Start each member with quorate node --config DIR/members/NAME/node.json. The nodes listen on 127.0.0.1, from port
8440, unless the genesis file has addresses.

The command prints the channel id and the fingerprint of the trust policy, which clients need for quorate policy verify.

In production, the members bootstrap together, so that no private key leaves its machine. See
"quorate channel --help".`,
		Example: "  quorate channel new --dir /tmp/q --genesis genesis.json",
	}
	cmd.Flags().StringVar(&dir, "dir", "", "directory to create the consortium in; must be new or empty")
	cmd.Flags().IntVar(&members, "members", 0, "number of members (default: as in the genesis file, or 4)")
	cmd.Flags().StringVar(&genesis, "genesis", "",
		"genesis file, see docs/guides/member/genesis.md (default: built in)")
	return cli.Command(cli.Require(cmd, "dir"), func(cmd *cobra.Command, _ []string) (*cli.Summary, error) {
		if err := CheckMembers(cmd, members); err != nil {
			return nil, err
		}
		c, err := memberdir.CreateTrial(dir, genesis, members)
		if err != nil {
			return nil, err
		}
		return describeConsortium(c), nil
	}, cli.ShowSummary)
}

// CheckMembers checks the value of a command's --members flag.
func CheckMembers(cmd *cobra.Command, members int) error {
	if cmd.Flags().Changed("members") && (members < 1 || members > ledger.MaxMembers) {
		return input.Usage(fmt.Errorf("--members %d is out of range: use 1 to %d", members, ledger.MaxMembers))
	}
	return nil
}

func describeConsortium(c *memberdir.Consortium) *cli.Summary {
	s := cli.Summarise(c, "channel      %s", c.Channel)
	s.Add("fingerprint  %s", c.Fingerprint)
	s.Add("block        %s", c.Block)
	for _, path := range c.Configs {
		s.Add("config       %s", path)
	}
	return s
}
