// Package secretstest gives tests a store for secrets.
package secretstest

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/daemon/store/secrets"
)

// Open returns a store for db. All such stores have the same key, so several instances can share a database.
func Open(t testing.TB, db *store.DB) *secrets.Store {
	t.Helper()
	file := filepath.Join(t.TempDir(), "secret.key")
	if err := os.WriteFile(file, []byte(strings.Repeat("A", 43)+"="), 0o600); err != nil {
		t.Fatal(err)
	}
	s, err := secrets.Open(t.Context(), secrets.Config{DB: db, File: file})
	if err != nil {
		t.Fatal(err)
	}
	return s
}
