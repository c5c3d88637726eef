// Package tree assembles the quorate command, for the program and for the generator of its documentation.
package tree

import (
	"fmt"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/app"
	"github.com/quorate-pki/quorate/programs/cli/audit"
	"github.com/quorate-pki/quorate/programs/cli/authority"
	"github.com/quorate-pki/quorate/programs/cli/backups"
	"github.com/quorate-pki/quorate/programs/cli/batch"
	"github.com/quorate-pki/quorate/programs/cli/cert"
	"github.com/quorate-pki/quorate/programs/cli/channel"
	"github.com/quorate-pki/quorate/programs/cli/contract"
	"github.com/quorate-pki/quorate/programs/cli/demo"
	"github.com/quorate-pki/quorate/programs/cli/device"
	"github.com/quorate-pki/quorate/programs/cli/did"
	"github.com/quorate-pki/quorate/programs/cli/gateway"
	"github.com/quorate-pki/quorate/programs/cli/gov"
	"github.com/quorate-pki/quorate/programs/cli/key"
	"github.com/quorate-pki/quorate/programs/cli/node"
	"github.com/quorate-pki/quorate/programs/cli/org"
	"github.com/quorate-pki/quorate/programs/cli/pages"
	"github.com/quorate-pki/quorate/programs/cli/person"
	"github.com/quorate-pki/quorate/programs/cli/phone"
	"github.com/quorate-pki/quorate/programs/cli/policy"
	"github.com/quorate-pki/quorate/programs/cli/serve"
	"github.com/quorate-pki/quorate/programs/cli/signing"
	"github.com/quorate-pki/quorate/programs/cli/slice"
	"github.com/quorate-pki/quorate/programs/cli/start"
	"github.com/quorate-pki/quorate/programs/installation/backup"
)

// New returns the quorate command.
func New() *cobra.Command {
	root := cli.Noun("quorate", "Certificates published by a consortium instead of issued by an authority")
	root.Long = "Quorate publishes certificates through a consortium instead of an authority."
	root.Example = "  quorate demo"
	addGroup(root, "Anybody", start.NewInit(), start.NewJoin(), start.NewUnite(),
		backups.NewBackup(), backups.NewRestore(),
		pages.NewCommand(New), demo.New(), demo.NewUp(), signing.NewSign(), cli.NewContext(), key.New())
	addGroup(root, "Vendors", batch.New(), device.New(), org.New())
	addGroup(root, "Relying parties", cert.New(), policy.New(), gateway.New(), did.New())
	addGroup(root, "Apps", app.New(), phone.New(), contract.New())
	addGroup(root, "Operators", serve.New(), authority.New(), person.New(), slice.New())
	addGroup(root, "Members", node.New(backup.SeenByService), gov.New(), channel.New())
	addGroup(root, "Auditors", audit.New())

	usage := root.UsageFunc()
	root.SetUsageFunc(func(cmd *cobra.Command) error {
		if cmd != root {
			return usage(cmd)
		}
		return printOverview(root)
	})
	return cli.Root(root)
}

// addGroup adds the commands that one kind of user needs.
func addGroup(root *cobra.Command, audience string, commands ...*cobra.Command) {
	root.AddGroup(&cobra.Group{ID: audience, Title: audience + ":"})
	for _, cmd := range commands {
		cmd.GroupID = audience
		root.AddCommand(cmd)
	}
}

const overviewEnd = `
Start with "quorate init" or "quorate demo". "quorate COMMAND --help" describes a command.
See also "quorate --version" and "quorate completion --help".
Exit codes: 0 yes; 1 no (refused, invalid, revoked, suspended); 2 usage;
3 indeterminate (unchecked, unknown, stale, interrupted); 4 no node answered.
`

// printOverview prints one line for each top-level command, so that the help fits on one screen.
func printOverview(root *cobra.Command) error {
	w := tabwriter.NewWriter(root.OutOrStderr(), 0, 0, 2, ' ', 0)
	for _, group := range root.Groups() {
		title := group.Title
		for _, cmd := range root.Commands() {
			if cmd.GroupID == group.ID {
				fmt.Fprintf(w, "%s\t%s\t%s\n", title, cmd.Name(), cmd.Short)
				title = ""
			}
		}
	}
	fmt.Fprint(w, overviewEnd)
	return w.Flush()
}
