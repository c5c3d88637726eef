// Package operator holds the commands that create, run and administer an operator's service.
package operator

import (
	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/internal/cli"
)

// Group returns the commands of an operator's service.
func Group() cli.Group {
	return cli.Group{Title: "Run an operator's service:", Commands: []*cobra.Command{newServe(), newACME(), newPerson(), newApp(), newSIM(),
		newWebhook(), newNumber(), newMatch()}}
}
