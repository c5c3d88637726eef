//go:build e2e

// Package packaging tests the files in deploy/.
package packaging

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/e2e/harness"
	"github.com/quorate-pki/quorate/internal/release"
	"github.com/quorate-pki/quorate/internal/testtier"
)

// isolatedVariable is set in a test process that has its own network. Its parent has built the programs.
const isolatedVariable = "QUORATE_TEST_ISOLATED"

func TestMain(m *testing.M) {
	if os.Getenv(isolatedVariable) != "" {
		os.Exit(m.Run())
	}
	os.Exit(harness.Main(m, "quorate", "quorate-node", "quorate-gateway", "quorate-scenarios"))
}

// run runs a program in the repository's root and returns its output.
func run(t *testing.T, program string, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), program, args...)
	cmd.Dir = "../.."
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s %s: %v\n%s", program, strings.Join(args, " "), err, out)
	}
	return string(out)
}

func read(t *testing.T, path string) []byte {
	t.Helper()
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return data
}

// buildPackage builds the Debian package and returns its path.
func buildPackage(t *testing.T) string {
	dist := t.TempDir()
	run(t, testtier.Peer(t, "make"), "package", "DIST="+dist)
	debs, _ := filepath.Glob(filepath.Join(dist, "quorate_"+release.Version+"_*.deb"))
	if len(debs) != 1 {
		t.Fatalf("the packages of version %s are %q, want one", release.Version, debs)
	}
	return debs[0]
}

// TestDebianPackage builds the package, unpacks it and runs the demo from it.
func TestDebianPackage(t *testing.T) {
	testtier.Soak(t)
	harness.Uses(t)
	root := t.TempDir()
	run(t, testtier.Peer(t, "dpkg-deb"), "-x", buildPackage(t), root)

	for _, path := range []string{
		"usr/share/man/man1/quorate.1.gz",
		"usr/share/man/man1/quorate-device-new.1.gz",
		"usr/share/bash-completion/completions/quorate",
		"usr/share/zsh/vendor-completions/_quorate",
		"usr/share/fish/vendor_completions.d/quorate.fish",
		"usr/share/quorate/monitoring/alerts.yaml",
	} {
		if len(read(t, filepath.Join(root, path))) == 0 {
			t.Errorf("%s is empty", path)
		}
	}
	checkLicences(t, filepath.Join(root, "usr/share/doc/quorate"), filepath.Join(root, "usr/bin"))
	binary := filepath.Join(root, "usr/bin/quorate")
	if out := run(t, binary, "demo"); !strings.Contains(out, "revoked") {
		t.Errorf("the demo revoked nothing:\n%s", out)
	}
	for _, program := range []string{"quorate", "quorate-node", "quorate-gateway", "quorate-scenarios"} {
		info := run(t, "go", "version", "-m", filepath.Join(root, "usr/bin", program))
		if !strings.Contains(info, "eclipse-keypont/crypto11") {
			t.Errorf("%s cannot use PKCS#11", program)
		}
	}
	for _, unit := range []string{"quorate", "quorate-gateway", "quorate-slice-gate"} {
		t.Run(unit, func(t *testing.T) { checkUnit(t, root, unit+".service") })
	}
}

// checkUnit checks that the package has a unit's program, and creates its user.
func checkUnit(t *testing.T, root, name string) {
	unit := string(read(t, filepath.Join(root, "lib/systemd/system", name)))
	// The unit's command must get as far as reading its configuration, which does not exist here.
	_, start, _ := strings.Cut(unit, "\nExecStart=")
	start, _, _ = strings.Cut(start, " --config ")
	words, missing := strings.Fields(root+start), filepath.Join(root, "missing.json")
	out, _ := exec.CommandContext(t.Context(), words[0], append(words[1:], "--config", missing)...).CombinedOutput()
	if !strings.Contains(string(out), missing) {
		t.Errorf("%s does not read its configuration: %s", start, out)
	}
	_, user, _ := strings.Cut(unit, "\nUser=")
	user, _, _ = strings.Cut(user, "\n")
	users := read(t, filepath.Join(root, "usr/lib/sysusers.d/quorate.conf"))
	if !strings.Contains(string(users), "u "+user+" ") {
		t.Errorf("the package does not create the user %q", user)
	}
}

// TestDashboard has Prometheus parse every query of the Grafana dashboard.
func TestDashboard(t *testing.T) {
	var dashboard struct {
		Panels []struct{ Targets []struct{ Expr string } }
	}
	if err := json.Unmarshal(read(t, "../../deploy/monitoring/dashboard.json"), &dashboard); err != nil {
		t.Fatal(err)
	}
	rules := "groups:\n- name: dashboard\n  rules:\n"
	for _, panel := range dashboard.Panels {
		for _, target := range panel.Targets {
			rules += "  - record: query\n    expr: |\n      " + target.Expr + "\n"
		}
	}
	file := filepath.Join(t.TempDir(), "rules.yaml")
	if err := os.WriteFile(file, []byte(rules), 0o644); err != nil {
		t.Fatal(err)
	}
	out := run(t, testtier.Peer(t, "promtool"), "check", "rules", "--lint=none", file)
	if strings.Contains(out, " 0 rules") {
		t.Errorf("the dashboard has no queries:\n%s", out)
	}
}
