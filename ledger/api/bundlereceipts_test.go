package api_test

import (
	"bytes"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/internal/testkit"
)

// TestDerivedReceipts checks that the receipts which a client derives from entry bundles are those that the node would
// send, and that a forged bundle changes none of them.
func TestDerivedReceipts(t *testing.T) {
	s := serve(t, 620)
	indexes := s.published()
	var ders [][]byte
	for _, a := range s.oracle.Acked {
		ders = append(ders, a.DERs...)
	}
	// The first bundle has too few of the entries to be fetched, the second is full, and the third is partial.
	indexes, ders = slices.Delete(indexes, 5, 230), slices.Delete(ders, 5, 230)
	target, err := url.Parse(s.server.URL)
	if err != nil {
		t.Fatal(err)
	}
	var forge atomic.Bool
	var bundles, lists atomic.Int32
	proxy := testkit.Proxy(target)
	proxy.ModifyResponse = func(r *http.Response) error {
		body, err := io.ReadAll(r.Body)
		if r.Request.Method == http.MethodPost {
			lists.Add(1)
		} else if strings.Contains(r.Request.URL.Path, "/tile/entries/") {
			if bundles.Add(1); forge.Load() {
				body[len(body)-1] ^= 1
			}
		}
		r.Body = io.NopCloser(bytes.NewReader(body))
		return err
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.Header.Del("Accept-Encoding") // The proxy then sees the entries themselves.
		proxy.ServeHTTP(w, r)
	}))
	defer server.Close()
	c, err := client.New(client.Config{Nodes: []string{server.URL}, Policy: s.c.Policy()})
	if err != nil {
		t.Fatal(err)
	}
	var want []*client.Found
	for i, index := range indexes {
		f, err := c.Published(t.Context(), index, ders[i])
		if err != nil {
			t.Fatal(err)
		}
		want = append(want, f)
	}
	for _, forged := range []bool{false, true} {
		forge.Store(forged)
		got, err := c.Receipts(t.Context(), indexes, ders)
		if err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("forged %t: the receipts differ from the node's: %v", forged, err)
		}
		if !forged && (bundles.Load() != 2 || lists.Load() != 1) {
			t.Errorf("the client fetched %d bundles and %d lists, want 2 and 1", bundles.Load(), lists.Load())
		}
	}
	forge.Store(false)
	ders[100] = ders[101]
	if _, err := c.Receipts(t.Context(), indexes, ders); err == nil {
		t.Error("a certificate got a receipt for another's entry")
	}
}
