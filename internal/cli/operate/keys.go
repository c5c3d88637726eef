package operate

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/internal/bootstrap"
	"github.com/quorate-pki/quorate/internal/cli"
	"github.com/quorate-pki/quorate/internal/input"
	"github.com/quorate-pki/quorate/ledger"
)

func newBootstrapKeys() *cobra.Command {
	var member, dir, token string
	var admins int
	cmd := &cobra.Command{
		Use:   "keys --member NAME [--admins 1] [--dir DIR]",
		Short: "Generate all keys of a member of a new consortium",
		Long: `Generate a member's six node keys, its governance key and its admin keys in DIR/keys. The command also copies the
public keys to DIR/public/NAME. Send that directory to the member that runs quorate bootstrap draft. Existing keys are
never overwritten.

The node does not need governance.key or the admin keys. Keep them elsewhere once the consortium runs.`,
		Example: "  quorate bootstrap keys --member ca-a",
		Args:    cli.Args(cobra.NoArgs),
	}
	asJSON := cli.JSONFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if err := cli.Needs(map[string]string{"member": member}); err != nil {
			return err
		}
		if !ledger.ValidName(member) {
			return input.Usage(fmt.Errorf("invalid member name %q: use 1 to 32 lower-case letters, digits and hyphens", member))
		}
		keys, public := filepath.Join(dir, "keys"), filepath.Join(dir, "public", member)
		files, err := cli.AdminKeyFiles(keys, admins)
		if err != nil {
			return err
		}
		purposes := bootstrap.PurposeNames()
		for _, name := range slices.Sorted(maps.Keys(purposes)) {
			files = append(files, cli.NewKeyFile{Name: filepath.Join(keys, name), Kind: bootstrap.MemberKeyKind(purposes[name]), OrFile: true})
		}
		generated, err := cli.GenerateKeys(token, files...)
		if err != nil {
			return err
		}
		if err := cli.CopyPublicKeys(public, generated); err != nil {
			return err
		}
		if *asJSON {
			return cli.PrintJSON(cmd.OutOrStdout(), map[string]any{"keys": generated, "public": public})
		}
		if err := cli.PrintKeys(cmd.OutOrStdout(), generated); err != nil {
			return err
		}
		cli.PrintLine(cmd.OutOrStdout(), "Send the directory %s to the member that writes the draft. It contains only public keys.", public)
		return nil
	}
	cli.TokenFlag(cmd, &token)
	cmd.Flags().StringVar(&member, "member", "", "the member's name, as in the genesis file")
	cmd.Flags().IntVar(&admins, "admins", 1, "number of admin keys, as in the genesis file")
	cmd.Flags().StringVar(&dir, "dir", ".", "directory to write to")
	return cmd
}
