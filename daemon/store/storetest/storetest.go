// Package storetest provides databases for tests.
package storetest

import (
	"database/sql"
	"path/filepath"
	"testing"

	"github.com/quorate-pki/quorate/daemon/store/servicedb"
)

// SQLite returns an empty SQLite database with the current schema. It is closed when the test ends.
func SQLite(t testing.TB) *sql.DB {
	t.Helper()
	db, err := servicedb.Open(t.Context(), filepath.Join(t.TempDir(), "service.db"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { db.Close() })
	return db
}
