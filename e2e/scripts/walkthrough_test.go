//go:build e2e

package scripts

import (
	"bytes"
	"context"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/e2e/harness"
	"github.com/quorate-pki/quorate/internal/freeport"
)

// TestWalkThrough follows docs/guides/member/README.md, with a directory for each machine. It runs the page's commands,
// writes its JSON file and copies the files that it lists. Only the addresses, INDEX and FINGERPRINT are replaced.
func TestWalkThrough(t *testing.T) {
	harness.Uses(t)
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	t.Cleanup(cancel)
	w := &walkThrough{t: t, ctx: ctx, root: t.TempDir()}
	w.follow(pageWithFreePorts(t, memberGuide))
}

const memberGuide = "../../docs/guides/member/README.md"

// follow does what the page says.
func (w *walkThrough) follow(page string) {
	t := w.t
	written := 0
	for _, step := range harness.Steps(page) {
		switch {
		case step.Block != "":
			w.runBlock(step.Block)
		case step.Text != "":
			written++
			w.check(os.WriteFile(filepath.Join(w.dir(step.Machine), step.Path), []byte(step.Text), 0o644))
		default:
			for _, to := range step.Recipients {
				w.copy(filepath.Join(w.dir(step.Machine), step.Path), filepath.Join(w.dir(to), step.Into))
			}
		}
	}
	if w.commands > 25 || written != 1 {
		t.Errorf("the page has %d commands and %d hand-written files, want at most 25 and exactly 1",
			w.commands, written)
	}
	w.run("new-cells",
		"quorate cert verify --receipt dev1/cert.pem.tlog-proof --published-only dev1/cert.pem")
}

// pageWithFreePorts returns a page with each address of a member replaced by a free one on this machine.
func pageWithFreePorts(t *testing.T, path string) string {
	page, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	free, err := freeport.Find(8)
	if err != nil {
		t.Fatal(err)
	}
	replaced := map[string]string{}
	return regexp.MustCompile(`ca-[a-d]\.example:844[01]`).ReplaceAllStringFunc(string(page),
		func(address string) string {
			if replaced[address] == "" {
				replaced[address], free = free[0], free[1:]
			}
			return replaced[address]
		})
}

// walkThrough is the state of a reader who follows the page.
type walkThrough struct {
	t           *testing.T
	ctx         context.Context
	root        string
	commands    int    // commands taken from the page so far
	index       string // log index of the proposal
	fingerprint string // of the trust policy, as the first command printed it

	enter   map[string][]string  // the words that run a command on a machine that has its own network
	daemons map[string]*exec.Cmd // the last program that start ran on each machine
}

// dir returns the working directory of a machine.
func (w *walkThrough) dir(machine string) string {
	dir := filepath.Join(w.root, machine)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		w.t.Fatal(err)
	}
	return dir
}

// runBlock runs a block of commands, and waits until the nodes that it started are ready.
func (w *walkThrough) runBlock(block string) {
	var machine string
	var started []string
	for line := range strings.Lines(strings.ReplaceAll(block, "\\\n", "")) {
		line = strings.TrimSpace(line)
		if name, ok := strings.CutPrefix(line, "# on "); ok {
			machine = name
			continue
		}
		command, background := strings.CutSuffix(line, " &")
		if machine == "" || !strings.HasPrefix(command, "quorate ") || strings.ContainsAny(command, ";&|$`<>") ||
			strings.Contains(command, "..") {
			w.t.Fatalf("%q is not a single quorate command on one machine", line)
		}
		w.commands++
		if !background {
			out := w.run(machine, strings.NewReplacer("INDEX", w.index, "FINGERPRINT", w.fingerprint).Replace(command))
			m := regexp.MustCompile(`(?m)^fingerprint +(\w+)`).FindStringSubmatch(out)
			if m != nil && w.fingerprint == "" {
				w.fingerprint = m[1]
			}
			if m := regexp.MustCompile(`(?mi)^proposed\D+(\d+)`).FindStringSubmatch(out); m != nil && w.index == "" {
				w.index = m[1]
			}
			continue
		}
		w.start(machine, command)
		if started = append(started, machine); len(started) == 1 {
			w.await(machine,
				"starting: waiting for a quorum (unreachable: ca-b, ca-c, ca-d; at least 2 of them must return)")
		}
	}
	for _, machine := range started {
		w.await(machine, "ready http")
	}
}

func (w *walkThrough) command(machine, line string) *exec.Cmd {
	return w.shell(w.ctx, machine, "exec "+line)
}

// shell returns a command that runs a script in a machine's directory.
func (w *walkThrough) shell(ctx context.Context, machine, script string) *exec.Cmd {
	words := slices.Concat(w.enter[machine], []string{
		"bash", "-euo", "pipefail", "-c", "cd \"$0\"; " + script, w.dir(machine),
	})
	cmd := exec.CommandContext(ctx, words[0], words[1:]...)
	cmd.Env = append(cmd.Environ(), "QUORATE_CONFIG="+filepath.Join(w.root, machine+".contexts", "config.json"))
	cmd.WaitDelay = time.Second
	return cmd
}

func (w *walkThrough) run(machine, line string) string {
	out, err := w.command(machine, line).CombinedOutput()
	if err != nil {
		w.t.Fatalf("%s: %s: %v\n%s", machine, line, err, out)
	}
	w.t.Logf("%s: %s\n%s", machine, line, out)
	return string(out)
}

// start runs a daemon until the test ends. Its output goes to the machine's log file.
func (w *walkThrough) start(machine, line string) {
	log, err := os.OpenFile(filepath.Join(w.root, machine+".log"), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644)
	if err != nil {
		w.t.Fatal(err)
	}
	defer log.Close()
	cmd := w.command(machine, line)
	cmd.Stdout, cmd.Stderr = log, log
	if err := cmd.Start(); err != nil {
		w.t.Fatal(err)
	}
	if w.daemons == nil {
		w.daemons = map[string]*exec.Cmd{}
	}
	w.daemons[machine] = cmd
	w.t.Cleanup(func() { _ = cmd.Wait() }) // The test's context has ended by then, which kills the node.
}

// await waits until a machine's log file contains text.
func (w *walkThrough) await(machine, text string) {
	for {
		log, _ := os.ReadFile(filepath.Join(w.root, machine+".log"))
		if bytes.Contains(log, []byte(text)) {
			return
		}
		select {
		case <-time.After(20 * time.Millisecond):
		case <-w.ctx.Done():
			w.t.Fatalf("%s did not print %q:\n%s", machine, text, log)
		}
	}
}

// copy copies the files and directories that match pattern into dir. It fails if any of them holds a private key.
func (w *walkThrough) copy(pattern, dir string) {
	sources, _ := filepath.Glob(pattern)
	if len(sources) == 0 {
		w.t.Fatalf("nothing matches %s", pattern)
	}
	for _, source := range sources {
		err := filepath.WalkDir(source, func(path string, _ fs.DirEntry, err error) error {
			if data, _ := os.ReadFile(path); bytes.Contains(data, []byte("PRIVATE KEY")) {
				w.t.Errorf("the private key %s leaves its machine", path)
			}
			return err
		})
		if err != nil {
			w.t.Fatal(err)
		}
		if out, err := exec.Command("cp", "-r", source, dir+"/").CombinedOutput(); err != nil {
			w.t.Fatalf("%v\n%s", err, out)
		}
	}
}
