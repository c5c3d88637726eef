//go:build e2e

package packaging

import (
	"debug/buildinfo"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/quorate-pki/quorate/e2e/harness"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
)

// TestLicences generates the licences of the real programs, so that a module without one fails before a release.
func TestLicences(t *testing.T) {
	harness.Uses(t)
	read(t, "../../deploy/licences") // Go's test cache must see a change of the script.
	dist := t.TempDir()
	cgo := strings.TrimSpace(run(t, "go", "env", "CGO_ENABLED"))
	run(t, testtier.Peer(t, "make"), "licences", "DIST="+dist, "PKCS11="+cgo)
	checkLicences(t, dist, filepath.Dir(testkit.Must(exec.LookPath("quorate"))))
}

// checkLicences checks that the licences in the directory docs cover each module that the linker has recorded in the
// programs in the directory bin.
func checkLicences(t *testing.T, docs, bin string) {
	t.Helper()
	text := string(read(t, filepath.Join(docs, "THIRD-PARTY-LICENSES")))
	wanted := []string{"The Go Authors", "Mozilla Public License, version 2.0", "CoreOS Project", "Public Suffix List"}
	for _, program := range []string{"quorate", "quorate-node", "quorate-gateway", "quorate-scenarios"} {
		info := testkit.Must(buildinfo.ReadFile(filepath.Join(bin, program)))
		wanted = append(wanted, "standard library, "+info.GoVersion)
		for _, module := range info.Deps {
			wanted = append(wanted, "go mod download "+module.Path+"@"+module.Version+"\n\n-------- ")
		}
	}
	for _, want := range wanted {
		if !strings.Contains(text, want) {
			t.Errorf("the licences lack %q", want)
		}
	}
}

// TestLicenceFiles checks which files of a module are passed on, and that a module without a licence is an error.
func TestLicenceFiles(t *testing.T) {
	files := fstest.MapFS{}
	for name, text := range map[string]string{
		"licences":           string(read(t, "../../deploy/licences")),
		"go.mod":             "module app\ngo 1.27\nrequire lib.example v1.0.0\nreplace lib.example => ./lib\n",
		"main.go":            "package main\nimport _ \"lib.example/a/b\"\n",
		"lib/go.mod":         "module lib.example\n",
		"lib/a/b/b.go":       "package b\n",
		"lib/License.md":     "PASSED ON",
		"lib/NOTICE":         "PASSED ON",
		"lib/a/COPYING":      "PASSED ON",
		"lib/license.go":     "package lib // LEFT OUT",
		"lib/unused/LICENSE": "LEFT OUT",
	} {
		files[name] = &fstest.MapFile{Data: []byte(text)}
	}
	dir := t.TempDir()
	testkit.Check(t, os.CopyFS(dir, files))
	generate := func() (string, error) {
		cmd := exec.CommandContext(t.Context(), testtier.Peer(t, "bash"), "licences", ".")
		cmd.Dir = dir
		out, err := cmd.CombinedOutput()
		return string(out), err
	}

	out, err := generate()
	if err != nil || strings.Count(out, "PASSED ON") != 3 || strings.Contains(out, "LEFT OUT") {
		t.Errorf("with a licence: %v\n%s", err, out)
	}
	testkit.Check(t, os.Remove(filepath.Join(dir, "lib/License.md")))
	out, err = generate()
	if err == nil || !strings.Contains(out, "lib.example v1.0.0 has no licence file") {
		t.Errorf("without a licence: %v\n%s", err, out)
	}
}
