// Package credentials holds the commands that issue, present and verify the credentials of subscribers.
package credentials

import (
	"context"
	"fmt"
	"os"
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

// Group returns the command "credential".
func Group() cli.Group {
	cmd := cli.Noun("credential", "Issue, present and verify claims such as age_over_18",
		newIssue(), newOffer(), newRevoke(), newPresent(), newFetch(), newChallenge(), newVerify())
	cmd.Long = `An operator issues credentials (SD-JWT, RFC 9901) to a subscriber, who shows chosen claims to a verifier that may be
offline. The operator runs offer, issue and revoke. The person runs present. The verifier runs fetch, challenge and
verify. See docs/guides/operator/identity-services.md.`
	return cli.Group{Title: "Credentials of subscribers:", Commands: []*cobra.Command{cmd}}
}

func newIssue() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "issue PERSON --wallet DIR [--count 10] [--claim NAME]...",
		Short: "Issue a batch of single-use credentials to a subscriber",
		Long: `Generate a key for each credential, have the operator sign the credentials, and store both in the wallet. The operator's
service sees only the public keys. PERSON is a phone number or a DID.

By default, the credentials carry all of the person's claims. With --claim you can also name phone_number, or a claim
such as age_over_21, which the operator computes from the claim birthdate.`,
		Example: "  quorate credential issue +8613800000001 --wallet alice.wallet",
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
			return admin.Post[*credential.Batch](ctx, api, service.IssuePath, service.IssueRequest{Person: args[0], Keys: keys, Claims: *claims})
		})
		if err != nil {
			return nil, err
		}
		return cli.Summarise(map[string]any{"issued": *count, "claims": batch.Claims, "expires": batch.Expires},
			"Stored %s in %s, valid until %s.", cli.Count(*count, "credential"), *wallet, batch.Expires.Format(time.RFC3339)).
			Add("Claims: %s", strings.Join(batch.Claims, ", ")), nil
	}, cli.ShowSummary)
}

// personCommand completes a command that posts its one argument to a route, and prints the answer as JSON or as a line.
func personCommand[Out any](cmd *cobra.Command, path string, line func(Out) string) *cobra.Command {
	cmd.Args = cobra.ExactArgs(1)
	return cli.AdminCommand(cmd, func(ctx context.Context, api *admin.Client, args []string) (result Out, err error) {
		return admin.Post[Out](ctx, api, path, service.PersonRequest{Person: args[0]})
	}, cli.Line(line))
}

func newOffer() *cobra.Command {
	return personCommand(&cobra.Command{
		Use:   "offer PERSON",
		Short: "Create an offer for a subscriber's OpenID4VCI wallet",
		Long: `Print a credential offer, which the person opens or scans with a wallet. It works once, for ten minutes. Whoever uses it
gets the person's credentials, and renews them until you run "quorate credential revoke".`,
		Example: "  quorate credential offer +8613800000001",
	}, service.OfferPath, func(offer credential.Offer) string { return offer.URL })
}

func newRevoke() *cobra.Command {
	return personCommand(cli.Irreversible(&cobra.Command{
		Use:     "revoke PERSON",
		Short:   "Revoke all of a subscriber's credentials",
		Long:    "Revoke all of a subscriber's credentials and disconnect their wallets. Suspending or erasing a person does this too.",
		Example: "  quorate credential revoke +8613800000001",
	}, "This revokes all credentials of ARGS, and disconnects their wallets."), service.RevokePath, func(r service.Revocation) string { return "Revoked " + cli.Count(int(r.Revoked), "credential") + "." })
}

func newPresent() *cobra.Command {
	var challenge credential.Challenge
	cmd := &cobra.Command{
		Use:   "present --wallet DIR --audience NAME --nonce NONCE [--claim NAME]... [--qr FILE]",
		Short: "Answer a verifier's challenge with chosen claims",
		Long: `Print a presentation that discloses only the named claims. It is valid for one verifier and one nonce. The command
removes the credential from the wallet, so that verifiers cannot link two presentations. It needs no network.`,
		Example: `  quorate credential present --wallet alice.wallet --audience gate-7 --nonce "$nonce" --claim age_over_18 --qr show.png`,
	}
	wallet := cmd.Flags().String("wallet", "", "directory with the credentials, from quorate credential issue")
	cmd.Flags().StringVar(&challenge.Audience, "audience", "", "the verifier's name")
	cmd.Flags().StringVar(&challenge.Nonce, "nonce", "", "the verifier's nonce")
	claims := cmd.Flags().StringSlice("claim", nil, "a claim to disclose; may be repeated")
	qr := cmd.Flags().String("qr", "", "also write the presentation to this file, as a QR code in PNG format")
	cli.Require(cmd, "wallet", "audience", "nonce")
	return cli.Command(cmd, func(cmd *cobra.Command, _ []string) (*cli.Summary, error) {
		presentation, err := credential.Wallet(*wallet).Present(challenge, *claims, time.Now(), func(presentation string) error {
			return writeQRCode(*qr, presentation)
		})
		if err != nil {
			return nil, err
		}
		return cli.Summarise(map[string]string{"presentation": presentation},
			"%s", presentation), nil
	}, cli.ShowSummary)
}

// writeQRCode writes a presentation to a PNG file, unless the path is empty. The file is private, because it has claims.
func writeQRCode(path, presentation string) error {
	if path == "" {
		return nil
	}
	if err := input.CheckNotPrivateKey(path); err != nil {
		return err
	}
	image, err := credential.QRCode(presentation)
	if err != nil {
		return err
	}
	return os.WriteFile(path, image, 0o600)
}
