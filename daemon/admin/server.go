package admin

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/reason"
)

// maxRequest is the largest request body, in bytes.
const maxRequest = 1 << 20

// MaxChange is how long a change may run. A Client waits as long, and so may a service that is stopping.
const MaxChange = time.Minute

// ServeHTTP implements http.Handler.
func (api *API) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	ctx, caller, err := api.cfg.Authenticate(r)
	if err != nil {
		w.Header().Set("WWW-Authenticate", "Bearer")
		problem.Write(w, refusal(api.cfg.Log, r, err))
		return
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	c := &call{api: api, caller: caller, cancel: cancel, unchanged: r.Header.Get(unchangedHeader)}
	api.mux.ServeHTTP(w, r.WithContext(context.WithValue(ctx, callKey{}, c)))
}

// serveUnknown records a request for a route that does not exist. The path stays out of the record, because a mistaken
// client may have put personal data in it.
func (api *API) serveUnknown(w http.ResponseWriter, r *http.Request) {
	api.serve(w, r, Route{Role: AnyRole, Action: "route.show"}, new(any), func(context.Context) (any, error) {
		return nil, reason.New(reason.NotFound,
			"the service has no route %s %.200s; check that its component is enabled", r.Method, r.URL.Path)
	})
}

// serve answers an authenticated request. It records the intent before a change, and the result before the answer.
func (api *API) serve(
	w http.ResponseWriter, r *http.Request, route Route, in any, do func(context.Context) (any, error),
) {
	ctx := r.Context()
	c := ctx.Value(callKey{}).(*call)
	if !route.reads() { // A client that hangs up must not stop a change between its steps.
		limited, stop := context.WithTimeout(context.WithoutCancel(ctx), MaxChange)
		defer stop()
		ctx, c.cancel = context.WithCancelCause(limited)
	}
	c.event = Event{Admin: c.caller.Name, Action: route.Action}
	out, err := api.perform(ctx, w, r, route, in, do)
	if err != nil || !route.Polled {
		err = api.recordResult(ctx, route, c, err)
	}
	if err != nil {
		problem.WriteField(w, refusal(api.cfg.Log, r, err), reason.FieldOf(err))
		return
	}
	w.Header().Set("Cache-Control", "no-store")
	if stream, ok := out.(Stream); ok {
		api.serveStream(w, r, stream)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(out) // The client may be gone.
}

// perform checks and decodes a request, records the intent of a change, and calls do.
func (api *API) perform(
	ctx context.Context, w http.ResponseWriter, r *http.Request, route Route, in any,
	do func(context.Context) (any, error),
) (any, error) {
	c := ctx.Value(callKey{}).(*call)
	if !c.caller.Has(route.Role) {
		return nil, reason.New(reason.AdminRoleMissing, "%s needs the role %s", c.caller.Name, route.Role)
	}
	if err := decode(w, r, in); err != nil {
		return nil, err
	}
	if route.reads() {
		return do(ctx)
	}

	if api.cfg.AdmitChange != nil {
		if err := api.cfg.AdmitChange(route); err != nil {
			return nil, err
		}
	}
	c.event.Started = true
	if err := api.cfg.Record(ctx, c.event); err != nil {
		return nil, err
	}
	return do(ctx)
}

// Indeterminate reports whether a change that has ended with err may still have taken effect. That is the case if the
// service or its connection to the ledger has failed, and not if somebody has refused the change.
func Indeterminate(err error) bool {
	code, refused := reason.CodeOf(err)
	return err != nil && (!refused || code == reason.ServiceFailed || code == reason.LedgerUnavailable)
}

// recordResult records how a request ended, and returns the error for its caller.
func (api *API) recordResult(ctx context.Context, route Route, c *call, err error) error {
	e := c.event
	results := c.items
	if err == nil && e.Target == "" && c.named.Target != "" {
		e.Target = c.named.Target
		e.Detail = c.named.Detail
	}
	if err != nil || results == nil {
		results = []Event{{Action: e.Action, Target: e.Target, Detail: e.Detail, Err: err,
			Started: e.Started && Indeterminate(err)}}
	}
	for i := range results {
		results[i].Admin = e.Admin
		results[i].Revokes = route.Revokes && e.Started
	}
	if lost := api.cfg.Record(context.WithoutCancel(ctx), results...); lost != nil {
		// The intent of a change is on record, and its answer may have a secret that the caller cannot get again.
		api.cfg.Log.Error("cannot record the result of an admin request", "admin", e.Admin, "action", e.Action,
			"error", lost)
		if err == nil && route.reads() {
			return lost
		}
	}
	return err
}

func decode(w http.ResponseWriter, r *http.Request, v any) error {
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxRequest))
	if _, tooLarge := errors.AsType[*http.MaxBytesError](err); tooLarge {
		return reason.New(reason.TooLarge, "the request has more than %d bytes", maxRequest)
	}
	if err != nil {
		return reason.New(reason.BadRequest, "%v", err)
	}
	if len(body) == 0 {
		return nil
	}
	if err := input.StrictJSON(body, v); err != nil {
		return reason.New(reason.BadRequest, "%v", err)
	}
	return nil
}

func refusal(log *slog.Logger, r *http.Request, err error) *reason.Error {
	if refused, ok := errors.AsType[*reason.Error](err); ok {
		return refused
	}
	log.Error("an admin request failed", "route", r.Pattern, "error", err)
	if errors.Is(err, client.ErrNoNode) {
		return reason.New(reason.LedgerUnavailable, "the service's log has the cause")
	}
	return reason.New(reason.ServiceFailed, "%s", r.Pattern)
}
