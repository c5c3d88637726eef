package oidc

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"reflect"
	"testing"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/verify/login"
)

func TestSignOutFailsIfTheSessionCannotBeRead(t *testing.T) {
	t.Parallel()
	o := newWorld(t).operator("op-one")
	id := login.NewID()
	testkit.Must(o.cfg.DB.ExecContext(t.Context(),
		`INSERT INTO oidc_sessions (id, version, data, purge_at) VALUES ($1, 1, 'not JSON', $2)`,
		id, o.now().Add(pageLifetime).UnixMilli()))
	r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, accountPath, nil)
	r.AddCookie(&http.Cookie{Name: o.cookies.siteCookie(sessionCookie), Value: id})
	if err := o.accounts.signOut(httptest.NewRecorder(), r); err == nil {
		t.Error("the page reports a sign-out, although it could not find the browser's logins")
	}
}

// Existing databases have sessions in this form, so reading and saving one must keep every member.
func TestStoredSessionKeepsItsForm(t *testing.T) {
	t.Parallel()
	const data = `{"flow":"code","state":"redeemed","deadline":"2026-03-01T10:00:00Z","ask":{"client_id":"shop"},
		"method":"phone","asked_at":"2026-03-01T09:00:00Z","offered":["name"],"code":"1234","by_passkey":true,
		"personal":true,"declined":["email"],"subject":"sub","scopes":["openid"],
		"local":{"key_id":"key","acr":"card","time":1},"remote":{"operator":"op-two","ticket":"t","session":"s"},
		"browser":"b","secret":"AQ==","refresh":"Ag==","family":"Aw==","rotated_at":"2026-03-01T09:30:00Z",
		"number_checked":true,"challenge":"c"}`
	o := newWorld(t).operator("op-one")
	id := login.NewID()
	testkit.Must(o.cfg.DB.ExecContext(t.Context(), `INSERT INTO oidc_sessions
		(id, version, target, sender, data, purge_at) VALUES ($1, 1, 'number', 'app:shop', $2, $3)`,
		id, data, o.now().Add(pageLifetime).UnixMilli()))

	s := testkit.Must(o.sessions.get(t.Context(), id))
	testkit.Must(0, o.sessions.save(t.Context(), s))

	var target, from, saved string
	testkit.Must(0, o.cfg.DB.QueryRowContext(t.Context(),
		`SELECT target, sender, data FROM oidc_sessions WHERE id = $1 AND version = 2`,
		id).Scan(&target, &from, &saved))
	var got, want map[string]any
	testkit.Must(0, json.Unmarshal([]byte(saved), &got))
	testkit.Must(0, json.Unmarshal([]byte(data), &want))
	if target != "number" || from != "app:shop" || !reflect.DeepEqual(got, want) {
		t.Errorf("the row has the target %q, the sender %q and the data %s", target, from, saved)
	}
}
