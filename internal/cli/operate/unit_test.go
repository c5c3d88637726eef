package operate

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

// unit is the systemd unit's text, and its settings by name.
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

// TestUnitIsGood asks systemd whether it understands every line of the unit.
func TestUnitIsGood(t *testing.T) {
	testtier.Peer(t, "systemd-analyze")
	text, settings := unit(t)
	program, err := os.Executable() // one that is there
	if err != nil {
		t.Fatal(err)
	}
	installed, _, _ := strings.Cut(settings["ExecStart"], " ")
	copied := filepath.Join(t.TempDir(), path.Base(unitFile))
	if err := os.WriteFile(copied, []byte(strings.Replace(text, "ExecStart="+installed, "ExecStart="+program, 1)), 0o644); err != nil {
		t.Fatal(err)
	}
	// What it does not know it says, and passes over.
	out, err := exec.CommandContext(t.Context(), "systemd-analyze", "verify", "--man=no", "--recursive-errors=no", copied).CombinedOutput()
	if err != nil || len(out) > 0 {
		t.Errorf("%v\n%s", err, out)
	}
}

// TestUnitLetsTheNodeWork holds settings that systemd has no objection to, and a node has.
func TestUnitLetsTheNodeWork(t *testing.T) {
	_, settings := unit(t)
	if got := settings["StartLimitIntervalSec"]; got != "0" {
		t.Errorf("StartLimitIntervalSec=%s: systemd gives up a node whose disk is full for some minutes", got)
	}
	if got, ok := settings["ProcSubset"]; ok {
		t.Errorf("ProcSubset=%s: Go cannot read how many connections may wait, and takes 128", got)
	}
}
