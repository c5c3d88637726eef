package archtest

import (
	"strings"
	"testing"
)

// maxRecompiled is the number of other packages that Go may compile again for the tests of one package.
const maxRecompiled = 6

// TestFewPackagesCompileTwice limits a hidden cost of "go test". A test file inside package p changes p. If a file of
// package p_test then imports packages that depend on p, Go compiles each of them again for that one test program.
func TestFewPackagesCompileTwice(t *testing.T) {
	enterRoot(t)
	sources(t) // Go's test cache notices only the files that this process reads.

	// The import path of such a copy has the form "q [p.test]".
	const format = `{{if .ForTest}}{{.ForTest}}={{.ImportPath}}{{end}}`
	recompiled := map[string][]string{}
	for _, word := range goLines(t, nil, "list", "-tags", "e2e", "-deps", "-test", "-f", format, "./...") {
		tested, copied, found := strings.Cut(strings.ReplaceAll(word, module, ""), "=")
		if found && copied != tested && copied != tested+"_test" {
			recompiled[tested] = append(recompiled[tested], copied)
		}
	}
	for tested, copies := range recompiled {
		if len(copies) > maxRecompiled {
			t.Errorf("the tests of %s make Go compile %d packages again; move those that import them to %s/integration: %v",
				tested, len(copies), tested, copies)
		}
	}
}
