// Package admin has both ends of the admin API of an operator's service. The API takes and returns JSON over HTTPS,
// needs a bearer token, and reports errors as problem details (RFC 9457) with a reason code.
package admin

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"time"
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

// AnyRole marks a route that every admin may use.
const AnyRole Role = "any"

// Roles returns all roles that an admin can have, in alphabetical order.
func Roles() []Role { return []Role{RoleAdmins, RoleApps, RoleAudit, RoleCA, RoleSubscribers} }

// An Admin is a person or a program that may use the admin API.
type Admin struct {
	Name    string    `json:"name"`
	Roles   []Role    `json:"roles"`
	Expires time.Time `json:"expires"` // when the admin's token stops working
}

// Has reports whether the admin has a role.
func (a Admin) Has(role Role) bool { return role == AnyRole || slices.Contains(a.Roles, role) }

// A Route describes one operation of the admin API.
type Route struct {
	Pattern string // a method and a path below /admin/, as for http.ServeMux
	Role    Role   // the role that the caller needs
	// Action is the name in the audit trail, as NOUN.VERB. See [ReadVerbs].
	Action  string
	Summary string // one sentence for the OpenAPI description
	// Revokes says that the operation takes access away, so that the audit trail goes to the ledger at once.
	Revokes bool
	// Polled keeps successful requests out of the audit trail. It is for a query that pages repeat by themselves, and
	// whose answer has no secret and no personal data.
	Polled bool
}

// ReadVerbs returns the verbs with which an action promises that it changes nothing.
func ReadVerbs() []string {
	return []string{"list", "show", "status", "search", "export", "verify", "render"}
}

func (r Route) reads() bool {
	return slices.Contains(ReadVerbs(), r.Action[strings.LastIndex(r.Action, ".")+1:])
}

// An Event is one step of an admin's request.
type Event struct {
	Admin, Action, Target, Detail string
	// Started marks the intent to change something. The result follows in another event, unless the process dies. An
	// [Indeterminate] result is marked too.
	Started bool
	Err     error // the result
	Revokes bool  // whether the request may have taken access away
}

// Config configures an API.
type Config struct {
	// Authenticate returns the admin who sent a request. Its context replaces that of the request.
	Authenticate func(*http.Request) (context.Context, Admin, error)
	// Record stores events of one request durably. If it fails, the API neither makes a change nor answers a query.
	Record func(context.Context, ...Event) error
	// AdmitChange, if it is not nil, may refuse a route that changes something.
	AdmitChange func(Route) error
	// Exclusive runs f while no other instance runs a function under the same name. Only a [Guard] needs it.
	// The context of f ends if the lock is lost.
	Exclusive func(ctx context.Context, name string, f func(context.Context) error) error
	Log       *slog.Logger
	// Title and OpenAPIPath name the description of an API other than that of quorate serve.
	Title, OpenAPIPath string
}

// An API is the handler of the admin API.
type API struct {
	cfg        Config
	mux        *http.ServeMux
	operations []operation
}

// An operation is a route with the types of its input and output.
type operation struct {
	Route
	in, out reflect.Type
}

// New returns an API that serves only its own description.
func New(cfg Config) *API {
	api := &API{cfg: cfg, mux: http.NewServeMux()}
	api.mux.HandleFunc("/", api.serveUnknown)
	Add(api, Route{
		Pattern: "GET " + cmp.Or(cfg.OpenAPIPath, OpenAPIPath),
		Role:    AnyRole,
		Action:  "openapi.show",
		Summary: "Describe this API.",
	},
		func(context.Context, struct{}) (object, error) { return api.describe(), nil })
	return api
}

// Routes returns the routes in the order in which they were added.
func (api *API) Routes() (routes []Route) {
	for _, op := range api.operations {
		routes = append(routes, op.Route)
	}
	return routes
}

