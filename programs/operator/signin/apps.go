package signin

import (
	"context"
	"fmt"
	"strings"

	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/identity/oidc"
)

// An AppRequest names one of the operator's apps.
type AppRequest struct {
	ID string `json:"client_id"`
}

// admission says for the audit trail whom an app admits.
func admission(app *oidc.Client) string {
	return fmt.Sprintf("exempt=%t group=%s operators=%s", app.Exempt, app.Group, strings.Join(app.Admits, ","))
}

// mountApps adds the admin routes of apps. The provider is nil if login is switched off.
func mountApps(api *admin.API, provider *oidc.Provider) {
	on := provider != nil
	route := func(verb, summary string) admin.Route {
		return admin.Route{
			Pattern: "POST " + AppsPath + "/" + verb,
			Role:    admin.RoleApps,
			Action:  "app." + verb,
			Summary: summary,
			Revokes: verb == "update" || verb == "rotate" || verb == "remove",
		}
	}
	add(api, on, admin.Route{
		Pattern: "POST " + AppsPath,
		Role:    admin.RoleApps,
		Action:  "app.register",
		Summary: "Register an app.",
	},
		func(ctx context.Context, r oidc.Registration) (*oidc.Client, error) {
			app, err := provider.RegisterApp(ctx, r)
			if err == nil {
				admin.Target(ctx, "app:"+app.ID, "origin="+app.Origin, "sector="+app.Sector, admission(app))
			}
			return app, err
		})
	add(api, on, route("list", "List the apps."),
		func(ctx context.Context, r admin.PageRequest) (admin.Page[oidc.Client], error) {
			list, err := provider.Apps(ctx, r.After, r.Size())
			return admin.NewPage(r, list, func(c oidc.Client) string { return c.ID }), err
		})
	add(api, on, route("show", "Show an app, and check its site's file."),
		func(ctx context.Context, r AppRequest) (*oidc.Client, error) {
			admin.Target(ctx, "app:"+r.ID)
			return provider.ShowApp(ctx, r.ID)
		})
	add(api, on, route("update", "Change an app."), func(ctx context.Context, u oidc.Update) (*oidc.Client, error) {
		admin.Target(ctx, "app:"+u.ID)
		app, err := provider.UpdateApp(ctx, u)
		if err == nil {
			admin.Target(ctx, "app:"+u.ID, fmt.Sprintf("ciba=%t sim_swap=%t", app.CIBA, app.SIMSwap), admission(app))
		}
		return app, err
	})
	add(api, on, route("rotate", "Replace an app's secret or keys."),
		func(ctx context.Context, r oidc.Rotation) (*oidc.Client, error) {
			admin.Target(ctx, "app:"+r.ID, fmt.Sprintf("overlap=%ds", r.Overlap))
			return provider.RotateApp(ctx, r)
		})
	add(api, on, route("remove", "Remove an app for good."),
		func(ctx context.Context, r AppRequest) (AppRequest, error) {
			admin.Target(ctx, "app:"+r.ID)
			return r, provider.RemoveApp(ctx, r.ID)
		})
}
