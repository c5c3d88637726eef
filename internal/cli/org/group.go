// Package org holds the commands that manage an organisation's keys, CAs and namespaces.
package org

import (
	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/internal/cli"
)

// Group returns the commands that manage an organisation's keys, CAs and namespaces.
func Group() cli.Group {
	return cli.Group{Title: "Organisations:", Commands: []*cobra.Command{newKey(), newLine(), newServiceKey(), newCA(), newCRL(), newOrg(), newNamespace()}}
}
