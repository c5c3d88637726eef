package operator

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/identity/oidc"
	"github.com/quorate-pki/quorate/internal/cli"
	"github.com/quorate-pki/quorate/internal/input"
	"github.com/quorate-pki/quorate/internal/service/signin"
)

const registerExample = `  quorate app register --name "Demo shop" --redirect http://localhost:3000/cb --ciba --json`

func newApp() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "app",
		Short:   "Apps that people sign in to with OpenID Connect",
		Example: registerExample,
		Args:    cli.Args(cobra.NoArgs),
		RunE:    func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(newAppRegister(), newAppList())
	return cmd
}

func newAppRegister() *cobra.Command {
	var svc cli.Service
	var r oidc.Registration
	var jwks string
	var asJSON bool
	cmd := &cobra.Command{
		Use:   "register --name NAME [--redirect URI]... [--ciba] [--sim-swap] [--jwks FILE] [--json]",
		Short: "Register an app and print its credentials",
		Long: `Register an app with the operator, and publish its name and origin on the ledger. The client secret is shown only
once. An app with --jwks authenticates with private_key_jwt and gets no secret.`,
		Example: registerExample,
		Args:    cli.Args(cobra.NoArgs),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := cli.Needs(map[string]string{"name": r.Name}); err != nil {
				return err
			}
			if err := readKeySet(jwks, &r); err != nil {
				return err
			}
			c, err := svc.Client()
			if err != nil {
				return err
			}
			var app oidc.Client
			if err := c.Call(cmd.Context(), http.MethodPost, signin.AppsPath, r, &app); err != nil {
				return err
			}
			if asJSON {
				return cli.PrintJSON(cmd.OutOrStdout(), app)
			}
			fmt.Fprintf(cmd.OutOrStdout(), "issuer         %s\nclient_id      %s\n", app.Issuer, app.ID)
			if app.Secret != "" {
				fmt.Fprintf(cmd.OutOrStdout(), "client_secret  %s\n", app.Secret)
			}
			return nil
		},
	}
	svc.Flags(cmd)
	cmd.Flags().StringVar(&r.Name, "name", "", "the name that people see")
	cmd.Flags().StringArrayVar(&r.RedirectURIs, "redirect", nil, "a redirect URI; may be repeated within one origin")
	cmd.Flags().StringArrayVar(&r.PostLogoutRedirectURIs, "post-logout-redirect", nil, "where a logout may end; may be repeated")
	cmd.Flags().StringVar(&r.Kind, "kind", "server", "server, browser or native; only a server app has credentials")
	cmd.Flags().StringVar(&r.Sector, "sector", "", "the host from which sub derives; default: that of the origin")
	cmd.Flags().StringVar(&r.Origin, "origin", "", "the app's origin, such as https://shop.example; default: that of --redirect")
	cmd.Flags().BoolVar(&r.CIBA, "ciba", false, "let the app start logins over the back channel")
	cmd.Flags().BoolVar(&r.SIMSwap, "sim-swap", false, "let the app check any of your numbers for a SIM swap, without the person's consent")
	cmd.Flags().StringVar(&jwks, "jwks", "", "a JWK set with the app's public keys")
	cmd.Flags().StringVar(&r.IDTokenAlg, "id-token-alg", "RS256", "the signature algorithm of ID tokens: RS256 or ES256")
	cmd.Flags().BoolVar(&asJSON, "json", false, "print the result as JSON")
	return cmd
}

// readKeySet adds the keys in a file, if one is named, to a registration. It keeps private keys from being sent.
func readKeySet(path string, r *oidc.Registration) error {
	if path == "" {
		return nil
	}
	data, err := input.ReadSmall(path, 64<<10)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(data, &r.JWKS); err != nil || r.JWKS == nil || len(r.JWKS.Keys) == 0 {
		return input.Usage(fmt.Errorf(`%s is not a JWK set of the form {"keys": [...]}`, path))
	}
	for i, key := range r.JWKS.Keys {
		if r.JWKS.Keys[i] = key.Public(); !r.JWKS.Keys[i].Valid() {
			return input.Usage(fmt.Errorf("key %d in %s has no public key", i+1, path))
		}
	}
	return nil
}

func newAppList() *cobra.Command {
	var svc cli.Service
	var asJSON bool
	cmd := &cobra.Command{
		Use:     "list [--json]",
		Short:   "List the operator's apps",
		Example: "  quorate app list",
		Args:    cli.Args(cobra.NoArgs),
		RunE: func(cmd *cobra.Command, _ []string) error {
			c, err := svc.Client()
			if err != nil {
				return err
			}
			var list []oidc.Client
			if err := c.Call(cmd.Context(), http.MethodGet, signin.AppsPath, nil, &list); err != nil {
				return err
			}
			if asJSON {
				return cli.PrintJSON(cmd.OutOrStdout(), list)
			}
			table := cli.NewTable("CLIENT ID", "NAME", "ORIGIN", "CIBA", "SIM SWAP", "REDIRECT URIS")
			for _, app := range list {
				table.Add(app.ID, app.Name, app.Origin, app.CIBA, app.SIMSwap, strings.Join(app.RedirectURIs, " "))
			}
			return table.Print(cmd.OutOrStdout())
		},
	}
	svc.Flags(cmd)
	cmd.Flags().BoolVar(&asJSON, "json", false, "print the result as JSON")
	return cmd
}
