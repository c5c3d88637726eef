// Package authority holds the command "authority", which manages the CA of an operator's service.
package authority

import (
	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/programs/cli"
)

// New returns the command "authority".
func New() *cobra.Command {
	cmd := cli.Noun("authority", "Manage the service's CA, and who may enrol at it",
		newIssuer(), newRoot(), newTemplate(), newInventory(), newEnrolmentCredential(), newCertificate(),
		newForeignCA(), newDeliveryNote(), newVendorRevocation(), newACME())
	cmd.Long = `Manage the certificate authority of an operator's service, which "quorate serve" runs. See
docs/guides/operator/README.md.`
	return cmd
}
