package service

import (
	"encoding/json"
	"strings"

	"github.com/quorate-pki/quorate/console/view"
	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/identity/apps"
	"github.com/quorate-pki/quorate/identity/oidc"
	"github.com/quorate-pki/quorate/programs/operator/component"
	"github.com/quorate-pki/quorate/programs/operator/signin"
	"github.com/quorate-pki/quorate/programs/ui"
)

const (
	appsPath   = "/apps"
	newAppPath = "/new/app"
)

func registeredApps() ui.Area {
	return ui.Area{
		Title:   "Apps",
		Group:   "Identity",
		Path:    appsPath,
		Allowed: needs(admin.RoleApps),
		Tasks:   firstStep(component.FirstApp, "Register your first app", newAppPath),
		Search:  searchApps,
		Pages: pages{
			appsPath:                  listApps,
			newAppPath:                registerApp,
			appsPath + "/{id}":        about(readApp, showApp),
			appsPath + "/{id}/change": about(readApp, changeApp),
			appsPath + "/{id}/rotate": about(readApp, rotateApp),
			appsPath + "/{id}/remove": about(readApp, removeApp),
		},
	}
}

func listApps(r *ui.Request) error {
	r.Title = r.T("Apps")
	r.Lead = r.T("People sign in to these apps with OpenID Connect.")
	r.Button("Register an app", newAppPath, ui.Primary)
	s := appTable(r, "")
	s.Empty = r.T("Register your first app, so that people can sign in to it.")
	found, err := ui.List[*oidc.Client](r, s, signin.AppsPath+"/list", new(admin.PageRequest))
	if err != nil {
		return err
	}
	appRows(r, s, found)
	r.ShowCommand(s, words("app list"))
	return nil
}

// searchApps reads all apps, because an operator has few.
func searchApps(r *ui.Request, text string) error {
	found, err := all[*oidc.Client](r, signin.AppsPath+"/list")
	if err != nil {
		return err
	}
	s := appTable(r, "Apps")
	appRows(r, s, found)
	ui.KeepMatches(s, text)
	return nil
}

func appTable(r *ui.Request, title string) *view.Section {
	return r.Table(title, "", "Name", "Status", "Site", "Client ID")
}

func appRows(r *ui.Request, s *view.Section, found []*oidc.Client) {
	for _, app := range found {
		s.Row(view.Text(app.Name).To(itemPath(appsPath, app.ID)), appStatus(r, app), view.Text(app.Origin),
			view.Mono(app.ID))
	}
}

func appStatus(r *ui.Request, app *oidc.Client) view.Cell {
	switch {
	case !app.Proof.Proved:
		return styled(view.Text(r.T("waits for its site")), "badge warn")
	case app.Exempt:
		return status(r, "active").Noting(r.T("only for your own subscribers"))
	}
	return status(r, "active")
}

func readApp(r *ui.Request, id string) (*oidc.Client, error) {
	return admin.Post[*oidc.Client](r.Context(), r.Service, signin.AppsPath+"/show", signin.AppRequest{ID: id})
}

func showApp(r *ui.Request, app *oidc.Client) error {
	path := itemPath(appsPath, app.ID)
	r.Kind = r.T("App")
	r.Title = view.Clean(app.Name)
	r.Badge = appStatus(r, app)
	r.Button("Change", path+"/change", "")
	if app.Kind == apps.Server {
		r.Button("Replace the secret", path+"/rotate", "")
	}
	r.Button("Remove", path+"/remove", ui.Danger)
	appSetup(r, app)
	r.ShowCommand(appFacts(r, app), words("app show"), app.ID)
	return nil
}

func appKinds(r *ui.Request) []view.Option {
	return options(r, apps.Server, "Runs on a server, and keeps a secret", apps.Browser, "Runs in a browser",
		apps.Native, "Runs on a phone or a computer")
}

