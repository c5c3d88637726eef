package archtest

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"strings"
	"testing"
)

// ownServers lists the files and directories that may start an HTTP server. Everything else uses daemon, and
// thereby gets its timeouts, its limits and the client's real address.
var ownServers = map[string]string{
	"daemon":            "it is the frame",
	"ledger/peer":       "members authenticate each other before HTTP starts, and have their own limits",
	"cmd/quorate-bench": "its bare servers are the baselines against which the daemons are measured",
}

// TestNoOwnServers fails if a package creates an http.Server, or calls a function that creates one.
func TestNoOwnServers(t *testing.T) {
	found := map[string]bool{}
	err := filepath.WalkDir(".", func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		// Helper packages whose name ends in "test" are not part of a product.
		if name := d.Name(); d.IsDir() && path != "." && (name == "testdata" || name[0] == '.' || strings.HasSuffix(name, "test")) {
			return filepath.SkipDir
		}
		if !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return nil
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		if err != nil || !startsServer(file) {
			return err
		}
		found[path], found[filepath.Dir(path)] = true, true
		if ownServers[path] == "" && ownServers[filepath.Dir(path)] == "" {
			t.Errorf("%s starts an HTTP server by itself; use daemon", path)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	for path := range ownServers {
		if !found[path] {
			t.Errorf("%s starts no HTTP server; remove its exception", path)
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
				case "http.Server", "http.Serve", "http.ServeTLS", "http.ListenAndServe", "http.ListenAndServeTLS", "http2.Server",
					"httptest.NewServer", "httptest.NewTLSServer", "httptest.NewUnstartedServer":
					starts = true
				}
			}
		}
		return true
	})
	return starts
}
