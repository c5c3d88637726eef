// Package key holds the command "key", which generates keys and prints public keys.
package key

import (
	"cmp"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/cli"
)

// New returns the command "key".
func New() *cobra.Command {
	return cli.Noun("key", "Generate keys and print public keys",
		newKeyNew(), newKeyAdd(), newKeyPublic())
}

func newKeyNew() *cobra.Command {
	var kind, token string
	cmd := &cobra.Command{
		Use:   "new [--key-type p256] NAME",
		Short: "Generate a key pair",
		Long: `Generate a key, and write it to NAME.key (PKCS #8 PEM, mode 0600) and NAME.pub (SubjectPublicKeyInfo
PEM). Keep NAME.key secret. Proposals and registrations contain only the public key. The command creates missing
directories and never overwrites a file.

A key in a directory "offline" is encrypted if $QUORATE_KEY_PASSPHRASE_FILE or $QUORATE_KEY_PASSPHRASE is set. If
another key there is encrypted, the command demands a passphrase.`,
		Example: "  quorate key new new-cells/admin-1",
		Args:    cobra.ExactArgs(1),
	}
	cmd.Flags().StringVar(&kind, "key-type", "p256",
		input.KeyKindHelp()+"; a line key cannot be RSA, and only devices have SM2 keys")
	cli.TokenFlag(cmd, &token)
	return cli.Command(cmd, func(cmd *cobra.Command, a []string) (cli.GeneratedKey, error) {
		k, err := input.Named("key type", kind, input.KeyKinds())
		if err != nil {
			return cli.GeneratedKey{}, err
		}
		file := cli.NewKeyFile{Name: strings.TrimSuffix(a[0], ".key"), Kind: k}
		if token == "" {
			if file.Passphrase, err = cli.PassphraseFor(cmd, file.Name+".key"); err != nil {
				return cli.GeneratedKey{}, err
			}
		}
		keys, err := cli.GenerateKeys(token, file)
		if err != nil {
			return cli.GeneratedKey{}, err
		}
		return keys[0], nil
	}, showKey)
}

func showKey(w io.Writer, k cli.GeneratedKey) error {
	cli.PrintLine(w, "%s  %s  key id %s", k.Private, k.Public, k.ID)
	return nil
}

func newKeyAdd() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "add NAME URI",
		Short: "Refer to a key in a hardware module, an SSH agent or a SIM",
		Long: `Write NAME.key, which holds only the URI of an existing key, and NAME.pub. Every command and setting
that takes a key file accepts NAME.key. The URI starts with pkcs11:, or with ssh-agent: and a fingerprint from
"ssh-add -l". A SIM is at:DEVICE in a modem, or pcsc:[READER] in a reader.`,
		Example: "  quorate key add keys/cosigning 'ssh-agent:SHA256:Hk3Xo0yqhLJkXQnOpbZWyHtaXBfUo4yqRZkfm6Ff8Ps?socket=/run/quorate/agent'",
		Args:    cobra.ExactArgs(2),
	}
	return cli.Command(cmd, func(cmd *cobra.Command, a []string) (cli.GeneratedKey, error) {
		keys, err := cli.GenerateKeys("", cli.NewKeyFile{
			Name: strings.TrimSuffix(a[0], ".key"),
			URI:  cmp.Or(a[1], `""`),
		})
		if err != nil {
			return cli.GeneratedKey{}, err
		}
		return keys[0], nil
	}, showKey)
}

func newKeyPublic() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "public FILE",
		Short:   "Print the public key of a private key, as PEM",
		Long:    "Print the public key of a private key, as PEM. The key id, which quorate gov show also prints, goes to standard error.",
		Example: "  quorate key public admin-1.key",
		Args:    cobra.ExactArgs(1),
	}
	return cli.Command(cmd, func(cmd *cobra.Command, a []string) (map[string]string, error) {
		_, spki, err := input.ReadSigner(a[0])
		if err != nil {
			return nil, err
		}
		return map[string]string{
			"key_id": fmt.Sprintf("%x", ledger.Sum(spki)),
			"pem":    string(input.EncodePublic(spki)),
		}, nil
	}, func(w io.Writer, key map[string]string) error {
		cli.PrintLine(cmd.ErrOrStderr(), "key id %s", key["key_id"])
		_, err := io.WriteString(w, key["pem"])
		return err
	})
}