func appFacts(r *ui.Request, app *oidc.Client) *view.Section {
	s := r.Add("App", "")
	r.Fact(s, "Name", view.Text(app.Name))
	for _, kind := range appKinds(r) {
		if kind.Value == app.Kind {
			r.Fact(s, "Kind", view.Text(kind.Label))
		}
	}
	r.Fact(s, "Site", view.Text(app.Origin))
	r.Fact(s, "Sector", view.Text(app.Sector))
	r.Fact(s, "Redirect URIs", view.Mono(lines(app.RedirectURIs)))
	r.Fact(s, "URIs after a logout", view.Mono(lines(app.PostLogoutRedirectURIs)))
	r.Fact(s, "URI for notices of a logout", view.Mono(app.BackchannelLogoutURI))
	admits := strings.Join(app.Admits, ", ")
	r.Fact(s, "Admitted operators",
		view.Text(strings.Replace(admits, oidc.RangeHolders, r.T("every operator that has a number range"), 1)))
	r.Fact(s, "Required group", view.Text(app.Group))
	r.Fact(s, "Signature of ID tokens", view.Text(app.IDTokenAlg))
	if app.CIBA {
		r.Fact(s, "Back-channel login (CIBA)", view.Text(r.T("Yes")))
	}
	if app.SIMSwap {
		r.Fact(s, "SIM Swap checks", view.Text(r.T("Yes")))
	}
	r.Fact(s, "Old secrets end", view.Timestamp(app.OverlapUntil))
	return s
}

// appSetup adds what the app's developer needs: the app's settings, and the files that its site does not serve yet.
func appSetup(r *ui.Request, app *oidc.Client) {
	s := r.Add("Enter these values in the app", "")
	r.Copy(s, "Issuer URL", app.Issuer)
	r.Copy(s, "Client ID", app.ID)
	if app.Secret != "" {
		r.Copy(s, "Client secret", app.Secret)
	}
	appWarnings(r, app)
	if len(app.Unpublished()) == 0 {
		return
	}
	s = r.Add("Publish this on the app's site", "")
	s.Note = r.T("If the site has that file, add to it. Then open the app's page, which checks the site again.")
	r.Fact(s, "Last check", view.Text(app.Proof.Problem))
	for _, p := range app.Unpublished() {
		file, _ := json.MarshalIndent(p.File, "", "  ") // It has only strings.
		s.Copies = append(s.Copies, view.Fact{Label: view.Clean(p.URL), Value: view.Text(string(file))})
	}
}

// appWarnings says what will not work for an app.
func appWarnings(r *ui.Request, app *oidc.Client) {
	if app.ExemptionHelps() {
		s := r.Add("Nobody can sign in yet", "")
		s.Note = r.T("If the app's site is not on the internet, change the app and mark it as an intranet app.")
	}
	if app.LogoutProblem != "" {
		s := r.Add("The app will get no notice of a logout", "")
		r.Fact(s, "Cause", view.Text(app.LogoutProblem))
	}
}

func appResult(r *ui.Request, app *oidc.Client) {
	r.Fact(r.Add("", ""), "Status", appStatus(r, app))
	appSetup(r, app)
	r.Add("", "").Links = []view.Cell{link(r, "Open the app's page", itemPath(appsPath, app.ID))}
}

