// Package contract holds the command "contract", which writes, tests, deploys and calls contracts, and seals values.
package contract

import (
	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/programs/cli"
)

// New returns the command "contract".
func New() *cobra.Command {
	cmd := cli.Noun("contract", "Write, test and use contracts",
		newNew(), newTest(), newDeploy(), newPause(), newAppoint(), newWithdraw(), newRoles(), newList(),
		newShow(), newCall(),
		newQuery(), newGet(), newHistory(), newEvents(), newSealedValue())
	return cmd
}
