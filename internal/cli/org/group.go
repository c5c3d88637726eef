// Package org holds the commands that manage an organisation's keys, CAs and namespaces.
package org

import (
	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/internal/cli"
	"github.com/quorate-pki/quorate/internal/cli/signing"
)

// Group returns the commands that manage an organisation's keys, CAs and namespaces.
func Group() cli.Group {
	return cli.Group{Title: "Organisations:", Commands: []*cobra.Command{newKey(), signing.NewSign(), newLine(), newServiceKey(), newCA(), newCRL(), newOrg(), newNamespace()}}
}
