package person

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/identity/credential"
	"github.com/quorate-pki/quorate/programs/cli"
	service "github.com/quorate-pki/quorate/programs/operator/credentials"
)

func newCredential() *cobra.Command {
	cmd := cli.Noun("credential", "Issue and revoke credentials for claims such as age_over_18",
		newCredentialIssue(), newCredentialOffer(), newCredentialRevoke())
	cmd.Long = `An operator issues credentials (SD-JWT, RFC 9901) to a subscriber. The subscriber shows chosen claims
with a wallet or with "quorate phone present". A verifier, which may be offline, checks them with
"quorate app credential verify". See docs/guides/operator/identity-services.md.`
	return cmd
}

func newCredentialIssue() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "issue PERSON --wallet DIR [--count 10] [--claim NAME]...",
		Short: "Issue a batch of single-use credentials to a subscriber",
		Long: `Generate a key for each credential, have the operator sign the credentials, and store both in the
wallet. The operator's service sees only the public keys. PERSON is a phone number or a DID.

By default, the credentials carry all of the person's claims. With --claim you can also name phone_number, or a claim
such as age_over_21, which the operator computes from the claim birthdate.`,
		Example: "  quorate person credential issue +8613800000001 --wallet alice.wallet",
		Args:    cobra.ExactArgs(1),
	}
	wallet := cmd.Flags().String("wallet", "", "directory for the credentials and their private keys")
	count := cmd.Flags().Int("count", 10, "number of credentials; each presentation uses one")
	claims := cmd.Flags().StringSlice("claim", nil, "a claim to include; may be repeated")
	cli.Require(cmd, "wallet")
	return cli.AdminCommand(cmd, func(ctx context.Context, api *admin.Client, args []string) (*cli.Summary, error) {
		if *count < 1 || *count > credential.MaxBatch {
			return nil, input.Usage(fmt.Errorf("--count is %d; want 1 to %d", *count, credential.MaxBatch))
		}
		batch, err := credential.Wallet(*wallet).Fill(*count, func(keys []jose.JSONWebKey) (*credential.Batch, error) {
			return admin.Post[*credential.Batch](ctx, api, service.IssuePath,
				service.IssueRequest{Person: args[0], Keys: keys, Claims: *claims})
		})
		if err != nil {
			return nil, err
		}
		return cli.Summarise(map[string]any{"issued": *count, "claims": batch.Claims, "expires": batch.Expires},
			"Stored %s in %s, valid until %s.",
			cli.Count(*count, "credential"), *wallet, batch.Expires.Format(time.RFC3339)).
			Add("Claims: %s", strings.Join(batch.Claims, ", ")), nil
	}, cli.ShowSummary)
}

// credentialCommand completes a command that posts its one argument to a route, and prints the answer as JSON or as a
// line.
func credentialCommand[Out any](cmd *cobra.Command, path string, line func(Out) string) *cobra.Command {
	cmd.Args = cobra.ExactArgs(1)
	return cli.AdminCommand(cmd, func(ctx context.Context, api *admin.Client, args []string) (result Out, err error) {
		return admin.Post[Out](ctx, api, path, service.PersonRequest{Person: args[0]})
	}, cli.Line(line))
}

func newCredentialOffer() *cobra.Command {
	return credentialCommand(&cobra.Command{
		Use:   "offer PERSON",
		Short: "Create an offer for a subscriber's OpenID4VCI wallet",
		Long: `Print a credential offer, which the person opens or scans with a wallet. It works once, for ten
minutes. Whoever uses it gets the person's credentials, and renews them until you run "quorate person credential
revoke".`,
		Example: "  quorate person credential offer +8613800000001",
	}, service.OfferPath, func(offer credential.Offer) string { return offer.URL })
}

func newCredentialRevoke() *cobra.Command {
	return credentialCommand(cli.Irreversible(&cobra.Command{
		Use:     "revoke PERSON",
		Short:   "Revoke all of a subscriber's credentials",
		Long:    "Revoke all of a subscriber's credentials and disconnect their wallets. Suspending or erasing a person does this too.",
		Example: "  quorate person credential revoke +8613800000001",
	}, "This revokes all credentials of ARGS, and disconnects their wallets."), service.RevokePath,
		func(r service.Revocation) string { return "Revoked " + cli.Count(int(r.Revoked), "credential") + "." })
}
