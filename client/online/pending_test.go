package online_test

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/client/online"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/nodetest"
	"github.com/quorate-pki/quorate/ocsp"
)

// TestPendingRevocationNeedsAgreement checks the case that one of four members lies. Its report of a pending revocation
// is overruled if two others deny it, but one denial alone cannot hide a pending revocation.
func TestPendingRevocationNeedsAgreement(t *testing.T) {
	c := nodetest.NewCluster(t, 34, 4)
	c.Start(c.Names()...)
	der := c.C.Device("ACME-1", "acme-cells.example", 0)
	_, err := c.Submit(t.Context(), "ca-a",
		c.C.Tx(c.Now(), ledgertest.TxOptions{Nonce: 1}, [][]byte{ledgertest.Publish(der)}, "acme-cells/line"))
	if err != nil {
		t.Fatal(err)
	}
	c.WaitForSameHeight(t.Context())
	clock := &ledgertest.Clock{}
	urls := map[string]string{}
	for _, name := range c.Names() {
		s := &site{Consortium: c.C, clock: clock, node: c.Node(name)}
		key, source := name+"/responder", ocsp.NewLedgerSource(s.node)
		for as, from := range map[string]ocsp.Source{
			name:            source,
			name + " holds": fakeSource{Source: source, status: reporting(ocsp.Suspended)},
		} {
			mux := http.NewServeMux()
			mux.Handle("/v1/", s.api(key))
			mux.Handle("/ocsp", s.responder(key, from))
			server := httptest.NewServer(mux)
			defer server.Close()
			urls[as] = server.URL
		}
	}
	hangs := make(chan struct{})
	silent := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { <-hangs }))
	defer silent.Close()
	defer close(hangs)
	urls["silent"] = silent.URL
	for _, x := range []struct {
		name  string
		nodes []string
		want  string
	}{
		{"one against three", []string{"ca-a holds", "ca-b", "ca-c", "ca-d"}, "good"},
		{"one at two addresses against two", []string{"ca-a holds", "ca-a holds", "ca-b", "ca-c"}, "good"},
		{"one against one", []string{"ca-a holds", "ca-b"}, "suspended"},
		{"one against one at two addresses", []string{"ca-a holds", "ca-b", "ca-b"}, "suspended"},
		{"one alone", []string{"ca-a holds"}, "suspended"},
		{"one and a silent node", []string{"ca-a holds", "silent"}, "suspended"},
		{"two against two", []string{"ca-a holds", "ca-b", "ca-c", "ca-d holds"}, "suspended"},
	} {
		t.Run(x.name, func(t *testing.T) {
			cfg := online.Config{
				Policy: c.C.Policy(), MaxAge: time.Hour, Now: clock.Now, Patience: 100 * time.Millisecond,
			}
			for _, n := range x.nodes {
				cfg.Nodes = append(cfg.Nodes, urls[n])
			}
			asking, err := online.New(cfg)
			if err != nil {
				t.Fatal(err)
			}
			for range 2 { // the second round starts with the node whose answer was used
				if _, _, err := asking.Check(t.Context(), der); slug(err) != x.want {
					t.Errorf("%v, want %s", err, x.want)
				}
			}
		})
	}
}
