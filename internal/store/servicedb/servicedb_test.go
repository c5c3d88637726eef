package servicedb_test

import (
	"testing"

	"github.com/quorate-pki/quorate/internal/store/servicedb"
	"github.com/quorate-pki/quorate/internal/store/storetest"
)

// The migrations must run on PostgreSQL, and a second instance must find them applied.
func TestOpenPostgres(t *testing.T) {
	source := storetest.Postgres(t)
	for range 2 {
		db, err := servicedb.Open(t.Context(), source)
		if err != nil {
			t.Fatal(err)
		}
		db.Close()
	}
}
