package archtest

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// ownClients lists the code that may create an HTTP client without internal/outbound, by the origin of its URLs. An
// entry is a file or a package pattern. Test helpers, whose names end in "test", need no entry.
var ownClients = map[string][]string{
	"it is the shared client":             {"internal/outbound"},
	"it probes the daemon's own listener": {"daemon/readiness.go"},
	"the user names the nodes": {"client", "client/audit", "client/online", "identity/did/client.go",
		"programs/operator/service.go"},
	"the user names the service": {"identity/oidc/phone",
		"daemon/admin"},
	"the configuration names the CRL servers and the routes": {"gateway/gateway.go",
		"slicing/gate"},
	"it checks announced addresses as it connects, and talks only to the members' keys": {"ledger/peer"},
	"it calls only servers that it has started": {"cmd/quorate-bench", "e2e/...", "programs/cli/demo",
		"programs/devnet/...", "internal/testkit",
		"scenarios/serve.go"},
}

// TestOutboundClients checks that no other code creates an HTTP client or uses the default one.
func TestOutboundClients(t *testing.T) {
	enterRoot(t)
	err := filepath.WalkDir(".", func(name string, _ fs.DirEntry, err error) error {
		name = filepath.ToSlash(name)
		if err != nil || !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go") ||
			strings.HasSuffix(path.Dir(name), "test") {
			return err
		}
		for _, patterns := range ownClients {
			if matches(patterns, name) || matches(patterns, path.Dir(name)) {
				return nil
			}
		}
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		ast.Inspect(file, func(node ast.Node) bool {
			if pointer, ok := node.(*ast.StarExpr); ok && httpName(pointer.X) != "" {
				return false // A *http.Client was created elsewhere.
			}
			used := httpName(node)
			if slices.Contains([]string{"Client", "Transport", "DefaultClient", "DefaultTransport", "Get",
				"Head", "Post", "PostForm"}, used) {
				t.Errorf("%s uses http.%s; use internal/outbound, or explain the exception in ownClients", name, used)
			}
			return true
		})
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// httpName returns NAME if the node is http.NAME, and otherwise "".
func httpName(node ast.Node) string {
	if selector, ok := node.(*ast.SelectorExpr); ok {
		if pkg, ok := selector.X.(*ast.Ident); ok && pkg.Name == "http" {
			return selector.Sel.Name
		}
	}
	return ""
}
