package secrets

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/daemon/store/servicedb"
	"github.com/quorate-pki/quorate/daemon/store/storetest"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/reason"
)

func newFile(t *testing.T) string {
	file := filepath.Join(t.TempDir(), "secret.key")
	testkit.Check(t, CreateFile(file))
	return file
}

func copyFile(t *testing.T, from, to string) string {
	testkit.Check(t, os.WriteFile(to, testkit.Must(os.ReadFile(from)), 0o600))
	return to
}

func TestValueIsBoundToItsPlace(t *testing.T) {
	ctx, db := t.Context(), storetest.SQLite(t)
	s := testkit.Must(Open(ctx, Config{db, newFile(t)}))
	value := testkit.Must(s.Encrypt(ctx, db, "match_keys.seed", 7, []byte("the seed")))
	got := testkit.Must(s.Decrypt("match_keys.seed", int64(7), value))
	if string(got) != "the seed" || bytes.Contains(value, got) {
		t.Errorf("%q decrypts to %q", value, got)
	}
	for _, test := range []struct {
		column string
		row    int
		value  []byte
	}{
		{"match_keys.seed", 8, value},
		{"oidc_keys.jwks", 7, value},
		{"match_keys.seed", 7, value[:len(value)-1]},
		{"match_keys.seed", 7, value[:idSize]},
		{"match_keys.seed", 7, nil},
	} {
		if _, err := s.Decrypt(test.column, test.row, test.value); err == nil {
			t.Errorf("accepted %+v", test)
		}
	}
	if _, err := s.Encrypt(ctx, db, "persons.phone", 1, nil); err == nil {
		t.Error("encrypted a column that rotation does not know")
	}
}

func TestWrongKeyIsRefused(t *testing.T) {
	ctx, db, right := t.Context(), storetest.SQLite(t), newFile(t)
	testkit.Must(Open(ctx, Config{db, right}))
	_, err := Open(ctx, Config{db, newFile(t)})
	for _, err := range []error{err, Verify(ctx, Config{db, newFile(t)})} {
		if code, _ := reason.CodeOf(err); code != reason.SecretKeyMissing {
			t.Errorf("a wrong key gives %v", err)
		}
	}
	if _, err := Open(ctx, Config{db, right + ".missing"}); err == nil {
		t.Error("a missing file was accepted")
	}
	testkit.Check(t, Verify(ctx, Config{db, right}))
}

func TestRotation(t *testing.T) {
	t.Run("SQLite", func(t *testing.T) { testRotation(t, storetest.SQLite(t)) })
	t.Run("PostgreSQL", func(t *testing.T) {
		db := testkit.Must(servicedb.Open(t.Context(), storetest.Postgres(t)))
		defer db.Close()
		testRotation(t, db)
	})
}

func testRotation(t *testing.T, db *store.DB) {
	const column, rows = "oidc_keys.jwks", 1100 // more than one page
	ctx, file := t.Context(), newFile(t)
	one := testkit.Must(Open(ctx, Config{db, file}))
	two := testkit.Must(Open(ctx, Config{db, copyFile(t, file, file+"2")}))
	shared, old := testkit.Must(one.Key(ctx, "shared")), (*one.keys.Load())[0]
	testkit.Check(t, store.Transact(ctx, db, func(tx *store.Tx) error {
		for i := range rows {
			tx.Change(`INSERT INTO oidc_keys VALUES ($1, 0, $2)`, i, old.encrypt(column, i, fmt.Append(nil, i)))
		}
		return nil
	}))
	id := testkit.Must(one.AddKey())
	if value := testkit.Must(one.Encrypt(ctx, db, column, 1, nil)); !bytes.HasPrefix(value, old.id) {
		t.Error("a new key is used before the other instances can have it")
	}

	// A damaged value makes the first rotation fail. It leaves values under both keys, as a crash does.
	testkit.Must(db.Exec(`UPDATE oidc_keys SET jwks = $1 WHERE generation = 5`, old.encrypt(column, 6, nil)))
	if err := one.Rotate(ctx); err == nil {
		t.Error("the damaged value was not reported")
	}
	testkit.Must(db.Exec(`UPDATE oidc_keys SET jwks = $1 WHERE generation = 5`, old.encrypt(column, 5, []byte("5"))))
	if _, err := one.RemoveOldKeys(ctx); err == nil || !strings.Contains(err.Error(), "1 values still need") {
		t.Errorf("removing a key that is in use gives %v", err)
	}

	// The second instance lacks the new key. It neither writes under the old one nor brings that back.
	if _, err := two.Encrypt(ctx, db, column, 1, nil); err == nil || two.Rotate(ctx) == nil || two.Check(ctx) == nil {
		t.Error("the instance with the old file goes on")
	}
	copyFile(t, file, two.cfg.File)
	if !bytes.Equal(testkit.Must(two.Key(ctx, "shared")), shared) {
		t.Error("the shared key has changed")
	}
	testkit.Check(t, two.Rotate(ctx))
	removed := testkit.Must(one.RemoveOldKeys(ctx))
	if len(removed) != 1 || string(testkit.Must(os.ReadFile(file+RetiredSuffix))) != old.line {
		t.Errorf("removed %v", removed)
	}
	if got := testkit.Must(one.Keys(ctx)); len(got) != 1 || got[0] != (KeyUse{id, true, rows + 2}) {
		t.Errorf("the keys are %+v", got)
	}
	for i, value := range testkit.Must(store.Collect(ctx, db, store.Single[[]byte],
		`SELECT jwks FROM oidc_keys ORDER BY generation`)) {
		if got := testkit.Must(one.Decrypt(column, i, value)); string(got) != fmt.Sprint(i) {
			t.Fatalf("row %d has %q", i, got)
		}
	}
	if _, err := one.Decrypt(column, 1, old.encrypt(column, 1, nil)); err == nil {
		t.Error("the removed key can still forge a value")
	}
}

func FuzzKeyFile(f *testing.F) {
	f.Add(newLine() + newLine())
	f.Fuzz(func(t *testing.T, text string) {
		if keys, err := parseKeys(text); err == nil && len(testkit.Must(parseKeys(string(format(keys))))) != len(keys) {
			t.Error("writing the file changes its keys")
		}
	})
}

// TestSchema fails if a column's name suggests a secret but the column is not encrypted, or if a listed column is gone.
func TestSchema(t *testing.T) {
	db := storetest.SQLite(t)
	for _, column := range testkit.Must(store.Collect(t.Context(), db, store.Single[string],
		`SELECT t.name || '.' || c.name FROM sqlite_master t, pragma_table_info(t.name) c WHERE t.type = 'table'`)) {
		if regexp.MustCompile(`\.\w*(secret|private_key|seed|password|token)$`).MatchString(column) &&
			columns()[column] == "" {
			t.Errorf("%s is not encrypted", column)
		}
	}
	testkit.Must(testkit.Must(Open(t.Context(), Config{db, newFile(t)})).Keys(t.Context()))
}
