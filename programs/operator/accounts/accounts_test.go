package accounts

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/daemon/store/secrets/secretstest"
	"github.com/quorate-pki/quorate/daemon/store/servicedb"
	"github.com/quorate-pki/quorate/daemon/store/storetest"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
)

// An instance is one of several that may share a database.
type instance struct {
	*Store
	api *admin.API
	now time.Time
	log strings.Builder
}

func newInstance(t *testing.T, db *store.DB) *instance {
	i := &instance{now: time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)}
	log := slog.New(slog.NewTextHandler(&i.log, nil))
	i.start(Config{
		DB: db, File: filepath.Join(t.TempDir(), "version"), Secrets: secretstest.Open(t, db), Logger: log,
		Now: func() time.Time { return i.now },
	})
	return i
}

func (i *instance) start(cfg Config) {
	i.Store = New(cfg)
	i.api = admin.New(admin.Config{
		Authenticate: i.Authenticate,
		Record:       func(context.Context, ...admin.Event) error { return nil },
		Exclusive:    servicedb.Exclusive(cfg.DB),
		Log:          cfg.Logger,
	})
	i.Mount(i.api)
}

func (i *instance) post(token, verb, body string) string {
	w, r := httptest.NewRecorder(), httptest.NewRequest("POST", Path+verb, strings.NewReader(body))
	r.Header.Set("Authorization", "Bearer "+token)
	i.api.ServeHTTP(w, r)
	return w.Body.String()
}

func TestRules(t *testing.T) {
	db := storetest.SQLite(t)
	instances := []*instance{newInstance(t, db), newInstance(t, db)}
	tokens := map[string]string{"root": testkit.Must(instances[0].Reset(t.Context(), "root")).Token}
	for n, step := range []struct{ caller, verb, body, want string }{
		{"root", "add", `{"name":"alice","roles":["ca"],"days":10}`, `"expires":"2030-01-11T00:00:00Z"`},
		{"root", "add", `{"name":"alice","roles":["ca"]}`, "admin-exists"},
		{"root", "add", `{"name":"Bob Li","roles":["ca"]}`, "lower-case"},
		{"root", "add", `{"name":"bob","roles":["any"]}`, "one or more of the roles"},
		{"root", "add", `{"name":"bob"}`, "one or more of the roles"},
		{"root", "add", `{"name":"bob","roles":["ca"],"days":731}`, "1 to 730 days"},
		{"root", "remove", `{"name":"bob"}`, "unknown-admin"},
		{"root", "remove", `{"name":"root"}`, "last-admin"},
		{"root", "update", `{"name":"root","roles":["ca"]}`, "last-admin"},

		// An admin without the role admins can only replace their own token, which does not extend it.
		{"alice", "list", ``, "admin-role-missing"},
		{"alice", "update", `{"name":"alice","days":700}`, "admin-role-missing"},
		{"alice", "rotate", `{"name":"root"}`, "admin-role-missing"},
		{"alice", "rotate", `{"name":"nobody"}`, "admin-role-missing"},
		{"alice", "rotate", ``, `"expires":"2030-01-11T00:00:00Z"`},
		{"old alice", "show", ``, "admin-token-refused"},
		{"alice", "show", ``, `"name":"alice"`},

		// The role admins leads to no other role.
		{"root", "add", `{"name":"hr","roles":["apps","admins"]}`, `"roles":["admins","apps"]`},
		{"hr", "add", `{"name":"puppet","roles":["ca"]}`, "hr needs the role ca"},
		{"hr", "update", `{"name":"hr","roles":["admins","ca"]}`, "hr needs the role ca"},
		{"hr", "update", `{"name":"alice","roles":["apps"]}`, "hr needs the role ca"},
		{"hr", "rotate", `{"name":"alice"}`, "hr needs the role ca"},
		{"hr", "remove", `{"name":"root"}`, "admin-role-missing"},
		{"hr", "add", `{"name":"bob","roles":["apps"]}`, `"token"`},
		{"hr", "list", `{"after":"alice","limit":2}`, `"next":"hr"`},

		{"root", "update", `{"name":"hr","roles":["apps"]}`, `"roles":["apps"]`},
		{"hr", "list", ``, "admin-role-missing"},
		{"root", "remove", `{"name":"bob"}`, `"name":"bob"`},
		{"bob", "show", ``, "admin-token-refused"},
	} {
		answer := instances[n%2].post(tokens[step.caller], step.verb, step.body)
		if !strings.Contains(answer, step.want) {
			t.Fatalf("%+v: got %s", step, answer)
		}
		var c Credential
		if json.Unmarshal([]byte(answer), &c) == nil && c.Token != "" {
			tokens["old "+c.Name], tokens[c.Name] = tokens[c.Name], c.Token
		}
	}

	late := newInstance(t, db)
	late.now = late.now.AddDate(0, 0, 10)
	for range 3 {
		if answer := late.post(tokens["alice"], "rotate", ""); !strings.Contains(answer, "the token of alice expired") {
			t.Errorf("an expired token gets %s", answer)
		}
	}
	registry := prometheus.NewRegistry()
	registry.MustRegister(late.Metric())
	n := testkit.Must(registry.Gather())[0].Metric[0].Counter.GetValue()
	if n != 3 || strings.Count(late.log.String(), "\n") != 1 {
		t.Errorf("counted %v bad tokens, and logged:\n%s", n, &late.log)
	}
	if first := late.Expiries(t.Context())[0]; first.Name != "alice" || !first.At.Equal(late.now) {
		t.Errorf("the first expiry is %+v", first)
	}
}

