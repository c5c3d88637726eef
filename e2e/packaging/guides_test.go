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
	foundingGuide = "../../docs/guides/member/README.md"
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

// founding returns a script that follows the guide from four empty machines to a vendor's first certificate. It needs
// testdata/common.sh, and leaves the members' daemons running.
func founding(t *testing.T) string {
	placeholders := strings.NewReplacer(
		"FINGERPRINT", "$(printed_fingerprint)", "KEYS", "$(printed_keys)", "INDEX", "$(printed_index)")
	var script strings.Builder
	for _, step := range harness.Steps(string(read(t, foundingGuide))) {
		for _, to := range step.Recipients {
			fmt.Fprintf(&script, "send %s '%s' %s %s\n", step.Machine, step.Path, to, step.Into)
		}
		var machine string
		for _, line := range harness.Lines(step.Block) {
			line, wanted, waits := strings.Cut(placeholders.Replace(line), "# until it shows ")
			if name, ok := strings.CutPrefix(line, "# on "); ok {
				machine = name
			} else if command, ok := strings.CutSuffix(line, " &"); ok {
				fmt.Fprintf(&script, "start %s %s\n", machine, quote(command))
				// An applicant's node is not ready before the vote.
				fmt.Fprintf(&script, "compgen -G $MACHINES/%s/'*/application' || await %[1]s\n", machine)
			} else if waits {
				fmt.Fprintf(&script, "eventually shows %s %s %s\n", wanted, machine, quote(line))
			} else {
				fmt.Fprintf(&script, "on %s %s\n", machine, quote(line))
			}
		}
	}
	return script.String()
}

// quote makes a text one word of a shell script.
func quote(text string) string { return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'" }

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
	return "on " + machine + " " + quote("[ -e deploy ] || ln -s ../deploy .; "+command)
}
