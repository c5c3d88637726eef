// Package storetest provides databases for tests.
package storetest

import (
	"context"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/daemon/store/servicedb"
)

// SQLite returns an empty SQLite database with the current schema. It is closed when the test ends.
func SQLite(t testing.TB) *store.DB {
	t.Helper()
	db, err := servicedb.Open(t.Context(), SQLiteFile(t))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { db.Close() })
	return db
}

// SQLiteFile returns the path of an empty SQLite database with the current schema, for [servicedb.Open].
func SQLiteFile(t testing.TB) string {
	t.Helper()
	content, err := emptyDatabase()
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "service.db")
	if err := os.WriteFile(path, content, 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// emptyDatabase returns the content of a new database's file. Copying it is much faster than creating the schema again.
var emptyDatabase = sync.OnceValues(func() ([]byte, error) {
	dir, err := os.MkdirTemp("", "quorate-sqlite-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	path := filepath.Join(dir, "service.db")
	db, err := servicedb.Open(context.Background(), path)
	if err != nil {
		return nil, err
	}
	if err := db.Close(); err != nil { // This moves the write-ahead log into the file.
		return nil, err
	}
	return os.ReadFile(path)
})