func TestWriterWithoutTheKey(t *testing.T) {
	db := storetest.SQLite(t)
	i := newInstance(t, db)
	mallory := testkit.Must(i.Reset(t.Context(), "mallory")).Token
	var before []byte
	testkit.Must(0, db.QueryRow(`SELECT list FROM admins`).Scan(&before))
	i.post(testkit.Must(i.Reset(t.Context(), "root")).Token, "remove", `{"name":"mallory"}`)

	forged := testkit.Must(json.Marshal(list{1 << 60, []account{
		{admin.Admin{Name: "mallory", Expires: i.now.Add(time.Hour)}, hashOf(mallory)},
	}}))
	for name, value := range map[string][]byte{
		"forged":            forged,
		"with the key's id": append(before[:8:8], forged...),
		"older":             before,
	} {
		testkit.Must(db.Exec(`UPDATE admins SET list = $1`, value))
		if answer := i.post(mallory, "show", ""); !strings.Contains(answer, "service-failed") {
			t.Errorf("the list that is %s gives %s", name, answer)
		}
	}

	testkit.Must(db.Exec(`UPDATE admins SET list = $1`, before))
	i.start(i.cfg)
	if answer := i.post(mallory, "show", ""); !strings.Contains(answer, "service-failed") {
		t.Errorf("after a restart, the older list gives %s", answer)
	}
	unreadable := i.cfg
	unreadable.File = t.TempDir()
	if _, _, err := New(unreadable).read(t.Context()); err == nil {
		t.Error("an instance that cannot read its version accepts the older list")
	}
	answer := i.post(testkit.Must(i.Reset(t.Context(), "root")).Token, "list", "")
	if strings.Contains(answer, "mallory") || !strings.Contains(answer, "root") {
		t.Errorf("after a recovery, the admins are %s", answer)
	}
}

func TestConcurrentChanges(t *testing.T) {
	testtier.Slow(t)
	db := testkit.Must(servicedb.Open(t.Context(), storetest.Postgres(t)))
	defer db.Close()
	root := testkit.Must(newInstance(t, db).Reset(t.Context(), "root")).Token
	var wg sync.WaitGroup
	for n := range 8 {
		i := newInstance(t, db)
		wg.Go(func() { i.post(root, "add", fmt.Sprintf(`{"name":"admin-%d","roles":["ca"]}`, n)) })
	}
	wg.Wait()
	if answer := newInstance(t, db).post(root, "list", ""); strings.Count(answer, "admin-") != 8 {
		t.Errorf("an admin was lost: %s", answer)
	}
}
