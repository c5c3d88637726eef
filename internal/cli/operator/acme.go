package operator

import (
	"fmt"
	"net/http"
	"strings"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/enroll/acme"
	"github.com/quorate-pki/quorate/internal/cli"
)

func newACME() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "acme",
		Short:   "ACME credentials, and tokens for network functions",
		Example: "  quorate acme credential --name www.op-one.example",
		Args:    cli.Args(cobra.NoArgs),
		RunE:    func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(newCredential(), newRevokeCredential(), newToken())
	return cmd
}

func newCredential() *cobra.Command {
	var svc cli.Service
	var req acme.CredentialRequest
	var asJSON bool
	cmd := &cobra.Command{
		Use:   "credential [--name NAME]... [--template TEMPLATE] [--json]",
		Short: "Create a credential for one ACME account",
		Long: `Create an external account binding: a key id and a secret with which an ACME client creates one account. The
account gets certificates for the given names without a challenge, and for the operator's other names by passing one.
See docs/guides/operator/acme.md.`,
		Example: "  quorate acme credential --name www.op-one.example --json",
		Args:    cli.Args(cobra.NoArgs),
		RunE: func(cmd *cobra.Command, _ []string) error {
			c, err := svc.Client()
			if err != nil {
				return err
			}
			var credential acme.Credential
			if err := c.Call(cmd.Context(), http.MethodPost, "/admin/acme/credentials", req, &credential); err != nil {
				return err
			}
			if asJSON {
				return cli.PrintJSON(cmd.OutOrStdout(), credential)
			}
			fmt.Fprintf(cmd.OutOrStdout(), "kid   %s\nhmac  %s\n", credential.KID, credential.HMAC)
			return nil
		},
	}
	svc.Flags(cmd)
	cmd.Flags().StringSliceVar(&req.Names, "name", nil, "DNS name that needs no challenge; may be repeated")
	cmd.Flags().StringVar(&req.Template, "template", "", "server, gateway, nf or sepp; default: server, or nf for a network function")
	cmd.Flags().BoolVar(&asJSON, "json", false, "print the result as JSON")
	return cmd
}

func newRevokeCredential() *cobra.Command {
	var svc cli.Service
	var asJSON bool
	cmd := &cobra.Command{
		Use:   "revoke KID",
		Short: "Revoke a credential and deactivate its ACME account",
		Long: `Revoke a credential permanently, and deactivate the account that it has created. The account's certificates stay
valid until you revoke them too. See docs/guides/operator/acme.md.`,
		Example: "  quorate acme revoke \"$KID\"",
		Args:    cli.Args(cobra.ExactArgs(1)),
		RunE: func(cmd *cobra.Command, args []string) error {
			c, err := svc.Client()
			if err != nil {
				return err
			}
			err = c.Call(cmd.Context(), http.MethodPost, "/admin/acme/credentials/revoke", acme.Credential{KID: args[0]}, new(struct{}))
			if err != nil {
				return err
			}
			if asJSON {
				return cli.PrintJSON(cmd.OutOrStdout(), map[string]string{"kid": args[0], "status": "revoked"})
			}
			fmt.Fprintf(cmd.OutOrStdout(), "revoked  %s\n", args[0])
			return nil
		},
	}
	svc.Flags(cmd)
	cmd.Flags().BoolVar(&asJSON, "json", false, "print the result as JSON")
	return cmd
}

func newToken() *cobra.Command {
	var svc cli.Service
	var req acme.TokenRequest
	var asJSON bool
	cmd := &cobra.Command{
		Use:   "token --nf-instance-id UUID --nf-type TYPE... --fingerprint FINGERPRINT [--json]",
		Short: "Issue a token with which a network function proves its instance id",
		Long: `Issue the token that answers a tkauth-01 challenge (3GPP TS 33.310 Annex J). It is valid for 15 minutes, for one
NF instance and one ACME account key. See docs/guides/operator/acme.md.`,
		Example: "  quorate acme token --nf-instance-id 4ace9d34-2c69-4f99-92d5-a73a3fe8e23b --nf-type AMF --fingerprint \"$FP\"",
		Args:    cli.Args(cobra.NoArgs),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := cli.Needs(map[string]string{"nf-instance-id": req.NFInstanceID, "nf-type": strings.Join(req.NFTypes, ""),
				"fingerprint": req.Fingerprint}); err != nil {
				return err
			}
			c, err := svc.Client()
			if err != nil {
				return err
			}
			var token acme.Token
			if err := c.Call(cmd.Context(), http.MethodPost, "/admin/acme/tokens", req, &token); err != nil {
				return err
			}
			if asJSON {
				return cli.PrintJSON(cmd.OutOrStdout(), token)
			}
			fmt.Fprintln(cmd.OutOrStdout(), token.Token)
			return nil
		},
	}
	svc.Flags(cmd)
	cmd.Flags().StringVar(&req.NFInstanceID, "nf-instance-id", "", "UUID of the network function")
	cmd.Flags().StringSliceVar(&req.NFTypes, "nf-type", nil, "type of the network function, such as AMF; may be repeated")
	cmd.Flags().StringVar(&req.Fingerprint, "fingerprint", "", "SHA-256 thumbprint (RFC 7638) of the ACME account key")
	cmd.Flags().BoolVar(&asJSON, "json", false, "print the result as JSON")
	return cmd
}
