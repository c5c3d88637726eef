package archtest

import (
	"bytes"
	"encoding/json"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

const module = "github.com/quorate-pki/quorate/"

// The lists below hold patterns: a package path, or a path followed by "/..." for a package and all packages below it.
// Paths in this module are relative to its root.
var (
	services = []string{"client/responders/...", "console/...", "enroll/...", "gateway/...", "identity/...",
		"scenarios/...", "slicing/...", "programs/operator/..."}
	// deterministic packages compute verdicts, which must be the same on every member and in every build.
	deterministic = []string{"ca/profile", "ledger", "ledger/state", "ledger/commit", "policies"}
	verifiers     = []string{"verify", "client/online", "verify/login"}
	random        = []string{"math/rand", "math/rand/v2"}
)

const (
	direct     = false // the rule covers a package's own imports
	transitive = true  // the rule covers everything that the package links
)

// importRules say what packages must not import, although the floors allow it. They do not apply to test files, nor to
// helper packages whose name ends in "test" unless a rule names one. A new package needs no entry.
var importRules = []struct {
	packages, banned []string
	transitive       bool
	why              string
}{
	{services, []string{"ledger/node", "ledger/state"}, direct,
		"a service reaches the ledger through its client interfaces"},

	{deterministic, []string{"crypto/x509"}, transitive, "what it accepts changes between Go releases"},
	{deterministic, []string{"encoding/asn1"}, direct, "what it accepts changes between Go releases"},
	{deterministic, []string{"os", "net/http"}, direct, "a verdict depends only on the log"},
	{append([]string{"ca"}, deterministic...), random, direct, "the same input must give the same output"},
	{[]string{"policies", "policies/contract/..."}, []string{"net/http"}, transitive,
		"rules and contracts have no network access"},
	{[]string{"ledger/state", "ledger/commit"}, []string{"go.starlark.net/..."}, transitive,
		"the interpreter is passed in"},

	{verifiers, []string{
		"ledger/node", "ledger/state", "github.com/cockroachdb/pebble/...", "github.com/hashicorp/raft/...",
		"go.starlark.net/...",
	}, transitive, "relying parties link no node, database or interpreter"},
	{[]string{"verify"}, []string{"net/http"}, direct, "verification works offline"},
	{[]string{"client/audit", "ledger/fsck"}, []string{"ledger/node"}, transitive,
		"a checker is independent of the code it checks"},
	{[]string{"client/audit"}, random, direct, "an auditor's samples must be unpredictable"},

	{[]string{"daemon"}, []string{
		"daemon/store", "ledger/node", "github.com/cockroachdb/pebble/...", "github.com/spf13/cobra",
	},
		transitive, "every daemon links the frame"},

	{[]string{"client"}, []string{"ledger/api", "github.com/go-chi/chi/..."}, transitive, "a client links no server"},
	{[]string{"programs/cli"}, []string{"programs/member", "ledger/state", "github.com/cockroachdb/pebble/..."},
		transitive,
		"every program links the command frame"},
	{[]string{"cmd/quorate-gateway"}, []string{"ledger/node", "ledger/state", "daemon/store"}, transitive,
		"an exposed machine runs little code"},
	{[]string{"cmd/quorate-node"}, []string{"enroll/...", "identity/oidc/...", "identity/person", "slicing/...",
		"programs/operator"}, transitive, "the machine with a member's keys runs no operator's service"},

	{[]string{"cmd/quorate", "cmd/quorate-node", "cmd/quorate-gateway", "cmd/quorate-scenarios"},
		[]string{"ledger/ledgertest/...", "internal/testkit", "internal/testtier"}, transitive,
		"the product contains no test code"},
	{[]string{"cmd/quorate"}, []string{"scenarios/..."}, transitive, "the scenarios have a program of their own"},
	{[]string{"ledger/ledgertest"}, []string{"ledger/node"}, transitive, "tests of pure packages should build quickly"},
}

// matches reports whether a package matches one of the patterns.
func matches(patterns []string, pkg string) bool {
	pkg = strings.TrimPrefix(pkg, module)
	return slices.ContainsFunc(patterns, func(pattern string) bool {
		root, tree := strings.CutSuffix(pattern, "/...")
		return pkg == root || tree && strings.HasPrefix(pkg, root+"/")
	})
}

func TestImports(t *testing.T) {
	enterRoot(t)
	list := exec.Command("go", "list", "-json=ImportPath,Imports,Deps", "./...")
	list.Stderr = t.Output()
	out, err := list.Output()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	for d := json.NewDecoder(bytes.NewReader(out)); d.More(); {
		var p struct {
			ImportPath    string
			Imports, Deps []string
		}
		if err := d.Decode(&p); err != nil {
			t.Fatal(err)
		}
		name := strings.TrimPrefix(p.ImportPath, module)
		for _, rule := range importRules {
			if !matches(rule.packages, name) ||
				strings.HasSuffix(name, "test") && !slices.Contains(rule.packages, name) {
				continue
			}
			imports := p.Imports
			if rule.transitive {
				imports = p.Deps
			}
			for _, imported := range imports {
				if matches(rule.banned, imported) {
					t.Errorf("%s must not depend on %s: %s", name, imported, rule.why)
				}
			}
		}
	}
}
