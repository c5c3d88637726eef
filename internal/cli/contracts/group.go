// Package contracts holds the commands that write, test, deploy and call contracts.
package contracts

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/internal/cli"
	"github.com/quorate-pki/quorate/internal/input"
)

// Group returns the contract command.
func Group() cli.Group {
	cmd := &cobra.Command{
		Use:     "contract",
		Short:   "Write, test and use contracts",
		Example: "  quorate contract new parking.star\n  quorate contract test parking.star",
		Args:    cli.Args(cobra.NoArgs),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return input.Usage(fmt.Errorf("a command is missing; see %s --help", cmd.CommandPath()))
		},
	}
	cmd.AddCommand(newNew(), newTest(), newDeploy(), newPause(), newAppoint(), newWithdraw(), newRoles(), newList(), newShow(), newCall(),
		newSign(), newQuery(), newGet(), newHistory(), newEvents())
	return cli.Group{Title: "Build on the ledger:", Commands: []*cobra.Command{cmd}}
}
