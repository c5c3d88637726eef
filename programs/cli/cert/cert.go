// Package cert holds the command "cert", which publishes certificates, checks them and changes their status.
package cert

import (
	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/cli"
)

// New returns the command "cert".
func New() *cobra.Command {
	return cli.Noun("cert", "Submit, check, suspend and revoke certificates",
		newSubmit(), newStatus(), newVerify(), newHistory(), newSnapshot(),
		cli.YesFlag(newChange("revoke", ledger.Revoke, "Permanently revoke")),
		newChange("suspend", ledger.Suspend, "Suspend"),
		newChange("resume", ledger.Resume, "End the suspension of"))
}
