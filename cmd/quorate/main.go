// Command quorate runs a member's node or a development consortium, and is the client of both.
package main

import (
	"os"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/internal/cli"
	"github.com/quorate-pki/quorate/internal/cli/auditor"
	"github.com/quorate-pki/quorate/internal/cli/contracts"
	"github.com/quorate-pki/quorate/internal/cli/credentials"
	"github.com/quorate-pki/quorate/internal/cli/demo"
	"github.com/quorate-pki/quorate/internal/cli/device"
	"github.com/quorate-pki/quorate/internal/cli/disclosures"
	"github.com/quorate-pki/quorate/internal/cli/factory"
	"github.com/quorate-pki/quorate/internal/cli/govern"
	"github.com/quorate-pki/quorate/internal/cli/operate"
	"github.com/quorate-pki/quorate/internal/cli/operator"
	"github.com/quorate-pki/quorate/internal/cli/org"
	"github.com/quorate-pki/quorate/internal/cli/rely"
	"github.com/quorate-pki/quorate/internal/cli/scenario"
	"github.com/quorate-pki/quorate/internal/cli/slice"
)

func main() { os.Exit(cli.Main(newRoot())) }

// newRoot returns the quorate command. A new group of commands is one package and one line in this table.
func newRoot() *cobra.Command {
	root := cli.NewRoot(
		demo.Group(),
		device.Group(),
		factory.Group(),
		org.Group(),
		operator.Group(),
		rely.Group(),
		credentials.Group(),
		contracts.Group(),
		scenario.Group(),
		slice.Group(),
		operate.Group(),
		govern.Group(),
		auditor.Group(),
		disclosures.Group(),
	)
	root.AddCommand(newGenMan(), newGenReference())
	return root
}
