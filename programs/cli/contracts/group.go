// Package contracts holds the commands that write, test, deploy and call contracts.
package contracts

import (
	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/programs/cli"
)

// Group returns the commands for contracts and sealed values.
func Group() cli.Group {
	cmd := cli.Noun("contract", "Write, test and use contracts",
		newNew(), newTest(), newDeploy(), newPause(), newAppoint(), newWithdraw(), newRoles(), newList(), newShow(), newCall(),
		newQuery(), newGet(), newHistory(), newEvents())
	return cli.Group{Title: "Build on the ledger:", Commands: []*cobra.Command{cmd, newSealedValue(), newEncryptionKey()}}
}
