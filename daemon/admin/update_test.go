package admin

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/daemon/store/servicedb"
	"github.com/quorate-pki/quorate/daemon/store/storetest"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/reason"
)

// guarded starts an instance with a route that replaces a setting, and returns a client for it.
func guarded(t *testing.T, db *store.DB, get func() string, set func(string)) *Client {
	api := New(Config{Log: slog.New(slog.DiscardHandler), Record: func(context.Context, ...Event) error { return nil },
		Authenticate: func(r *http.Request) (context.Context, Admin, error) { return r.Context(), Admin{}, nil },
		Exclusive:    servicedb.Exclusive(db)})
	Add(api, Route{Pattern: "POST /admin/update", Role: AnyRole, Action: "thing.update"},
		Guard(func(context.Context, string) (any, error) { return get(), nil },
			func(_ context.Context, next string) (string, error) { set(next); return next, nil }))
	server := httptest.NewServer(api)
	t.Cleanup(server.Close)
	return &Client{file: File{URL: server.URL}, http: server.Client()}
}

// The second request arrives at another instance after the first has checked its condition, and before it has written.
func TestSecondWriterOnAnotherInstanceIsRefused(t *testing.T) {
	testtier.Soak(t)
	db := testkit.Must(servicedb.Connect(storetest.Postgres(t)))
	defer db.Close()
	var stored atomic.Value
	stored.Store("first")
	get, checked, proceed := func() string { return stored.Load().(string) }, make(chan bool), make(chan bool)
	slow := guarded(t, db, get, func(next string) { close(checked); <-proceed; stored.Store(next) })
	fast := guarded(t, db, get, func(next string) { stored.Store(next) })
	write := func(c *Client, next string) chan error {
		result := make(chan error, 1)
		go func() {
			_, err := Post[string](t.Context(), c.IfUnchanged("first"), "/admin/update", next)
			result <- err
		}()
		return result
	}
	first := write(slow, "second")
	<-checked
	second := write(fast, "lost")
	testkit.Eventually(t, "the second request to wait or to end", func() (waits bool) {
		// A request that waits has asked for the lock, and has not got it.
		testkit.Check(t, db.QueryRow(`SELECT count(*) > 0 FROM pg_stat_activity
			WHERE query LIKE 'SELECT pg_try_advisory%' AND state = 'idle in transaction'
			AND pid NOT IN (SELECT pid FROM pg_locks WHERE locktype = 'advisory')`).Scan(&waits))
		return waits || len(second) > 0
	})
	close(proceed)
	testkit.Check(t, <-first)
	if code, _ := reason.CodeOf(<-second); code != reason.SettingsChanged || get() != "second" {
		t.Errorf("the second writer gets %v, and the setting is %q", code, get())
	}
}

func TestSecondWriterIsRefused(t *testing.T) {
	stored := "first"
	c := guarded(t, storetest.SQLite(t), func() string { return stored }, func(next string) { stored = next })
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
