// Package auditor holds the commands that follow and audit the log.
package auditor

import (
	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/programs/cli"
)

// Group returns the commands that follow and audit the log.
func Group() cli.Group {
	return cli.Group{Title: "Auditors:", Commands: []*cobra.Command{newAudit(), newFollow()}}
}
