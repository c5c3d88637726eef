//go:build e2e

package scripts

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/e2e/harness"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
)

// TestReadme runs the README's consortium in one shell, as a new user would. Every command must succeed, and a comment
// after a command must appear in its output. The Chinese README must have the same commands.
func TestReadme(t *testing.T) {
	testtier.Peer(t, "curl")
	testtier.Peer(t, "jq")
	followPages(t, quickStart(t, "../../README.md", "## Try a consortium"),
		quickStart(t, "../../README.zh-CN.md", "## 试用联盟"))
}

// TestGettingStarted does the same for the tutorial.
func TestGettingStarted(t *testing.T) {
	const page = "../../docs/getting-started"
	followPages(t, quickStart(t, page+".md", "# Getting started"), quickStart(t, page+".zh-CN.md", "# 入门"))
}

// TestReadmeLength keeps both READMEs short enough to read at once.
func TestReadmeLength(t *testing.T) {
	for _, name := range []string{"README.md", "README.zh-CN.md"} {
		text := string(testkit.Must(os.ReadFile("../../" + name)))
		if lines := strings.Count(text, "\n"); lines > 200 {
			t.Errorf("%s has %d lines, want at most 200; move details to a guide", name, lines)
		}
	}
}

// TestWhitePaper runs the command for each chapter of the white paper. The gate has other tests for each demo.
func TestWhitePaper(t *testing.T) {
	testtier.Soak(t)
	bin := t.TempDir()
	testkit.Check(t, harness.Build("quorate-scenarios", filepath.Join(bin, "quorate-scenarios")))
	script := fmt.Sprintf("PATH='%s':$PATH\n", bin) + quickStart(t, "../../docs/white-paper.md", "## The commands")
	followPages(t, script, script)
}

// TestUpStartsQuietly starts new and existing consortiums, which must log nothing. The members of an overloaded machine
// rightly warn of each other, so the gate has only TestCallBeforeTheOrdererRuns and TestNoticesForANewOperator.
func TestUpStartsQuietly(t *testing.T) {
	testtier.Soak(t)
	const script = `
for dir in a a a b b b c d; do
	quorate up --listen 127.0.0.1:0 --dir $dir 2>warnings &
	until [ -f $dir/env ]; do kill -0 $!; sleep 0.2; done
	if grep . warnings; then exit 1; fi
	kill $!
	wait $!
done
trap - EXIT`
	followPages(t, script, script)
}

// TestPhonesGuide runs the guide's examples against the test double of quorate up.
func TestPhonesGuide(t *testing.T) {
	testtier.Peer(t, "curl")
	testtier.Peer(t, "jq")
	script := quickStart(t, "../../docs/guides/operator/phones.md", "## Try it")
	followPages(t, script, script)
}

// TestAccessGuide runs the commands of the guide to operators, groups and people without a number.
func TestAccessGuide(t *testing.T) {
	testtier.Peer(t, "jq")
	script := quickStart(t, "../../docs/guides/operator/access.md", "# Decide who may sign in to an app")
	followPages(t, script, script)
}

// followPages runs a page's script, and checks that the script of its translation is the same.
func followPages(t *testing.T, script, chinese string) {
	harness.Uses(t)
	bash := testtier.Peer(t, "bash")
	testtier.Peer(t, "openssl")
	if chinese != script {
		t.Errorf("the commands differ.\nEnglish:\n%s\nChinese:\n%s", script, chinese)
	}

	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, bash, "-eux", "-c", "trap 'kill $(jobs -p); wait' EXIT\n"+script)
	cmd.Dir = t.TempDir()
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
}

// quickStart is like scriptOf, and makes "quorate up" listen on free ports.
func quickStart(t *testing.T, file, heading string) string {
	t.Helper()
	return strings.ReplaceAll(scriptOf(t, file, heading), "quorate up ", "quorate up --listen 127.0.0.1:0 ")
}

// scriptOf turns the shell blocks under a heading into a script. A comment after a command must appear in its output.
// It leaves out "go install", because TestMain has put quorate in $PATH.
func scriptOf(t *testing.T, file, heading string) string {
	t.Helper()
	var script strings.Builder
	for _, line := range harness.Lines(harness.Blocks(harness.Section(t, file, heading), "sh")...) {
		command, want, _ := strings.Cut(line, " # ")
		switch {
		case strings.HasPrefix(command, "go install "):
		case want != "":
			fmt.Fprintf(&script, "out=$(%s)\ngrep -qF '%s' <<<\"$out\"\n", command, want)
		default:
			fmt.Fprintln(&script, command)
		}
	}
	if script.Len() == 0 {
		t.Fatalf("%s has no commands under %q", file, heading)
	}
	return script.String()
}
