//go:build e2e

package packaging

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/e2e/harness"
	"github.com/quorate-pki/quorate/internal/release"
	"github.com/quorate-pki/quorate/internal/testtier"
)

// TestVersion checks that the programs, the charts and the changelog have the same version. TestDebianPackage checks
// the package, and with it the Makefile.
func TestVersion(t *testing.T) {
	harness.Uses(t)
	for _, program := range []string{"quorate", "quorate-node", "quorate-gateway", "quorate-scenarios"} {
		if out := run(t, program, "--version"); !strings.HasPrefix(out, "quorate "+release.Version+",") {
			t.Errorf("%s prints %q, want the version %s", program, out, release.Version)
		}
	}
	for pattern, version := range map[string]string{
		"deploy/helm/*/Chart.yaml": `\b(?:version|appVersion): ([^,\s]+)`,
		"CHANGELOG.md":             `\A# Changelog\s+## (\S+)`,
	} {
		files, _ := filepath.Glob("../../" + pattern)
		if len(files) == 0 {
			t.Errorf("nothing matches %s", pattern)
		}
		for _, file := range files {
			matches := regexp.MustCompile(version).FindAllSubmatch(read(t, file), -1)
			if len(matches) == 0 {
				t.Errorf("%s has no version", file)
			}
			for _, match := range matches {
				if string(match[1]) != release.Version {
					t.Errorf("%s has the version %s, want %s", file, match[1], release.Version)
				}
			}
		}
	}
}

// TestWorkflow checks that the GitHub workflow runs the gate, and that actionlint accepts it.
func TestWorkflow(t *testing.T) {
	const workflow = ".github/workflows/ci.yml"
	if !strings.Contains(string(read(t, "../../"+workflow)), "- run: .ci/run\n") {
		t.Errorf("%s does not run .ci/run", workflow)
	}
	run(t, testtier.CondaPeer(t, "/opt/actionlint/bin/actionlint"), workflow)
}
