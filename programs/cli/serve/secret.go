package serve

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/daemon/store/secrets"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/admincmd"
	"github.com/quorate-pki/quorate/programs/operator"
)

func newSecret() *cobra.Command {
	list := admincmd.Call(&cobra.Command{Use: "list", Short: "List the keys that encrypt the database's secrets",
		Example: "  quorate serve secret list"}, operator.SecretsPath+"list", nil, nil, printSecretKeys)
	rotate := admincmd.Call(&cobra.Command{
		Use:   "rotate",
		Short: "Encrypt the database's secrets under the newest key",
		Long: `Encrypt all secrets under the last key of the key file. First run "quorate serve secret add", and copy
the key file to every instance. If the command is interrupted, run it again. See docs/guides/operator/admins.md.`,
		Example: "  quorate serve secret rotate",
	}, operator.SecretsPath+"rotate", nil, nil, printSecretKeys)
	signing := admincmd.Call(cli.Irreversible(&cobra.Command{
		Use:   "rotate-signing-keys",
		Short: "Replace all signing keys in the database after a leak",
		Long: `Replace the keys that sign login tokens, offline credentials and ACME tokens, the keys for fraud
warnings, and the SCEP RA. The old keys leave the JWKS and the ledger at once, so everything that they signed becomes
invalid. Pairwise subject identifiers stay the same. The CA's key and the service key are not in the database, and do
not change.`,
		Example: "  quorate serve secret rotate-signing-keys",
	}, "This invalidates everything that the signing keys in the database have signed."),
		operator.SecretsPath+"rotate-signing-keys", nil, nil, func(w io.Writer, r operator.ReplacedKeys) error {
			cli.PrintLine(w, "Replaced the keys of these components: %s.", strings.Join(r.Components, ", "))
			cli.PrintLine(w, "If you use the webhook or a call-out, also run: quorate serve webhook rotate --overlap 0")
			return nil
		})
	return cli.Noun("secret", "The keys that protect the secrets in the database", list, newSecretAdd(), rotate,
		newSecretRemove(), signing)
}

func printSecretKeys(w io.Writer, list operator.SecretKeys) error {
	table := cli.NewTable("KEY", "CURRENT", "VALUES")
	for _, k := range list.Keys {
		table.Add(k.ID, k.Current, k.Values)
	}
	return table.Print(w)
}

func newSecretAdd() *cobra.Command {
	cmd := &cobra.Command{Use: "add --config FILE", Short: "Add a new key to this instance's key file",
		Example: "  quorate serve secret add --config svc/quorate.json"}
	return admincmd.Local(cmd, func(ctx context.Context, cfg *operator.Config, _ []string) (*cli.Summary, error) {
		id, err := operator.AddSecretKey(ctx, cfg)
		if err != nil {
			return nil, err
		}
		return cli.Summarise(map[string]string{"id": id}, "Added the key %s to %s.", id, cfg.Path(cfg.SecretKey)).
			Add("Back that file up, and copy it to every other instance. Then run: quorate serve secret rotate"), nil
	})
}

func newSecretRemove() *cobra.Command {
	cmd := &cobra.Command{Use: "remove --config FILE", Short: "Remove the old keys from this instance's key file",
		Example: "  quorate serve secret remove --config svc/quorate.json"}
	cli.Irreversible(cmd, "This moves the old keys out of the key file.")
	return admincmd.Local(cmd, func(ctx context.Context, cfg *operator.Config, _ []string) (*cli.Summary, error) {
		ids, err := operator.RemoveSecretKeys(ctx, cfg)
		if err != nil {
			return nil, err
		}
		text := "The key file has no old key."
		if len(ids) > 0 {
			text = fmt.Sprintf("Moved %s to %s, which only older backups need.",
				cli.Count(len(ids), "key"), cfg.Path(cfg.SecretKey)+secrets.RetiredSuffix)
		}
		return cli.Summarise(map[string][]string{"removed": ids}, "%s", text), nil
	})
}
