// Package app holds the command "app", which registers apps and verifies subscribers' credentials.
package app

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/identity/apps/site"
	"github.com/quorate-pki/quorate/identity/oidc"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/admincmd"
	"github.com/quorate-pki/quorate/programs/operator/signin"
)

// New returns the command "app".
func New() *cobra.Command {
	return cli.Noun("app", "Register OpenID Connect apps, and verify credentials",
		newAppRegister(), newAppList(), newAppShow(), newAppUpdate(), newAppRotate(), newAppRemove(), newCredential())
}

// changeableAppFlags adds the flags that "app register" and "app update" share.
func changeableAppFlags(cmd *cobra.Command, r *oidc.Registration) {
	cmd.Flags().StringVar(&r.Name, "name", "", "the name that people see below the app's host")
	cmd.Flags().StringArrayVar(&r.RedirectURIs, "redirect", nil, "a redirect URI; may be repeated")
	cmd.Flags().StringArrayVar(&r.PostLogoutRedirectURIs, "post-logout-redirect", nil,
		"where a logout may end; may be repeated")
	cmd.Flags().StringVar(&r.BackchannelLogoutURI, "backchannel-logout", "",
		"the URI at which the app gets notice of a logout")
	cmd.Flags().BoolVar(&r.CIBA, "ciba", false, "let the app start logins over the back channel")
	cmd.Flags().BoolVar(&r.SIMSwap, "sim-swap", false,
		"let the app check any of your numbers for a SIM swap, without the person's consent")
	cmd.Flags().BoolVar(&r.Exempt, "exempt", false,
		"let your own subscribers sign in although the app's site serves no list of apps")
	cmd.Flags().StringArrayVar(&r.Operators, "operator", nil, "admit only your own subscribers and this operator's; may be repeated (default: "+oidc.RangeHolders+", which is every operator with a number range)")
	cmd.Flags().StringVar(&r.Group, "group", "", "admit only your own subscribers who are in this group")
	cmd.Flags().StringVar(&r.IDTokenAlg, "id-token-alg", "",
		"the signature algorithm of ID tokens: RS256, the default, or ES256")
}

func newAppRegister() *cobra.Command {
	var r oidc.Registration
	var jwks string
	cmd := &cobra.Command{
		Use:   "register --name NAME [--kind KIND] [--redirect URI]... [--origin ORIGIN] [--sector HOST]",
		Short: "Register an app, and print its credentials and the file that its site must publish",
		Long: `Register an app with the operator, and publish its name, kind, origin and sector on the ledger. People
can sign in once the app's site serves the file that this command prints. The client secret is shown only once. An
app with --jwks authenticates with private_key_jwt and gets no secret.

An app on localhost or on an intranet cannot serve that file, and needs --exempt. The command warns about that, and
about a --backchannel-logout URI that the service will not call.

All redirect URIs must have the app's origin. A server or native app may also use a loopback address, and a
native app a private-use scheme.`,
		Example: `  quorate app register --name "Demo shop" --redirect http://localhost:3000/cb --ciba --json`,
	}
	changeableAppFlags(cmd, &r)
	cmd.Flags().StringVar(&r.Kind, "kind", "server", "server, browser or native; only a server app has credentials")
	cmd.Flags().StringVar(&r.Origin, "origin", "",
		"the app's origin, such as https://shop.example; default: that of --redirect")
	cmd.Flags().StringVar(&r.Sector, "sector", "", "the host from which sub derives; default: that of the origin")
	cmd.Flags().StringVar(&jwks, "jwks", "", "a JWK set with the app's public keys")
	cli.Require(cmd, "name")
	return cli.AdminCommand(cmd, func(ctx context.Context, api *admin.Client, _ []string) (oidc.Client, error) {
		if err := readKeySet(jwks, &r.JWKS); err != nil {
			return oidc.Client{}, err
		}
		app, err := admin.Post[oidc.Client](ctx, api, signin.AppsPath, r)
		if err != nil {
			return oidc.Client{}, err
		}
		if cli.WantsJSON(cmd) { // The result usually goes into a file, where nobody would see its problems.
			printWarnings(cmd.ErrOrStderr(), app)
		}
		return app, nil
	}, showApp)
}

func newAppList() *cobra.Command {
	return admincmd.List(&cobra.Command{Use: "list", Short: "List the operator's apps", Example: "  quorate app list"},
		signin.AppsPath+"/list", new(admin.PageRequest), []string{
			"CLIENT ID", "NAME", "KIND", "ORIGIN", "CIBA", "SIM SWAP", "PROOF",
		},
		func(app oidc.Client) []any {
			return []any{app.ID, app.Name, app.Kind, app.Origin, app.CIBA, app.SIMSwap, proofOf(app)}
		})
}

