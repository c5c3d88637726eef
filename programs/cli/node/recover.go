package node

import (
	"cmp"
	"errors"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/memberdir"
)

func newRecover() *cobra.Command {
	var dir, name, config string
	cmd := &cobra.Command{
		Use:   "recover --config FILE | --dir DIR --member NAME",
		Short: "Recover a member that has its keys but lost its data",
		Long: `Create a new data directory for a member whose data is lost, or is older than what the member has
signed. Then start the member with quorate node or quorate up, while a quorum of the others is running. It does not
sign or vote until a quorum has reported what its keys signed and it has caught up.

First make sure that no other copy of the member is running, for example on the old machine or from a restored disk.
This command cannot detect one, and two nodes with the same keys contradict each other. The data directory must be
empty or absent.

If a quorum has lost its data, this is not enough. Use quorate node continue plan then.`,
		Example: "  quorate node recover --config node.json && quorate node --config node.json\n" +
			"  quorate node recover --dir /tmp/q --member ca-d && quorate up --dir /tmp/q",
	}
	cmd.Flags().StringVar(&config, "config", "", configHelp)
	cmd.Flags().StringVar(&dir, "dir", "", "directory of a consortium that quorate up runs")
	cmd.Flags().StringVar(&name, "member", "", "with --dir: name of the member")
	return cli.Command(cli.YesFlag(cmd), func(cmd *cobra.Command, _ []string) (_ *cli.Summary, err error) {
		if config == "" {
			err = cli.Needs(map[string]string{"dir": dir, "member": name})
		} else if dir != "" || name != "" {
			err = input.Usage(errors.New("--config cannot be combined with --dir or --member"))
		}
		if err == nil {
			err = cli.Confirm(cmd, "%s will get a new data directory. No other copy of this member may be running.",
				cmp.Or(name, "The member of "+config))
		}
		switch {
		case err != nil:
		case config == "":
			err = memberdir.RecoverLocal(dir, name)
		default:
			name, err = memberdir.Recover(config)
		}
		return cli.Summarise(map[string]any{"member": name, "recovers_on_start": true},
			"%s will recover from its peers when it is started", name), err
	}, cli.ShowSummary)
}
