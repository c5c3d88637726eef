package audittrail_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/daemon/store/storetest"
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
		iif(n = 9, 'app:rare', 'app:common'), iif(n = 9, 'bad-app', 'ok'), '', zeroblob(32), zeroblob(32)
		FROM numbers`}, queries)
}
