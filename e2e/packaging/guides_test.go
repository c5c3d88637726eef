//go:build e2e && linux

package packaging

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/e2e/harness"
)

// These pages have the commands that the tests run.
const (
	ceremonyGuide = "../../docs/guides/member/README.md"
	nodeGuide     = "../../docs/guides/member/node.md"
	startGuide    = "../../docs/guides/start.md"
	replicaGuide  = "../../docs/guides/replica.md"
	packageGuide  = "../../deploy/README.md"
	chartsGuide   = "../../deploy/helm/README.md"
)

// commands returns the shell commands under a heading of a page.
func commands(t *testing.T, page, heading string) []string {
	t.Helper()
	lines := harness.Lines(harness.Blocks(harness.Section(t, page, heading), "sh")...)
	if len(lines) == 0 {
		t.Fatalf("%s has no commands under %q", page, heading)
	}
	return lines
}

// command returns the first of those commands that has a prefix.
func command(t *testing.T, page, heading, prefix string) string {
	t.Helper()
	for _, line := range commands(t, page, heading) {
		if strings.HasPrefix(line, prefix) {
			return line
		}
	}
	t.Fatalf("%s has no command %q under %q", page, prefix, heading)
	return ""
}

// initCommand returns the command with which the guide for one organisation creates the folder "corp".
func initCommand(t *testing.T) string {
	return command(t, startGuide, "## Get the first certificate", "quorate init ")
}

// ceremony returns a script for the numbered steps first to last of the founding ceremony. It needs testdata/common.sh.
func ceremony(t *testing.T, first, last int) string {
	_, text, found := strings.Cut(string(read(t, ceremonyGuide)), fmt.Sprintf("\n## %d. ", first))
	if !found {
		t.Fatalf("%s has no step %d", ceremonyGuide, first)
	}
	text, _, _ = strings.Cut(text, fmt.Sprintf("\n## %d. ", last+1))
	placeholders := strings.NewReplacer("FINGERPRINT", "$(printed_fingerprint)", "INDEX", "$(printed_index)")

	var script strings.Builder
	for _, step := range harness.Steps(text) {
		if step.Text != "" {
			fmt.Fprintf(&script, "on %s 'cat >%s' <<'END'\n%sEND\n", step.Machine, step.Path, step.Text)
		}
		for _, to := range step.Recipients {
			fmt.Fprintf(&script, "send %s '%s' %s %s\n", step.Machine, step.Path, to, step.Into)
		}
		var machine string
		for _, line := range harness.Lines(step.Block) {
			if name, ok := strings.CutPrefix(line, "# on "); ok {
				machine = name
			} else if command, ok := strings.CutSuffix(line, " &"); ok {
				fmt.Fprintf(&script, "start %s %q\n", machine, command)
			} else {
				fmt.Fprintf(&script, "on %s %q\n", machine, placeholders.Replace(line))
			}
		}
	}
	return script.String()
}

// machines is a directory with the working directory of each machine, as testdata/common.sh expects it.
type machines struct {
	t   *testing.T
	dir string
}

// newMachines also copies deploy/helm, because Helm writes into the charts.
func newMachines(t *testing.T) machines {
	m := machines{t, t.TempDir()}
	run(t, "cp", "-r", "--parents", "deploy/helm", m.dir)
	t.Setenv("HOME", m.dir)
	t.Setenv("PATH", filepath.Dir(helm(t))+":"+os.Getenv("PATH"))
	return m
}

// try runs a script that can use the functions of testdata/common.sh. If that fails, the error has its output.
func (m machines) try(script string) (string, error) {
	cmd := exec.CommandContext(m.t.Context(), "bash", "-euo", "pipefail", "-c", ". testdata/common.sh\n"+script)
	cmd.Env, cmd.WaitDelay = append(os.Environ(), "MACHINES="+m.dir), time.Second
	out, err := cmd.CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s", script, err, out)
	}
	return string(out), nil
}

// must is like try, for a script that has to succeed.
func (m machines) must(script string) string {
	m.t.Helper()
	out, err := m.try(script)
	if err != nil {
		m.t.Fatal(err)
	}
	return out
}

// on returns a script that runs a command in a machine's directory. The machine has the charts in deploy/helm.
func on(machine, command string) string {
	command = "[ -e deploy ] || ln -s ../deploy .; " + command
	return fmt.Sprintf("on %s '%s'", machine, strings.ReplaceAll(command, "'", `'\''`))
}
