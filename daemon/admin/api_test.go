package admin

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/reason"
)

// TestNothingHappensUnrecorded lets each write to the audit trail fail in turn.
func TestNothingHappensUnrecorded(t *testing.T) {
	for _, test := range []struct {
		path, body string
		failAt     int // the number of the write that fails, or 0
		status     int
		steps      string
	}{
		{"remove", "", 0, 200, "intent(); intent(thing:1); act; result(thing:1 ok revokes)"},
		{"remove", "", 1, 500, "intent()"},
		{"remove", "", 2, 500, "intent(); intent(thing:1)"},
		{"remove", "", 3, 200, "intent(); intent(thing:1); act"},
		{"remove", "{", 0, 400, "result( failed)"},
		{"show", "", 0, 200, "act; result(thing:1 ok)"},
		{"show", "", 1, 500, "act"},
		{"forbidden", "", 0, 403, "result( failed)"},
		{"unknown", "", 0, 404, "result( failed)"},
	} {
		var steps []string
		writes := 0
		api := New(Config{Log: slog.New(slog.DiscardHandler),
			Authenticate: func(r *http.Request) (context.Context, Admin, error) {
				return r.Context(), Admin{Name: "alice", Roles: []Role{RoleCA}}, nil
			},
			Record: func(_ context.Context, events ...Event) error {
				e := events[0]
				if writes++; writes == test.failAt {
					return errors.New("the disk is full")
				}
				step := fmt.Sprintf("result(%s %s%s)",
					e.Target, map[bool]string{true: "ok", false: "failed"}[e.Err == nil],
					map[bool]string{true: " revokes"}[e.Revokes])
				if e.Started {
					step = "intent(" + e.Target + ")"
				}
				steps = append(steps, step)
				return nil
			}})
		for verb, role := range map[string]Role{"remove": RoleCA, "show": RoleCA, "forbidden": RoleApps} {
			Add(api, Route{
				Pattern: "POST /admin/" + verb, Role: role, Action: "thing." + verb, Revokes: verb != "show",
			},
				func(ctx context.Context, _ struct{}) (struct{}, error) {
					if Target(ctx, "thing:1"); ctx.Err() == nil {
						steps = append(steps, "act")
					}
					return struct{}{}, ctx.Err()
				})
		}
		w := httptest.NewRecorder()
		api.ServeHTTP(w, httptest.NewRequest("POST", "/admin/"+test.path, strings.NewReader(test.body)))
		if got := strings.Join(steps, "; "); w.Code != test.status || got != test.steps {
			t.Errorf("%+v: got %d and %s", test, w.Code, got)
		}
	}
}

func TestDifference(t *testing.T) {
	type settings struct {
		Label string   `json:"label,omitempty"`
		URIs  []string `json:"uris,omitempty"`
		Group string   `json:"group,omitempty"`
		Uses  int      `json:"uses"`
	}
	before := settings{Group: "staff", Uses: 1}
	got := Difference(before, settings{Label: "Erin's", URIs: []string{"a"}, Uses: 1}, "label")
	if want := `changed=group,label,uris group= uris=["a"]`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	got = Difference(settings{URIs: []string{"a", "b"}}, settings{URIs: []string{"b", "c"}})
	if want := `changed=uris uris+=["c"] uris-=["a"]`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// eventsOf serves one request for a change, and returns what the trail gets.
func eventsOf(ctx context.Context, do func(context.Context) error) (all []Event) {
	api := New(Config{Log: slog.New(slog.DiscardHandler),
		Authenticate: func(r *http.Request) (context.Context, Admin, error) { return r.Context(), Admin{}, nil },
		Record: func(_ context.Context, events ...Event) error {
			all = append(all, events...)
			return nil
		}})
	Add(api, Route{Pattern: "POST /admin/change", Role: AnyRole, Action: "thing.change"},
		func(ctx context.Context, _ struct{}) (any, error) { return nil, do(ctx) })
	api.ServeHTTP(httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, "POST", "/admin/change", nil))
	return all
}

func TestChangeOutlivesItsClient(t *testing.T) {
	ctx, hangUp := context.WithCancel(t.Context())
	defer hangUp()
	events := eventsOf(ctx, func(ctx context.Context) error {
		hangUp()
		return ctx.Err()
	})
	if result := events[1]; result.Started || result.Err != nil {
		t.Errorf("the result is %+v", result)
	}
}

func TestUnknownOutcomeStaysStarted(t *testing.T) {
	for err, started := range map[error]bool{
		context.DeadlineExceeded:                 true,
		reason.New(reason.LedgerUnavailable, ""): true,
		reason.New(reason.BadRequest, ""):        false,
	} {
		if events := eventsOf(t.Context(), func(context.Context) error { return err }); events[1].Started != started {
			t.Errorf("%v: the result is %+v", err, events[1])
		}
	}
}

func TestTypedNameIsRecordedOnlyIfItExists(t *testing.T) {
	refusal := reason.New(reason.NotFound, "")
	for _, test := range []struct {
		lookup, result error
		targets        string
	}{
		{nil, refusal, "[ thing:x thing:x]"},
		{refusal, nil, "[ thing:x]"}, // The request has created it.
		{refusal, refusal, "[ ]"},
		{refusal, context.DeadlineExceeded, "[ ]"},
	} {
		var targets []string
		for _, e := range eventsOf(t.Context(), func(ctx context.Context) error {
			Named(ctx, "thing", "x", func(context.Context, string) (any, error) { return nil, test.lookup })
			return test.result
		}) {
			targets = append(targets, e.Target)
		}
		if fmt.Sprint(targets) != test.targets {
			t.Errorf("%+v: got %q", test, targets)
		}
	}
}
