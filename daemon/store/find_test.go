package store_test

import (
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/daemon/store/servicedb"
	"github.com/quorate-pki/quorate/daemon/store/storetest"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
)

func TestTerms(t *testing.T) {
	for name, want := range map[string]string{
		"":                 "[]",
		"Erin  SUN":        `["erin sun" "sun"]`,
		"*.Corp.example":   `["*.corp.example" "corp.example" "example"]`,
		"孙艾琳":              `["孙艾琳" "琳" "艾琳"]`,
		"Élodie\x00O'Neil": `["neil" "o'neil" "élodie o'neil"]`,
	} {
		if got := fmt.Sprintf("%q", store.Terms(name)); got != want {
			t.Errorf("Terms(%q) = %s, want %s", name, got, want)
		}
	}
	if terms := store.Terms(strings.Repeat("a b.", 1000)); len(terms) > 8 || len(terms[0]) > 120 {
		t.Errorf("a long name has the terms %q", terms)
	}
}

// A database whose locale is English sorts "a-1" behind "a0", and the last character of Unicode wherever it likes.
func TestFindInPostgresWithALocale(t *testing.T) {
	testtier.Soak(t)
	source := testkit.Must(url.Parse(storetest.Postgres(t)))
	server := testkit.Must(servicedb.Connect(source.String()))
	defer server.Close()
	testkit.Must(server.Exec(`CREATE DATABASE english TEMPLATE template0
		LOCALE_PROVIDER icu ICU_LOCALE 'en-u-ka-shifted'`))
	source.Path = "/english"
	db := testkit.Must(servicedb.Open(t.Context(), source.String()))
	defer db.Close()
	testkit.Must(db.Exec(`INSERT INTO persons (did) VALUES ('a-1'), ('a-z'), ('a0'), ('ab'), ('a-孙')`))
	got := testkit.Must(store.Find(t.Context(), db, 9,
		store.Lookup{Key: `did`, Table: `persons`, Column: `did`, Prefix: "a-"}))
	if want := []string{"a-1", "a-z", "a-孙"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
