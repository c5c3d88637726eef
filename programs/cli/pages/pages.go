// Package pages holds "quorate ui", and lists the areas that it shows.
package pages

import (
	"slices"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/programs/ui"
	"github.com/quorate-pki/quorate/programs/ui/factory"
	"github.com/quorate-pki/quorate/programs/ui/home"
	"github.com/quorate-pki/quorate/programs/ui/service"
	"github.com/quorate-pki/quorate/programs/ui/voting"
)

// NewCommand returns the command "ui". root returns a new tree of all commands, which the pages run.
func NewCommand(root func() *cobra.Command) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "ui [--key-dir DIR] [--dir DIR] [--port N]",
		Short: "Do an admin's daily work in a browser",
		Long: `Open the pages for admins in a browser on this computer. They use the current context, and show what
its admin file and its keys allow. Every action runs a command, and shows that command.

The pages listen on loopback, and the link to them works once. They end with Ctrl-C, or after 30 minutes without use.
Set BROWSER to choose the browser. See docs/guides/pages.md.`,
		Example: "  quorate ui\n  quorate ui --key-dir /media/safe/offline",
	}
	return ui.Command(cmd, root, func() []ui.Area {
		return slices.Concat(home.Areas(), service.Areas(), factory.Areas(), voting.Areas())
	})
}
