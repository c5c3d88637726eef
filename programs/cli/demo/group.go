// Package demo holds the commands that try Quorate on one machine.
package demo

import (
	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/programs/cli"
)

// Group returns the commands that try Quorate on one machine.
func Group() cli.Group {
	return cli.Group{Title: "Try it on this machine:", Commands: []*cobra.Command{newDemo(), newUp()}}
}
