package admin

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/quorate-pki/quorate/reason"
)

func TestSecondWriterIsRefused(t *testing.T) {
	api := New(Config{Log: slog.New(slog.DiscardHandler), Record: func(context.Context, ...Event) error { return nil },
		Authenticate: func(r *http.Request) (context.Context, Admin, error) { return r.Context(), Admin{}, nil }})
	stored := "first"
	Add(api, Route{Pattern: "POST /admin/update", Role: AnyRole, Action: "thing.update"},
		Guard(func(context.Context, string) (any, error) { return stored, nil },
			func(_ context.Context, next string) (string, error) { stored = next; return stored, nil }))
	server := httptest.NewServer(api)
	defer server.Close()
	c := &Client{file: File{URL: server.URL}, http: server.Client()}
	for _, step := range []struct {
		client *Client
		next   string
		want   reason.Code
	}{
		{c.IfUnchanged("first"), "second", 0},
		{c.IfUnchanged("first"), "lost", reason.SettingsChanged},
		{c.IfUnchanged("second"), "third", 0},
		{c, "fourth", 0},
	} {
		got, err := Post[string](t.Context(), step.client, "/admin/update", step.next)
		if code, _ := reason.CodeOf(err); code != step.want || (got == step.next) != (step.want == 0) {
			t.Errorf("writing %s: got %q, %v; want %v", step.next, got, err, step.want)
		}
	}
}
