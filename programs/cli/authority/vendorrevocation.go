package authority

import (
	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/admincmd"
	"github.com/quorate-pki/quorate/programs/operator"
)

func newVendorRevocation() *cobra.Command {
	return cli.Noun("vendor-revocation", "List and adopt vendors' revocations of independently activated devices",
		vendorRevocationCommand("list", &cobra.Command{
			Use:   "list [--vendor NAME] [--device VENDOR/SERIAL]",
			Short: "List the devices that are in use although their vendors revoked or suspended them",
			Long: `List the devices whose identity is revoked or suspended, and which still have a valid certificate
from this service because their activation is independent. See docs/guides/operator/independent.md.`,
			Example: "  quorate authority vendor-revocation list",
		}),
		vendorRevocationCommand("adopt", cli.Irreversible(&cobra.Command{
			Use:   "adopt (--vendor NAME | --device VENDOR/SERIAL)",
			Short: "End the activations of devices that their vendor revoked",
			Long: `End the activations of devices that their vendor has revoked. This revokes all their operator
certificates, and cannot be undone. A device that is only suspended is listed and left alone; use "quorate cert
suspend --scope custody" for it.`,
			Example: "  quorate authority vendor-revocation adopt --vendor acme-cells",
		}, "This ends the activations of the selected devices, and revokes their operator certificates.")))
}

func vendorRevocationCommand(verb string, cmd *cobra.Command) *cobra.Command {
	var in operator.VendorRevocationQuery
	cmd.Flags().StringVar(&in.Vendor, "vendor", "", "short name of the devices' vendor")
	cmd.Flags().StringVar(&in.Device, "device", "", "one device, as VENDOR/SERIAL")
	return admincmd.List(cmd, "/admin/vendor-revocations/"+verb, &in, []string{"VENDOR", "SERIAL", "STATUS"},
		func(r enroll.VendorRevocation) []any { return []any{r.Vendor, r.Serial, r.Status} })
}
