package archtest

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// TestOneFollower checks that no package follows the log by itself. A loop of its own would lack the defences of
// client/follow against slow and stale nodes.
func TestOneFollower(t *testing.T) {
	allowed := []string{"client/follow", "client", "ledger/api"} // the loop, its requests, and their server
	found := 0
	err := filepath.WalkDir(".", func(name string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go") {
			return err
		}
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		for node := range ast.Preorder(file) {
			if !readsFeed(node) {
				continue
			}
			if found++; !slices.Contains(allowed, filepath.ToSlash(filepath.Dir(name))) {
				t.Errorf("%s reads the change feed; use client/follow or client/mirror", name)
			}
		}
		return nil
	})
	if err != nil || found == 0 {
		t.Fatalf("found %d readers of the change feed: %v", found, err)
	}
}

// readsFeed reports whether a node calls Client.Follow, names its result, or is the URL of a request to the feed.
func readsFeed(node ast.Node) bool {
	switch n := node.(type) {
	case *ast.CallExpr:
		method, ok := n.Fun.(*ast.SelectorExpr)
		return ok && method.Sel.Name == "Follow" && len(n.Args) == 3 // Other methods of that name have fewer.
	case *ast.SelectorExpr:
		pkg, ok := n.X.(*ast.Ident)
		return ok && pkg.Name == "client" && n.Sel.Name == "Follower"
	case *ast.BasicLit:
		return strings.Contains(n.Value, "/events?")
	}
	return false
}