func newAppShow() *cobra.Command {
	var r signin.AppRequest
	return admincmd.Call(&cobra.Command{Use: "show CLIENT-ID", Args: cobra.ExactArgs(1),
		Short: "Show an app, and check the file that its site publishes", Example: "  quorate app show $CLIENT_ID",
	}, signin.AppsPath+"/show", &r, admincmd.FirstArgument(&r.ID), showApp)
}

func newAppUpdate() *cobra.Command {
	var r oidc.Registration
	cmd := &cobra.Command{Use: "update CLIENT-ID [--name NAME] [--redirect URI]... [--remove-redirect URI]...",
		Args:  cobra.ExactArgs(1),
		Short: "Change an app",
		Long: `Change the settings whose flags are given. The app's site must list a new name first. An app's kind,
origin and sector cannot change: register another app with the same sector. Removing an exemption with --exempt=false
ends all of the app's logins for good.

` + cli.ListHelp,
		Example: "  quorate app update $CLIENT_ID --redirect https://shop.example/callback --ciba=false"}
	changeableAppFlags(cmd, &r)
	cmd.Flag("operator").Usage = "also admit this operator's subscribers; may be repeated. To admit only those, remove " + oidc.RangeHolders
	cli.RemoveFlags(cmd, "redirect", "post-logout-redirect", "operator")
	return cli.AdminCommand(cmd, func(ctx context.Context, api *admin.Client, args []string) (oidc.Client, error) {
		var old oidc.Client
		var err error
		if cli.ListGiven(cmd.Flags(), "redirect", "post-logout-redirect", "operator") {
			old, err = admin.Post[oidc.Client](ctx, api, signin.AppsPath+"/show", signin.AppRequest{ID: args[0]})
			if err != nil {
				return old, err
			}
			api = api.IfUnchanged(old.Registration)
		}
		u := oidc.Update{
			ID:                   args[0],
			Name:                 r.Name,
			IDTokenAlg:           r.IDTokenAlg,
			CIBA:                 ifGiven(cmd, "ciba", r.CIBA),
			SIMSwap:              ifGiven(cmd, "sim-swap", r.SIMSwap),
			Exempt:               ifGiven(cmd, "exempt", r.Exempt),
			Group:                ifGiven(cmd, "group", r.Group),
			BackchannelLogoutURI: ifGiven(cmd, "backchannel-logout", r.BackchannelLogoutURI),
		}
		u.Operators, err = changedList(cmd, "operator", nil, old.Admits...)
		if err != nil {
			return old, err
		}
		u.RedirectURIs, err = changedList(cmd, "redirect", old.RedirectURIs)
		if err != nil {
			return old, err
		}
		u.PostLogoutRedirectURIs, err = changedList(cmd, "post-logout-redirect", old.PostLogoutRedirectURIs)
		if err != nil {
			return old, err
		}
		return admin.Post[oidc.Client](ctx, api, signin.AppsPath+"/update", u)
	}, showApp)
}

// changedList returns the result of [cli.ChangeList], or nil if the command line does not change that list.
func changedList(cmd *cobra.Command, flag string, items []string, whenEmpty ...string) (*[]string, error) {
	if !cli.ListGiven(cmd.Flags(), flag) {
		return nil, nil
	}
	items, err := cli.ChangeList(cmd.Flags(), flag, items, whenEmpty...)
	if err != nil {
		return nil, err
	}
	return &items, nil
}

// ifGiven returns the value of a flag, or nil if the command line does not have that flag.
func ifGiven[T any](cmd *cobra.Command, flag string, value T) *T {
	if !cmd.Flags().Changed(flag) {
		return nil
	}
	return &value
}

func newAppRotate() *cobra.Command {
	var r oidc.Rotation
	var jwks string
	var overlap time.Duration
	cmd := admincmd.Call(&cobra.Command{
		Use:   "rotate CLIENT-ID [--overlap DURATION] [--jwks FILE]",
		Args:  cobra.ExactArgs(1),
		Short: "Replace an app's secret or keys",
		Long: `Give an app a new secret, or with --jwks new keys. Its client id, its tokens and its users stay. All
earlier secrets and keys end after the overlap at the latest. After a leak, pass --overlap 0.`,
		Example: "  quorate app rotate $CLIENT_ID --overlap 0",
	}, signin.AppsPath+"/rotate", &r, func(args []string) error {
		if overlap < 0 || overlap > oidc.MaxOverlap {
			return input.BadFlag("overlap", "--overlap is %v, but must be from 0 to %v", overlap, oidc.MaxOverlap)
		}
		r.ID = args[0]
		r.Overlap = uint32(overlap.Seconds())
		return readKeySet(jwks, &r.JWKS)
	}, showApp)
	cmd.Flags().StringVar(&jwks, "jwks", "", "a JWK set with the app's new public keys")
	cmd.Flags().DurationVar(&overlap, "overlap", 24*time.Hour, "how long the earlier secrets and keys stay valid")
	return cmd
}

