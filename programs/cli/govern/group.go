// Package govern holds the commands that members use to make decisions together.
package govern

import (
	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/programs/cli"
)

// Group returns the commands that members use to make decisions together.
func Group() cli.Group {
	return cli.Group{Title: "Governance:", Commands: []*cobra.Command{newGov(), newMember(), newRule(), newChannel()}}
}
