//go:build e2e && linux

package packaging

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/e2e/harness"
	"github.com/quorate-pki/quorate/internal/testtier"
)

// TestUnits checks that systemd understands every line of each unit, and rates its exposure at 3.0 or better.
func TestUnits(t *testing.T) {
	analyze := testtier.Peer(t, "systemd-analyze")
	program, err := os.Executable() // systemd requires a program that exists.
	if err != nil {
		t.Fatal(err)
	}
	files, _ := filepath.Glob("../../deploy/systemd/*.service")
	units := map[string]string{}
	for _, file := range files {
		units[filepath.Base(file)] = string(read(t, file))
	}
	units["gateway-as-root.service"] = units["quorate-gateway.service"] + gatewayOverride(t)
	units["only-node.service"] = units["quorate.service"] + nodeOverride(t)

	for name, text := range units {
		t.Run(name, func(t *testing.T) {
			text = regexp.MustCompile(`\nExecStart=\S+`).ReplaceAllLiteralString(text, "\nExecStart="+program)
			file := write(t, t.TempDir(), name, text)
			if err := os.Chmod(file, 0o644); err != nil {
				t.Fatal(err)
			}
			// systemd only warns of an unknown setting, so any output is a failure.
			if out := run(t, analyze, "verify", "--man=no", "--recursive-errors=no", file); out != "" {
				t.Error(out)
			}
			run(t, analyze, "security", "--offline=true", "--threshold=30", file)

			if !strings.Contains(text, "\nStartLimitIntervalSec=0\n") {
				t.Error("without StartLimitIntervalSec=0, systemd stops restarting a daemon whose disk is full")
			}
			if !strings.Contains(text, "\nRestartPreventExitStatus=2\n") {
				t.Error("without RestartPreventExitStatus=2, systemd repeats a wrong PIN until the token locks")
			}
			if strings.Contains(text, "\nProcSubset=") {
				t.Error("with ProcSubset, Go cannot read the limit of the listen backlog, and uses 128")
			}
		})
	}
}

// gatewayOverride returns the settings with which the gateway runs as root.
func gatewayOverride(t *testing.T) string {
	return harness.Blocks(harness.Section(t, packageGuide, "### The sandbox"), "ini")[0]
}

// nodeOverride returns the settings with which the unit "quorate" runs the program quorate-node.
func nodeOverride(t *testing.T) string {
	return harness.Blocks(harness.Section(t, packageGuide, "### A node without a service"), "ini")[0]
}
