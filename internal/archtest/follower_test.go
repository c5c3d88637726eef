package archtest

import (
	"go/ast"
	"path"
	"slices"
	"strings"
	"testing"
)

// TestOneFollower checks that no package follows the log by itself. A loop of its own would lack the defences of
// client/follow against slow and stale nodes.
func TestOneFollower(t *testing.T) {
	enterRoot(t)
	allowed := []string{"client/follow", "client", "ledger/api"} // the loop, its requests, and their server
	found := 0
	for _, s := range sources(t) {
		if s.isTest() {
			continue
		}
		for node := range ast.Preorder(s.syntax) {
			if !readsFeed(node) {
				continue
			}
			if found++; !slices.Contains(allowed, path.Dir(s.name)) {
				t.Errorf("%s reads the change feed; use client/follow or client/mirror", s.name)
			}
		}
	}
	if found == 0 {
		t.Error("found no reader of the change feed")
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
