// Package tree assembles the quorate command, for the program and for the generator of its documentation.
package tree

import (
	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/auditor"
	"github.com/quorate-pki/quorate/programs/cli/contracts"
	"github.com/quorate-pki/quorate/programs/cli/credentials"
	"github.com/quorate-pki/quorate/programs/cli/demo"
	"github.com/quorate-pki/quorate/programs/cli/device"
	"github.com/quorate-pki/quorate/programs/cli/disclosures"
	"github.com/quorate-pki/quorate/programs/cli/factory"
	"github.com/quorate-pki/quorate/programs/cli/govern"
	"github.com/quorate-pki/quorate/programs/cli/operate"
	"github.com/quorate-pki/quorate/programs/cli/operator"
	"github.com/quorate-pki/quorate/programs/cli/org"
	"github.com/quorate-pki/quorate/programs/cli/rely"
	"github.com/quorate-pki/quorate/programs/cli/slice"
)

// New returns the quorate command. A new group of commands is one package and one line in this table.
func New() *cobra.Command {
	return cli.NewRoot(
		demo.Group(),
		device.Group(),
		factory.Group(),
		org.Group(),
		operator.Group(),
		rely.Group(),
		credentials.Group(),
		contracts.Group(),
		slice.Group(),
		operate.Group(),
		govern.Group(),
		auditor.Group(),
		disclosures.Group(),
	)
}
