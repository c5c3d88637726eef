package servicedb_test

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/daemon/store/servicedb"
	"github.com/quorate-pki/quorate/daemon/store/storetest"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/reason"
)

// The migrations must run on PostgreSQL, and a second instance must find them applied.
func TestOpenPostgres(t *testing.T) {
	testtier.Slow(t)
	source := storetest.Postgres(t)
	for range 2 {
		db, err := servicedb.Open(t.Context(), source)
		if err != nil {
			t.Fatal(err)
		}
		db.Close()
	}
	checkJumpGuard(t, source)
	checkNewerIsRefused(t, source)
}

func TestNoticesArePurgedByIndex(t *testing.T) {
	db, err := servicedb.Open(t.Context(), filepath.Join(t.TempDir(), "service.db"))
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	for _, where := range []string{"expires <= 1", "recipient = 'a' AND listed < 1"} {
		var plan string
		err := db.QueryRow("EXPLAIN QUERY PLAN DELETE FROM number_notices WHERE "+where).Scan(new(int), new(int),
			new(int), &plan)
		if err != nil || !strings.HasPrefix(plan, "SEARCH") {
			t.Errorf("%s: the plan is %q, %v", where, plan, err)
		}
	}
}

func TestNewerDatabaseIsRefused(t *testing.T) { checkNewerIsRefused(t, storetest.SQLiteFile(t)) }

func checkNewerIsRefused(t *testing.T, source string) {
	db := testkit.Must(servicedb.Open(t.Context(), source))
	defer db.Close()
	testkit.Check(t, servicedb.Ready(t.Context(), db))
	_, err := db.Exec(`INSERT INTO goose_db_version (version_id, is_applied)
		SELECT MAX(version_id) + 1, true FROM goose_db_version`)
	testkit.Check(t, err)
	_, openErr := servicedb.Open(t.Context(), source)
	for name, err := range map[string]error{"Open": openErr, "Ready": servicedb.Ready(t.Context(), db)} {
		if code, _ := reason.CodeOf(err); code != reason.DatabaseTooNew {
			t.Errorf("%s: got %v, want %s", name, err, reason.DatabaseTooNew)
		}
	}
}
