//go:build e2e

package packaging

import (
	"os/exec"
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

// TestWorkflow checks that the GitHub workflows have their main steps, that they name each action by its commit, and
// that actionlint accepts them. The gate must be able to create namespaces, and must run in directories of root's.
func TestWorkflow(t *testing.T) {
	const gate, release = ".github/workflows/ci.yml", ".github/workflows/release.yml"
	pinned := regexp.MustCompile(`^\./|@[0-9a-f]{40}$`)
	for workflow, steps := range map[string][]string{
		gate: {
			"options: --privileged ", "run: unshare --net --mount ", `run: cp -R "$GITHUB_WORKSPACE" /src`,
			"run: HOME=/root /src/.ci/run\n",
		},
		release: {
			"run: .ci/check-tag ", "needs: tag\n", "uses: ./" + gate, "needs: gate\n", "run: make release\n",
			"needs: build\n", "uses: actions/attest@",
		},
	} {
		text := string(read(t, "../../"+workflow))
		for _, step := range steps {
			if !strings.Contains(text, step) {
				t.Errorf("%s lacks %q", workflow, step)
			}
		}
		for _, action := range regexp.MustCompile(`uses: (\S+)`).FindAllStringSubmatch(text, -1) {
			if !pinned.MatchString(action[1]) {
				t.Errorf("%s uses %s; name a commit, because a tag can move", workflow, action[1])
			}
		}
	}
	run(t, testtier.CondaPeer(t, "/opt/actionlint/bin/actionlint"), gate, release)
}

// TestCheckTag checks that only the tag of the programs' version can start a release, and only once the changelog no
// longer calls that version unreleased.
func TestCheckTag(t *testing.T) {
	testtier.Peer(t, "make")
	checkout := t.TempDir()
	for _, name := range []string{".ci/check-tag", "Makefile", "internal/release/release.go"} {
		read(t, "../../"+name) // Go's test cache must see a change of the file.
		run(t, "cp", "--parents", name, checkout)
	}
	script := filepath.Join(checkout, ".ci/check-tag")
	const right = "v" + release.Version

	write(t, checkout, "CHANGELOG.md", "# Changelog\n\n## "+release.Version+"\n")
	for _, tag := range []string{right, release.Version, right + "-rc1", right + "0", "v0.0.1", "v*", ""} {
		out, err := exec.CommandContext(t.Context(), script, tag).CombinedOutput()
		if (err == nil) != (tag == right) {
			t.Errorf("the tag %q: %v\n%s", tag, err, out)
		}
	}

	write(t, checkout, "CHANGELOG.md", "# Changelog\n\n## "+release.Version+" (not yet released)\n")
	out, err := exec.CommandContext(t.Context(), script, right).CombinedOutput()
	if err == nil || !strings.Contains(string(out), "CHANGELOG.md") {
		t.Errorf("a version that the changelog calls unreleased: %v\n%s", err, out)
	}
}

// TestAnyPatchOfGo checks that go.mod makes nobody download a toolchain who has an older patch of the right Go.
func TestAnyPatchOfGo(t *testing.T) {
	text := string(read(t, "../../go.mod"))
	if !regexp.MustCompile(`\ngo 1\.\d+\.0\n`).MatchString(text) || strings.Contains(text, "\ntoolchain ") {
		t.Error("go.mod asks for a patch of Go; leave that to RELEASE_GO in the Makefile")
	}
}
