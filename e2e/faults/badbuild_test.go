//go:build e2e

package faults

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/e2e/harness"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
)

// badEdits turn the node into a release with two mistakes, which execute some revocations differently.
var badEdits = []struct{ file, from, to string }{
	// It refuses the reason "unspecified", because its author forgot to gate that rule by the protocol version.
	{"ledger/state/upgrade.go", "s.channel.ProtocolVersion >= versionRehearsal && ", ""},
	// It lets a line key revoke a certificate.
	{"ledger/state/authority.go", "{suspend: true},", "{revoke: certificateReasons, suspend: true},"},
	{"internal/release/release.go", "name := Version", `name := Version + "-bad"`},
	// With $IMPATIENT set, it asks for a new log after a second and not after ten minutes, so that a test can see in a
	// minute what hours of a halt would do.
	{"programs/member/member.go", "keys := cfg.Keys\n\tnc.Member =",
		"nc.StuckAfter, _ = time.ParseDuration(os.Getenv(\"IMPATIENT\"))\nkeys := cfg.Keys\nnc.Member ="},
	{"programs/member/member.go", "import (", "import (\n\"os\""},
}

// TestBadBuild follows "After a bad build" in the runbook. The scripts take their commands from that page.
func TestBadBuild(t *testing.T) {
	testtier.Soak(t)
	harness.Uses(t)
	t.Setenv("BAD_NODE", buildBadNode(t))
	section := harness.Section(t, "../../docs/guides/runbook.md", "## After a bad build")
	t.Setenv("RUNBOOK", strings.Join(harness.Lines(harness.Blocks(section, "sh")...), "\n"))
	for _, name := range []string{"one", "split", "long-split", "quorum", "keep"} {
		t.Run(name, func(t *testing.T) { runLost(t, "bad-build.sh", "bad-build-"+name+".sh") })
	}
}

// buildBadNode compiles quorate-node with badEdits in an overlay, and returns its path.
func buildBadNode(t *testing.T) string {
	dir, replace := t.TempDir(), map[string]string{}
	for _, e := range badEdits {
		path := testkit.Must(filepath.Abs(filepath.Join("..", "..", e.file)))
		source, edited := replace[path]
		if !edited {
			source, replace[path] = path, filepath.Join(dir, filepath.Base(path))
		}
		text := string(testkit.Must(os.ReadFile(source)))
		if n := strings.Count(text, e.from); n != 1 {
			t.Fatalf("%s must contain this text once, but contains it %d times: %s", e.file, n, e.from)
		}
		testkit.Check(t, os.WriteFile(replace[path], []byte(strings.Replace(text, e.from, e.to, 1)), 0o600))
	}
	overlay, program := filepath.Join(dir, "overlay.json"), filepath.Join(dir, "quorate-node")
	testkit.Check(t, os.WriteFile(overlay, testkit.Must(json.Marshal(map[string]any{"Replace": replace})), 0o600))
	t.Setenv("GOFLAGS", os.Getenv("GOFLAGS")+" -overlay="+overlay)
	testkit.Check(t, harness.Build("quorate-node", program))
	return program
}
