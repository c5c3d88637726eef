package admin

import (
	"context"
	"log/slog"
	"net/http"
)

// A Role is a part of the admin API that an admin may use.
type Role string

// The roles. An admin may have several.
const (
	RoleCA          Role = "ca"          // issuers, templates, the inventory, credentials and certificates
	RoleSubscribers Role = "subscribers" // subscribers, their keys and credentials, and fraud warnings
	RoleApps        Role = "apps"        // the apps that sign people in
	RoleAudit       Role = "audit"       // reading the audit trail
	RoleAdmins      Role = "admins"      // admins, backups and the service's own keys
)

// A Route describes one operation of the admin API.
type Route struct {
	Pattern string // a method and a path below /admin/, as for http.ServeMux
	Role    Role   // the role that the caller needs
	Action  string // the name in the audit trail, as NOUN.VERB
	Summary string // one sentence for the OpenAPI description
	// Revokes says that the operation takes access away, so that the audit trail goes to the ledger at once.
	Revokes bool
}

// An API collects the routes of the admin API.
type API struct {
	*http.ServeMux
	Log *slog.Logger
}

// Add adds a route. The JSON body of a request is decoded into In, which is zero if there is no body. The client receives
// a *reason.Error as it is. Any other error goes only to the log.
func Add[In, Out any](api *API, route Route, do func(context.Context, In) (Out, error)) {
	api.Handle(route.Pattern, Handle(api.Log, func(ctx context.Context, in In) (Out, error) {
		return do(context.WithValue(ctx, callKey{}, &call{route: route}), in)
	}))
}

// A call is what the audit trail learns about one request.
type call struct {
	route  Route
	target string
}

type callKey struct{}

// Target tells the audit trail what the request of ctx acts on, as KIND:ID. It must contain no secret and no personal
// data.
func Target(ctx context.Context, target string) {
	if c, ok := ctx.Value(callKey{}).(*call); ok {
		c.target = target
	}
}
