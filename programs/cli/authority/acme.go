package authority

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/enroll/acme"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/admincmd"
	"github.com/quorate-pki/quorate/programs/operator"
)

func newACME() *cobra.Command {
	return cli.Noun("acme", "ACME accounts, and tokens for network functions",
		cli.Noun("account", "List and deactivate ACME accounts", newAccountList(), newAccountDeactivate()), newToken())
}

func newAccountList() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "list [--credential ID] [--device-name NAME] [--status STATUS]",
		Short:   "List and search ACME accounts",
		Example: "  quorate authority acme account list --status valid",
	}
	var in operator.AccountQuery
	cmd.Flags().StringVar(&in.ID, "id", "", "id of the account, which is the last part of its URL")
	cmd.Flags().StringVar(&in.Credential, "credential", "", "id of the credential that created the account")
	cmd.Flags().StringVar(&in.DeviceName, "device-name", "", "DNS name of the account's device")
	cmd.Flags().StringVar(&in.Status, "status", "", "valid or deactivated")
	return admincmd.List(cmd, "/admin/acme/accounts/list", &in, []string{
		"ID", "STATUS", "CREATED", "CREDENTIAL", "DEVICE", "CONTACT",
	},
		func(a acme.Account) []any {
			return []any{a.ID, a.Status, timeText(a.Created), a.Credential, a.DeviceName, abridge(a.Contact)}
		})
}

func newAccountDeactivate() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "deactivate ID",
		Short: "Deactivate an ACME account",
		Long: `Deactivate an ACME account permanently. Its certificates stay valid. Its key cannot create another
account, so a device can use ACME again only after a rekey.`,
		Example: `  quorate authority acme account deactivate "$ID"`,
		Args:    cobra.ExactArgs(1),
	}
	var in operator.IDRequest
	cli.Irreversible(cmd, "This deactivates the ACME account ARGS permanently.")
	return admincmd.Call(cmd, "/admin/acme/accounts/deactivate", &in, admincmd.FirstArgument(&in.ID),
		cli.Line(func(r operator.IDRequest) string { return fmt.Sprintf("deactivated  %s", r.ID) }))
}

func newToken() *cobra.Command {
	var req acme.TokenRequest
	cmd := &cobra.Command{
		Use:   "token --nf-instance-id UUID --nf-type TYPE... --thumbprint FINGERPRINT",
		Short: "Issue a token with which a network function proves its instance id",
		Long: `Issue the token that answers a tkauth-01 challenge (3GPP TS 33.310 Annex J). It is valid for 15
minutes, for one NF instance and one ACME account key. See docs/guides/operator/acme.md.`,
		Example: "  quorate authority acme token --nf-instance-id 4ace9d34-2c69-4f99-92d5-a73a3fe8e23b --nf-type AMF --thumbprint \"$FP\"",
	}
	cmd.Flags().StringVar(&req.NFInstanceID, "nf-instance-id", "", "UUID of the network function")
	cmd.Flags().StringSliceVar(&req.NFTypes, "nf-type", nil,
		"type of the network function, such as AMF; may be repeated")
	cmd.Flags().StringVar(&req.Fingerprint, "thumbprint", "", "SHA-256 thumbprint (RFC 7638) of the ACME account key")
	cli.Require(cmd, "nf-instance-id", "nf-type", "thumbprint")
	return admincmd.Call(cmd, "/admin/acme/tokens", &req, nil, cli.Line(func(t acme.Token) string { return t.Token }))
}