func newAppRemove() *cobra.Command {
	var r signin.AppRequest
	return admincmd.Call(cli.Irreversible(&cobra.Command{Use: "remove CLIENT-ID", Args: cobra.ExactArgs(1),
		Short: "Remove an app for good",
		Long: `Remove an app. Its credentials and tokens stop working, it gets a logout notice for each login,
and every operator withdraws the consents to it.

The client id is never used again. A new app with the same sector finds the same users, who must consent again.`,
		Example: "  quorate app remove $CLIENT_ID",
	}, "This removes the app ARGS for good, and withdraws all consents to it."), signin.AppsPath+"/remove", &r,
		admincmd.FirstArgument(&r.ID),
		cli.Line(func(removed signin.AppRequest) string { return "removed " + removed.ID }))
}

func proofOf(app oidc.Client) string {
	switch {
	case app.Exempt && app.Proof.Proved:
		return "exempt, for your own subscribers only"
	case app.Proof.Exempt:
		return "not needed in development"
	case app.Proof.Proved:
		return "accepted until " + app.Proof.Expires.Format(time.RFC3339)
	}
	return "missing, so nobody can sign in"
}

// needsExemption reports whether only an exemption can let people sign in to an app.
func needsExemption(app oidc.Client) bool { return app.ExemptionHelps() && !site.Readable(app.Publish) }

// printWarnings says what will not work for an app, and what the admin can do about it.
func printWarnings(w io.Writer, app oidc.Client) {
	switch {
	case needsExemption(app):
		cli.PrintLine(w, "warning: nobody can sign in, because an app without a public host name needs --exempt; run: quorate app update %s --exempt", app.ID)
	case app.ExemptionHelps():
		cli.PrintLine(w, "warning: nobody can sign in until the app's site lists it; for an intranet app, run instead: quorate app update %s --exempt", app.ID)
	}
	if app.LogoutProblem != "" {
		cli.PrintLine(w, "warning: the service will not call the logout URI: %s", app.LogoutProblem)
	}
}

func showApp(w io.Writer, app oidc.Client) error {
	line := func(pairs ...string) { cli.PrintFields(w, 14, pairs...) }
	line("issuer", app.Issuer, "client_id", app.ID, "client_secret", app.Secret, "name", app.Name, "kind", app.Kind,
		"origin", app.Origin, "sector", app.Sector, "redirect", strings.Join(app.RedirectURIs, " "),
		"after logout", strings.Join(app.PostLogoutRedirectURIs, " "), "logout notice", app.BackchannelLogoutURI)
	line("operators", strings.Join(app.Admits, " "), "group", app.Group)
	line("options", fmt.Sprintf("ciba=%t sim-swap=%t jwks=%t id-token-alg=%s",
		app.CIBA, app.SIMSwap, app.JWKS != nil, app.IDTokenAlg))
	if !app.OverlapUntil.IsZero() {
		line("overlap until", app.OverlapUntil.Format(time.RFC3339))
	}
	line("proof", proofOf(app))
	line("problem", app.Proof.Problem)
	printWarnings(w, app)
	if len(app.Unpublished()) == 0 || needsExemption(app) {
		return nil
	}
	for _, p := range app.Unpublished() {
		fmt.Fprintf(w, "\nPublish this at %s, or add it to the file there:\n", p.URL)
		if err := cli.PrintJSON(w, p.File); err != nil {
			return err
		}
	}
	_, err := fmt.Fprintf(w, "\nThen check it with: quorate app show %s\n", app.ID)
	return err
}

// readKeySet reads the keys in a file, if one is named. It keeps private keys from being sent.
func readKeySet(path string, into **jose.JSONWebKeySet) error {
	if path == "" {
		return nil
	}
	data, err := input.ReadSmall(path, 64<<10)
	if err != nil {
		return err
	}
	var set jose.JSONWebKeySet
	if err := json.Unmarshal(data, &set); err != nil || len(set.Keys) == 0 {
		return input.BadFlag("jwks", `%s is not a JWK set of the form {"keys": [...]}`, path)
	}
	for i, key := range set.Keys {
		set.Keys[i] = key.Public()
		if !set.Keys[i].Valid() {
			return input.BadFlag("jwks", "key %d in %s has no public key", i+1, path)
		}
	}
	*into = &set
	return nil
}
