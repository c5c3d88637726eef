// Package rely holds the commands that relying parties use to check certificates.
package rely

import (
	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/gateways"
)

// Group returns the commands that relying parties use to check certificates.
func Group() cli.Group {
	return cli.Group{Title: "Relying parties:", Commands: []*cobra.Command{newPolicy(), newVerify(), newStatus(), newSnapshot(), newHistory(),
		cli.Noun("did", "Resolve decentralised identifiers", newDIDResolve()),
		gateways.New()}}
}
