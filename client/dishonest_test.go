package client_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/ledger/record"
)

// TestDishonestListing checks that a listing reaches the second node, whatever the first one does.
func TestDishonestListing(t *testing.T) {
	serve := func(h http.HandlerFunc) string {
		s := httptest.NewServer(h)
		t.Cleanup(s.Close)
		return s.URL
	}
	page := func(w http.ResponseWriter, key string, more bool) {
		json.NewEncoder(w).Encode(map[string]any{
			"records": []map[string]string{{"key": key, "value": ""}},
			"more":    more,
		})
	}
	honest := serve(func(w http.ResponseWriter, _ *http.Request) { page(w, "ff", false) })
	internal := serve(func(http.ResponseWriter, *http.Request) { t.Error("the client followed a redirect") })
	var pages atomic.Int64
	for name, first := range map[string]http.HandlerFunc{
		"redirect": func(w http.ResponseWriter, r *http.Request) {
			http.Redirect(w, r, internal, http.StatusTemporaryRedirect)
		},
		"malformed page": func(w http.ResponseWriter, _ *http.Request) { page(w, "not hex", false) },
		"endless pages": func(w http.ResponseWriter, _ *http.Request) {
			time.Sleep(50 * time.Millisecond) // The node stays well within the client's patience.
			page(w, fmt.Sprintf("%08x", pages.Add(1)), true)
		},
	} {
		c, err := client.New(client.Config{Nodes: []string{serve(first), honest}, Wait: 20 * time.Second})
		if err != nil {
			t.Fatal(err)
		}
		var last record.Record
		for last, err = range c.Records(t.Context(), record.KindMemberSet, nil, nil) {
		}
		if err != nil || string(last.Key) != "\xff" {
			t.Errorf("%s: the listing ends with %x, %v", name, last.Key, err)
		}
	}
}
