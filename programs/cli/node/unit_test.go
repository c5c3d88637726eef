//go:build e2e

package node

import (
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/internal/testtier"
)

const unitFile = "../../../deploy/systemd/quorate-node.service"

// unit returns the text of the systemd unit, and its settings by name.
func unit(t *testing.T) (string, map[string]string) {
	t.Helper()
	text, err := os.ReadFile(unitFile)
	if err != nil {
		t.Fatal(err)
	}
	settings := map[string]string{}
	for line := range strings.Lines(string(text)) {
		if name, value, ok := strings.Cut(strings.TrimSpace(line), "="); ok && !strings.HasPrefix(name, "#") {
			settings[name] = value
		}
	}
	return string(text), settings
}

// TestUnitPassesSystemdAnalyze checks that systemd understands every line of the unit.
func TestUnitPassesSystemdAnalyze(t *testing.T) {
	testtier.Peer(t, "systemd-analyze")
	text, settings := unit(t)
	program, err := os.Executable() // systemd requires a program that exists.
	if err != nil {
		t.Fatal(err)
	}
	installed, _, _ := strings.Cut(settings["ExecStart"], " ")
	copied := filepath.Join(t.TempDir(), path.Base(unitFile))
	if err := os.WriteFile(copied, []byte(strings.Replace(text, "ExecStart="+installed, "ExecStart="+program, 1)),
		0o644); err != nil {
		t.Fatal(err)
	}
	// systemd only warns of an unknown setting, so any output is a failure.
	out, err := exec.CommandContext(t.Context(), "systemd-analyze", "verify",
		"--man=no", "--recursive-errors=no", copied).CombinedOutput()
	if err != nil || len(out) > 0 {
		t.Errorf("%v\n%s", err, out)
	}
}

// TestUnitSettings checks for settings that systemd accepts but that harm a node.
func TestUnitSettings(t *testing.T) {
	_, settings := unit(t)
	if got := settings["StartLimitIntervalSec"]; got != "0" {
		t.Errorf("StartLimitIntervalSec=%s, want 0: systemd would stop restarting a node whose disk is full "+
			"for a few minutes", got)
	}
	if got, ok := settings["ProcSubset"]; ok {
		t.Errorf("ProcSubset=%s, want it unset: Go could not read the listen backlog limit, and would use 128", got)
	}
}
