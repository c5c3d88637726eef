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
		{"remove", "", 1, 500, "result( failed revokes)"},
		{"remove", "", 2, 500, "intent(); result(thing:1 failed revokes)"},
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
}
