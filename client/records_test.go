package client_test

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/wire"
)

// endlessNode starts a node that always has another record.
func endlessNode(t *testing.T) string {
	n, value := 0, hex.EncodeToString(ledger.Encode(record.CA{}))
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		page := wire.Records{More: true}
		for range 100 {
			n++
			page.Records = append(page.Records, wire.Record{
				Key:   fmt.Sprintf("%s%064x", r.URL.Query().Get("prefix"), n),
				Value: value,
			})
		}
		_ = json.NewEncoder(w).Encode(page)
	}))
	t.Cleanup(s.Close)
	return s.URL
}

// TestEndlessRecords checks that a node that lists records endlessly only costs time, and does not hide another node's
// answer.
func TestEndlessRecords(t *testing.T) {
	honest := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(wire.Records{Records: []wire.Record{}})
	}))
	t.Cleanup(honest.Close)
	cl, err := client.New(client.Config{Nodes: []string{endlessNode(t), honest.URL}})
	if err != nil {
		t.Fatal(err)
	}
	cl.SetMaxListing(1 << 20)
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	if found, err := cl.Registry().Authorities(ctx); len(found) > 0 || err != nil {
		t.Errorf("%d CAs, %v", len(found), err)
	}
	if cl, err = client.New(client.Config{Nodes: []string{endlessNode(t)}}); err != nil {
		t.Fatal(err)
	}
	if raw, err := record.GetterOf(ctx, cl)(record.KindKey, make([]byte, 32)); raw != nil || err != nil {
		t.Errorf("reading one record listed all records with its prefix: %v", err)
	}
}
