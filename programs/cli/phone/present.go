package phone

import (
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/identity/credential"
	"github.com/quorate-pki/quorate/programs/cli"
)

func newPresent() *cobra.Command {
	var challenge credential.Challenge
	cmd := &cobra.Command{
		Use:   "present --wallet DIR --audience NAME --nonce NONCE [--claim NAME]... [--qr FILE]",
		Short: "Answer a verifier's challenge with chosen claims",
		Long: `Print a presentation that discloses only the named claims. It is valid for one verifier and one nonce.
The command removes the credential from the wallet, so that verifiers cannot link two presentations. It needs no
network.`,
		Example: `  quorate phone present --wallet alice.wallet --audience gate-7 --nonce "$nonce" --claim age_over_18 --qr show.png`,
	}
	wallet := cmd.Flags().String("wallet", "", "directory with the credentials, from quorate person credential issue")
	cmd.Flags().StringVar(&challenge.Audience, "audience", "", "the verifier's name")
	cmd.Flags().StringVar(&challenge.Nonce, "nonce", "", "the verifier's nonce")
	claims := cmd.Flags().StringSlice("claim", nil, "a claim to disclose; may be repeated")
	qr := cmd.Flags().String("qr", "", "also write the presentation to this file, as a QR code in PNG format")
	cli.Require(cmd, "wallet", "audience", "nonce")
	return cli.Command(cmd, func(cmd *cobra.Command, _ []string) (*cli.Summary, error) {
		presentation, err := credential.Wallet(*wallet).Present(challenge, *claims,
			time.Now(), func(presentation string) error {
				return writeQRCode(*qr, presentation)
			})
		if err != nil {
			return nil, err
		}
		return cli.Summarise(map[string]string{"presentation": presentation},
			"%s", presentation), nil
	}, cli.ShowSummary)
}

// writeQRCode writes a presentation to a PNG file, unless the path is empty. The file is private, because it has
// claims.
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
