package site

import (
	"net/http"
	"testing"
)

func TestOnlyAListOfAppsIsAFile(t *testing.T) {
	for text, want := range map[string]bool{`{"apps":[]}`: true, `{"apps":[{}],"later":1}`: true,
		``: false, `null`: false, `{"error":"not found"}`: false, `<!doctype html>`: false, `{"apps":{}}`: false} {
		if _, err := parse([]byte(text)); (err == nil) != want {
			t.Errorf("%s: got %v", text, err)
		}
	}
}

func TestPrivateNamesAreNotFetched(t *testing.T) {
	for _, host := range []string{"localhost", "a.localhost", "intranet", "127.0.0.1", "192.0.2.1", "shop.example"} {
		if _, err := fetch(t.Context(), (*http.Client)(nil), "https://"+host+Path); err == nil {
			t.Errorf("%s was fetched", host)
		}
	}
}

func FuzzFile(f *testing.F) {
	f.Add([]byte(`{"apps":[{"operator":"op","client_id":"id","name":"n","kind":"server"}],"hosts":["a.example"]}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		// JSON cannot express invalid UTF-8, so no file lists this app.
		if file, err := parse(data); err == nil && file.lacks(File{Apps: []Entry{{ID: "id", Name: "\xff"}}}) == "" {
			t.Error("a file proves an app that it does not list")
		}
	})
}
