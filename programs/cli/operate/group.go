// Package operate holds the commands that set up, run and check a member's node.
package operate

import (
	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/programs/cli"
)

// Group returns the commands that set up, run and check a member's node.
func Group() cli.Group {
	return cli.Group{Title: "Running a member:", Commands: []*cobra.Command{newBootstrap(), newInit(), newNode(), newRecover(), newFsck()}}
}

// NodeProgram returns the root command of quorate-node, which runs a node and looks after its data directory.
func NodeProgram() *cobra.Command {
	return cli.NewProgram("quorate-node", newNode(), newInit(), newRecover(), newFsck())
}
