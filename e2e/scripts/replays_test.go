//go:build e2e

package scripts

import (
	"net/http"
	"net/http/httptest"
	"os"
	"strings"

	"github.com/rogpeppe/go-internal/testscript"
)

// replays FILE starts a server that answers every request with the file, as an attacker on the network could. It sets
// $REPLAYS to the server's address.
func scriptReplays(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 1 {
		ts.Fatalf("usage: replays FILE")
	}
	data, err := os.ReadFile(ts.MkAbs(args[0]))
	ts.Check(err)
	kind := "application/ocsp-response"
	if strings.HasSuffix(args[0], ".pem") {
		kind = "application/pem-certificate-chain"
	}
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", kind)
		_, _ = w.Write(data)
	}))
	ts.Defer(s.Close)
	ts.Setenv("REPLAYS", s.URL)
}
