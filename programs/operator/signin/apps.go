package signin

import (
	"context"
	"fmt"
	"strings"

	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/identity/apps"
	"github.com/quorate-pki/quorate/identity/oidc"
)

// An AppRequest names one of the operator's apps.
type AppRequest struct {
	ID string `json:"client_id"`
}

// target names an app in the audit trail. It leaves out a malformed id, which may be a secret that an admin has pasted
// by mistake.
func target(ctx context.Context, id string, details ...string) {
	if apps.ValidID(id) {
		admin.Target(ctx, "app:"+id, details...)
	}
}

// difference tells the audit trail how a registration has changed. It leaves out the query of the back-channel URI,
// with which an app may authenticate the service. The other URIs are no secret, because browsers see them.
func difference(before, after oidc.Registration) string {
	details := admin.Difference(before, after, "jwks", "backchannel_logout_uri")
	if after.BackchannelLogoutURI != before.BackchannelLogoutURI {
		address, _, _ := strings.Cut(after.BackchannelLogoutURI, "?")
		details += fmt.Sprintf(" backchannel_logout_uri=%q", address)
	}
	return details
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
			if err != nil {
				return nil, err
			}
			target(ctx, app.ID, difference(oidc.Registration{}, app.Registration))
			return app, nil
		})
	add(api, on, route("list", "List the apps."),
		func(ctx context.Context, r admin.PageRequest) (admin.Page[oidc.Client], error) {
			list, err := provider.Apps(ctx, r.After, r.Size())
			if err != nil {
				return admin.Page[oidc.Client]{}, err
			}
			return admin.NewPage(r, list, func(c oidc.Client) string { return c.ID }), nil
		})
	add(api, on, route("show", "Show an app, and check its site's file."),
		func(ctx context.Context, r AppRequest) (*oidc.Client, error) {
			target(ctx, r.ID)
			return provider.ShowApp(ctx, r.ID)
		})
	add(api, on, route("update", "Change an app."), admin.Guard(func(ctx context.Context, u oidc.Update) (any, error) {
		old, err := provider.ShowApp(ctx, u.ID)
		if err != nil {
			return nil, err
		}
		return old.Registration, nil
	}, func(ctx context.Context, u oidc.Update) (*oidc.Client, error) {
		target(ctx, u.ID)
		u.Announce = func(before, after oidc.Registration) { target(ctx, u.ID, difference(before, after)) }
		return provider.UpdateApp(ctx, u)
	}))
	add(api, on, route("rotate", "Replace an app's secret or keys."),
		func(ctx context.Context, r oidc.Rotation) (*oidc.Client, error) {
			target(ctx, r.ID, fmt.Sprintf("overlap=%ds jwks=%t", r.Overlap, r.JWKS != nil))
			return provider.RotateApp(ctx, r)
		})
	add(api, on, route("remove", "Remove an app for good."),
		func(ctx context.Context, r AppRequest) (AppRequest, error) {
			target(ctx, r.ID)
			return r, provider.RemoveApp(ctx, r.ID)
		})
}
