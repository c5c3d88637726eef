package archtest

import (
	"go/ast"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// ownServers lists the directories that may start an HTTP server. Everything else uses package daemon, and
// thereby gets its timeouts, its limits and the client's real address.
var ownServers = map[string]string{
	"daemon":            "it is the frame",
	"ledger/peer":       "members authenticate each other before HTTP starts, and have their own limits",
	"cmd/quorate-bench": "its bare servers are the baselines against which the daemons are measured",
}

// TestNoOwnServers fails if a package creates an http.Server, or calls a function that creates one.
func TestNoOwnServers(t *testing.T) {
	enterRoot(t)
	found := map[string]bool{}
	for _, s := range sources(t) {
		if s.isTest() || strings.Contains(s.name, "testdata/") || !startsServer(s.syntax) {
			continue
		}
		dir := filepath.Dir(s.name)
		found[dir] = true
		if ownServers[dir] == "" {
			t.Errorf("%s starts an HTTP server by itself; use package daemon", s.name)
		}
	}
	for path := range ownServers {
		if !found[path] {
			t.Errorf("%s starts no HTTP server; remove its exception", path)
		}
	}
}

// TestOneTestProxy fails if a test makes a reverse proxy of its own. Such a proxy now and then cuts an answer short on
// a busy machine, for the reason that testkit.WholeRequests gives.
func TestOneTestProxy(t *testing.T) {
	enterRoot(t)
	own := regexp.MustCompile(`httputil\.(NewSingleHostReverseProxy\(|ReverseProxy\{)`)
	for _, s := range sources(t) {
		if s.isTest() && own.MatchString(s.text) {
			t.Errorf("%s makes a reverse proxy by itself; use testkit.Proxy", s.name)
		}
	}
}

// startsServer reports whether a file uses http.Server other than through a pointer, or a function such as http.Serve.
func startsServer(file *ast.File) (starts bool) {
	ast.Inspect(file, func(node ast.Node) bool {
		switch n := node.(type) {
		case *ast.StarExpr:
			return false
		case *ast.SelectorExpr:
			if pkg, ok := n.X.(*ast.Ident); ok {
				switch pkg.Name + "." + n.Sel.Name {
				case "http.Server", "http.Serve", "http.ServeTLS", "http.ListenAndServe", "http.ListenAndServeTLS",
					"http2.Server",
					"httptest.NewServer", "httptest.NewTLSServer", "httptest.NewUnstartedServer":
					starts = true
				}
			}
		}
		return true
	})
	return starts
}
