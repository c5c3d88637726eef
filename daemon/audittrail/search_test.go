package audittrail_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/daemon/store/storetest"
	"github.com/quorate-pki/quorate/internal/testkit"
)

// The pages for admins offer each of these filters. Only an early record has each rare value.
func TestCostOfAPage(t *testing.T) {
	w := newWorld(t, storetest.SQLite(t))
	trail := w.start()
	queries := map[string]func() (int, error){"logins": func() (int, error) {
		found, err := trail.Logins(t.Context(), "person:7", 5)
		return len(found), err
	}}
	for _, f := range []audittrail.Filter{
		{}, {Failed: true}, {Actor: audittrail.Admins}, {Actor: "admin:al"}, {Actor: "person:7"}, {Actor: "person:0"},
		{Action: "app.add"}, {Action: "person.login"}, {Target: "app:rare"}, {Target: "app:common"},
		{Target: "rare"}, {All: true},
	} {
		for variant := range 8 {
			f, cursor := f, ""
			if f.NewestFirst = variant&1 != 0; variant&2 != 0 {
				f.Since, f.Until = time.UnixMilli(1), time.UnixMilli(15_000)
			}
			if variant&4 != 0 && f.NewestFirst {
				cursor = audittrail.Record{Time: time.UnixMilli(900)}.Cursor() // far from the start of the list
			} else if variant&4 != 0 {
				cursor = audittrail.Record{Time: time.UnixMilli(5)}.Cursor()
			}
			queries[fmt.Sprintf("%+v after %q", f, cursor)] = func() (int, error) {
				found, err := trail.Search(t.Context(), f, cursor, 5)
				return len(found), err
			}
		}
	}
	storetest.ConstantCost(t, w.db, []string{`INSERT INTO audit_records SELECT 'chain', n, n,
		iif(n = 9, 'admin:al', iif(n = 7, 'person:7', 'person:0')), iif(n = 9, 'app.add', 'person.login'),
		iif(n = 9, 'app:rare', 'app:common'), iif(n = 9, 'bad-app', 'ok'), '', zeroblob(32), zeroblob(32),
		'change' || n FROM numbers`}, queries)
}

// The search reads the recent records in any case. The rows that it must find are older.
func TestCostOfASearch(t *testing.T) {
	w := newWorld(t, storetest.SQLite(t))
	trail := w.start()
	w.exec(fmt.Sprintf(`WITH RECURSIVE numbers (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM numbers WHERE n < %d)
		INSERT INTO audit_records SELECT 'recent', n, 4000000000000 + n, 'device:' || hex(n), 'certificate.issue',
		'certificate:' || hex(zeroblob(16)), 'ok', 'template=server names=host.corp.example', zeroblob(32), zeroblob(32),
		'' FROM numbers`, audittrail.Recent))
	queries := map[string]func() (int, error){}
	for _, text := range []string{
		"admin:al", "person.l", "rare", "common", "bad-", "2030-01", "2030-01-07 07:06", "ok",
	} {
		queries[text] = func() (int, error) {
			found, err := trail.Find(t.Context(), text, 20)
			return len(found), err
		}
	}
	storetest.ConstantCost(t, w.db, []string{`INSERT INTO audit_records SELECT 'chain', n, 1894000000000 + n,
		iif(n = 9, 'admin:al', 'person:' || n), iif(n = 9, 'app.add', 'person.login'),
		iif(n = 9, 'app:rare', 'app:common'), iif(n = 9, 'bad-app', 'ok'), '', zeroblob(32), zeroblob(32),
		'change' || n FROM numbers`}, queries)
}

// rows returns the parts of records that say what has happened.
func rows(records []audittrail.Record, err error) string {
	var all []string
	for _, r := range testkit.Must(records, err) {
		all = append(all, r.Action+" "+r.Target+" "+r.Result)
	}
	return strings.Join(all, "; ")
}

func testOneRowForAChange(t *testing.T, w *world) {
	trail := w.start()
	for _, steps := range [][]string{
		{"app.update  started", "app.update app:1 started", "app.update app:1 ok"},
		{"app.show app:1 ok"},
		{"app.list  admin-role-missing"},
		{"person.add-key  started", "key.add person:1 started", "key.add person:1 ok", "person.add-key person:1 ok"},
		{"key.remove person:2 ok", "person.remove-key person:2 service-failed"},
		{"admin.remove  started", "admin.remove admin:bo started"}, // The service has stopped.
	} {
		ctx := audittrail.InChange(t.Context())
		for _, step := range steps {
			f := strings.Split(step, " ")
			testkit.Check(t, trail.Write(ctx, audittrail.Event{Action: f[0], Target: f[1], Result: f[2]}))
		}
	}
	for filter, want := range map[audittrail.Filter]string{
		{}: "app.update app:1 ok; app.list  admin-role-missing; person.add-key person:1 ok; key.remove person:2 ok; " +
			"person.remove-key person:2 service-failed; admin.remove admin:bo started",
		{Action: "key.add"}:          "key.add person:1 ok",
		{Action: "app.show"}:         "app.show app:1 ok",
		{Target: "1"}:                "app.update app:1 ok; person.add-key person:1 ok",
		{Target: "pp:1"}:             "",
		{Target: "app:1", All: true}: "app.update app:1 started; app.update app:1 ok; app.show app:1 ok",
	} {
		if got := rows(trail.Search(t.Context(), filter, "", 20)); got != want {
			t.Errorf("%+v selects %q, want %q", filter, got, want)
		}
	}
}

func testFind(t *testing.T, w *world) {
	const did, enrolled = "did:quorate:c:person:abc123def456", "person.enrol person:did:quorate:c:person:abc123def456 "
	trail := w.start()
	testkit.Check(t, trail.Write(audittrail.InChange(t.Context()),
		audittrail.Event{Actor: "admin:Alice", Action: "person.enrol", Target: "person:" + did, Result: "started"},
		audittrail.Event{Actor: "admin:Alice", Action: "person.enrol", Target: "person:" + did, Result: "phone-taken",
			Detail: "changed=email,name"}))
	testkit.Check(t, trail.Write(t.Context(), audittrail.Event{Actor: "admin:Alice", Action: "person.show"}))
	finds := func(want string, texts ...string) {
		t.Helper()
		for _, text := range texts {
			if got := rows(trail.Find(t.Context(), text, 5)); got != want {
				t.Errorf("%q finds %q, want %q", text, got, want)
			}
		}
	}
	indexed := []string{did, "ABC1", "person:abc123", "ali", "admin:al", "person.en", "phone-t"}
	finds(enrolled+"phone-taken", append(indexed, "email", "enrol", "taken", "did:quo")...)
	written := testkit.Must(trail.Find(t.Context(), did, 1))[0].Time
	finds(enrolled+"phone-taken", written.Format(time.DateTime), written.Format("2006-01"))
	finds("", "1999-", "bc123", "app:abc", "mail", "person.show", `x\`, "\xff")

	w.exec(fmt.Sprintf(`WITH RECURSIVE numbers (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM numbers WHERE n < %d)
		INSERT INTO audit_records SELECT 'later', n, time + n, 'device:1', 'certificate.issue', '', 'ok', '', previous,
		hash, '' FROM numbers, audit_records WHERE action = 'person.show'`, audittrail.Recent))
	finds(enrolled+"phone-taken", indexed...)
}