// appFields returns the fields for the settings that can change.
func appFields(app *oidc.Registration) []ui.Field {
	return []ui.Field{
		{Name: "name", Label: "Name", Help: "People see it when they sign in.", Value: app.Name, Required: true},
		{Name: "redirect", Kind: ui.Lines, Label: "Redirect URIs", Value: lines(app.RedirectURIs),
			Help:    "One on each line. The app's manual may call it the callback URL.",
			Example: "https://wiki.corp.example/callback"},
		{Name: "exempt", Kind: ui.Switch, Label: "This is an intranet app", Value: ticked(app.Exempt),
			Help: "It admits only your own subscribers. Any other app needs a file on its site."},
		{Name: "group", Label: "Required group", Help: "If you name one, only its members can sign in.",
			Value: app.Group},
		{Name: "operator", Kind: ui.Lines, Label: "Admitted operators", Value: lines(app.Operators), Advanced: true,
			Help: "One on each line. A public app admits by default every operator that has a number range."},
		{Name: "post-logout-redirect", Kind: ui.Lines, Label: "URIs after a logout",
			Value: lines(app.PostLogoutRedirectURIs), Advanced: true},
		{Name: "backchannel-logout", Label: "URI for notices of a logout", Value: app.BackchannelLogoutURI,
			Advanced: true},
		{Name: "id-token-alg", Kind: ui.Choice, Label: "Signature of ID tokens", Value: app.IDTokenAlg, Advanced: true,
			Options: []view.Option{{Value: "RS256", Label: "RS256"}, {Value: "ES256", Label: "ES256"}}},
		{Name: "ciba", Kind: ui.Switch, Label: "Back-channel login (CIBA)", Value: ticked(app.CIBA), Advanced: true},
		{Name: "sim-swap", Kind: ui.Switch, Label: "SIM Swap checks", Value: ticked(app.SIMSwap), Advanced: true,
			Help: "The app can ask about any of your numbers, without the person's consent."},
	}
}

func keysField() ui.Field {
	return ui.Field{Name: "jwks", Kind: ui.Upload, Label: "Public keys in place of a secret", Advanced: true,
		Help: "A JWK set, for private_key_jwt."}
}

func registerApp(r *ui.Request) error {
	heading(r, r.T("Apps"), "Register an app", "The app's name and its site become public on the ledger.")
	r.Form("", ui.Action{
		Command: words("app register"),
		Fields: append(appFields(&oidc.Registration{IDTokenAlg: "RS256"}),
			ui.Field{Name: "kind", Kind: ui.Choice, Label: "Kind", Options: appKinds(r), Value: apps.Server},
			ui.Field{Name: "origin", Label: "Site", Help: "By default, that of the redirect URIs.", Advanced: true},
			ui.Field{Name: "sector", Label: "Sector", Advanced: true,
				Help: "Apps with the same sector share their users. By default, it is the site's host."},
			keysField()),
		Submit: "Register",
		Secret: true,
		Done:   result(appResult),
	})
	return nil
}

func changeApp(r *ui.Request, app *oidc.Client) error {
	heading(r, app.Name, "Change the app", "The site of a public app must list a new name first.")
	current := app.Registration
	current.Operators = app.Admits // The command changes the list that is in effect.
	r.Form("", ui.Action{Command: words("app update"), Arguments: []string{app.ID},
		Fields: appFields(&current), Edits: true, Submit: "Save",
		Done: result(func(r *ui.Request, app *oidc.Client) {
			r.Fact(appFacts(r, app), "Status", appStatus(r, app))
			appWarnings(r, app)
		}),
		Then: back(r, itemPath(appsPath, app.ID))})
	return nil
}

func rotateApp(r *ui.Request, app *oidc.Client) error {
	heading(r, app.Name, "Replace the secret", "The app keeps its client ID, its tokens and its users.")
	keys := keysField()
	keys.Advanced = app.JWKS == nil
	r.Form("", ui.Action{
		Command:   words("app rotate"),
		Arguments: []string{app.ID},
		Fields: []ui.Field{{Name: "overlap", Kind: ui.Choice, Label: "Old secrets end", Value: "24h",
			Options: options(r, "24h", "In one day", "1h", "In one hour", "0s", "At once, after a leak")}, keys},
		Submit: "Replace the secret",
		Effect: r.T("%s must get the new secret before the old ones end.", view.Clean(app.Name)),
		Secret: true,
		Done:   result(appResult),
	})
	return nil
}

func removeApp(r *ui.Request, app *oidc.Client) error {
	heading(r, app.Name, "Remove the app", "Nobody can sign in to it any more, and its tokens stop working.")
	appFacts(r, app)
	r.Form("", ui.Action{Command: words("app remove"), Arguments: []string{app.ID}, Submit: "Remove", Danger: true,
		Then: back(r, appsPath)})
	return nil
}
