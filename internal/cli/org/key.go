package org

import (
	"strings"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/internal/cli"
	"github.com/quorate-pki/quorate/internal/input"
)

func newKey() *cobra.Command {
	cmd := &cobra.Command{Use: "key", Short: "Keys of people and lines: make one, show its public part", Example: "  quorate key new new-cells/admin-1", Args: cli.Args(cobra.NoArgs),
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() }}
	cmd.AddCommand(newKeyNew(), newKeyPublic())
	return cmd
}

func newKeyNew() *cobra.Command {
	var kind string
	cmd := &cobra.Command{
		Use:   "new [--type p256|p384|ed25519|rsa3072] NAME",
		Short: "Make a key: NAME.key, which stays here, and NAME.pub, which others may see",
		Long: `Make a key: NAME.key (PKCS#8 PEM, mode 0600) and NAME.pub (SubjectPublicKeyInfo, PEM). No file is overwritten;
directories are made. Admins of an organisation and its lines make their own keys; proposals and registrations
carry the public part.`,
		Example: "  quorate key new new-cells/admin-1",
		Args:    cli.Args(cobra.ExactArgs(1)),
		RunE: func(cmd *cobra.Command, a []string) error {
			k, err := input.Named("kind of key", kind, input.KeyKinds)
			if err != nil {
				return err
			}
			return cli.MakeKeys(cmd.OutOrStdout(), cli.NewKeyFile{Name: strings.TrimSuffix(a[0], ".key"), Kind: k}) // which many give as they give it to other commands
		},
	}
	cmd.Flags().StringVar(&kind, "type", "p256", "p256, p384, ed25519 or rsa3072; a line key is not RSA")
	return cmd
}

func newKeyPublic() *cobra.Command {
	return &cobra.Command{
		Use:     "public FILE",
		Short:   "Print the public part of a key file",
		Example: "  quorate key public admin-1.key",
		Args:    cli.Args(cobra.ExactArgs(1)),
		RunE: func(cmd *cobra.Command, a []string) error {
			_, spki, err := input.ReadSigner(a[0])
			if err != nil {
				return err
			}
			_, err = cmd.OutOrStdout().Write(input.EncodePublic(spki))
			return err
		},
	}
}
