package store_test

import (
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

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
		"Élodie\x00O'Neil": `["elodie o'neil" "neil" "o'neil"]`,
		"Garci\u0301a":     `["garcia"]`,
		"Søren Weiß":       `["soren weiss" "weiss"]`,
		"がく 김":             `["がく 김" "김"]`,
	} {
		if got := fmt.Sprintf("%q", store.Terms(name)); got != want {
			t.Errorf("Terms(%q) = %s, want %s", name, got, want)
		}
	}
	if terms := store.Terms(strings.Repeat("a b.", 1000)); len(terms) > 8 || len(terms[0]) > 120 {
		t.Errorf("a long name has the terms %q", terms)
	}
}

func TestPeriod(t *testing.T) {
	for text, want := range map[string]string{
		"203":                     "2030-01-01 00:00:00 2040-01-01 00:00:00",
		"2032-02":                 "2032-02-01 00:00:00 2032-03-01 00:00:00",
		"2030-01-3":               "2030-01-30 00:00:00 2030-02-01 00:00:00",
		"2030-01-31  12:":         "2030-01-31 12:00:00 2030-01-31 13:00:00",
		"2030-01-31 12:00:07 UTC": "2030-01-31 12:00:07 2030-01-31 12:00:08",
		"9999-12-31":              "9999-12-31 00:00:00 10000-01-01 00:00:00",
		"2030-02-30":              "",
		"20301":                   "",
		"erin":                    "",
		"+86":                     "",
	} {
		var got string
		if r := store.Period(text); r.From < r.To {
			got = time.UnixMilli(r.From).UTC().Format(time.DateTime) + " " +
				time.UnixMilli(r.To).UTC().Format(time.DateTime)
		}
		if got != want {
			t.Errorf("Period(%q) = %q, want %q", text, got, want)
		}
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