// Add adds a route. The JSON body of a request is decoded into In, which is zero if there is no body. The client
// receives a *reason.Error as it is. Any other error goes only to the log.
func Add[In, Out any](api *API, route Route, do func(context.Context, In) (Out, error)) {
	api.operations = append(api.operations, operation{route, reflect.TypeFor[In](), reflect.TypeFor[Out]()})
	api.mux.HandleFunc(route.Pattern, func(w http.ResponseWriter, r *http.Request) {
		var in In
		api.serve(w, r, route, &in, func(ctx context.Context) (any, error) { return do(ctx, in) })
	})
}

// A call is a request in progress.
type call struct {
	named Event // the target if the request succeeds; see Named

	api    *API
	caller Admin
	event  Event
	items  []Event // replace event as the result
	cancel context.CancelCauseFunc

	unchanged string // see Guard
}

type callKey struct{}

// Caller returns the admin who sent the request of ctx.
func Caller(ctx context.Context) Admin {
	if c, ok := ctx.Value(callKey{}).(*call); ok {
		return c.caller
	}
	return Admin{}
}

// Target tells the audit trail what the request of ctx acts on, as KIND:ID. Details are NAME=VALUE. Neither may contain
// a secret or personal data.
//
// Call it before the change, and outside any transaction: it stores the intent, and cancels ctx if it cannot.
func Target(ctx context.Context, target string, details ...string) {
	c, ok := ctx.Value(callKey{}).(*call)
	if !ok {
		return
	}
	c.event.Target = target
	c.event.Detail = strings.Join(details, " ")
	if c.event.Started {
		if err := c.api.cfg.Record(ctx, c.event); err != nil {
			c.cancel(err)
		}
	}
}

// Named is Target for a name that the admin has typed, and returns that name. The trail gets it only if find knows it,
// or once the request has succeeded, because any other text may be a secret that was pasted by mistake.
func Named[T any](
	ctx context.Context, kind, name string, find func(context.Context, string) (T, error), details ...string,
) string {
	if _, err := find(ctx, name); err == nil {
		Target(ctx, kind+":"+name, details...)
		return name
	}
	if c, ok := ctx.Value(callKey{}).(*call); ok {
		c.named = Event{Target: kind + ":" + name, Detail: strings.Join(details, " ")}
	}
	return name
}

// Item tells the audit trail how one item of a batch has ended. Unless the whole request fails, the items take the
// place of its result, so that a refused item is not recorded as a success.
func Item(ctx context.Context, action, target, detail string, err error) {
	if c, ok := ctx.Value(callKey{}).(*call); ok {
		c.items = append(c.items, Event{Action: action, Target: target, Detail: detail, Err: err})
	}
}

// Difference returns the details that say which JSON fields of a structure have changed, and their new values. Of a
// list of texts that had some before, it gives those that were added and removed, as NAME+=[...] and NAME-=[...]. It
// omits the values of the fields that private names.
func Difference(before, after any, private ...string) string {
	old := fieldsOf(before)
	current := fieldsOf(after)
	all := slices.AppendSeq(slices.Collect(maps.Keys(old)), maps.Keys(current))
	slices.Sort(all)
	changed := slices.DeleteFunc(slices.Compact(all), func(name string) bool {
		return bytes.Equal(old[name], current[name])
	})
	details := "changed=" + strings.Join(changed, ",")
	for _, name := range changed {
		if !slices.Contains(private, name) {
			details += describeChange(name, old[name], current[name])
		}
	}
	return details
}

func describeChange(name string, old, current json.RawMessage) string {
	var before, after []string
	if json.Unmarshal(old, &before) != nil || json.Unmarshal(current, &after) != nil || len(before) == 0 {
		return " " + name + "=" + string(current)
	}
	only := func(list, other []string) []byte {
		list = slices.DeleteFunc(slices.Clone(list), func(text string) bool { return slices.Contains(other, text) })
		encoded, _ := json.Marshal(list) // It has only strings.
		return encoded
	}
	return fmt.Sprintf(" %s+=%s %[1]s-=%[3]s", name, only(after, before), only(before, after))
}

func fieldsOf(structure any) (fields map[string]json.RawMessage) {
	encoded, _ := json.Marshal(structure) // The API sends these structures as JSON.
	_ = json.Unmarshal(encoded, &fields)
	return fields
}
