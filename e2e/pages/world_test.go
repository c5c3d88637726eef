//go:build e2e

package pages

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/quorate-pki/quorate/e2e/harness"
	"github.com/quorate-pki/quorate/internal/freeport"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/programs/installation"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m, "quorate", "quorate-scenarios")) }

// A world is an admin's directory, in which a shell runs commands.
type world struct {
	t   *testing.T
	dir string
}

func newWorld(t *testing.T) *world {
	harness.Uses(t)
	testtier.Peer(t, "bash")
	testtier.Peer(t, "jq")
	return &world{t, t.TempDir()}
}

// alone starts the installation "corp", with further flags of "quorate init". Its keys are in corp/offline.
func alone(t *testing.T, flags string) (*world, *process) {
	w := newWorld(t)
	w.run("quorate init corp --dns corp.example --host localhost --port %d %s",
		testkit.Must(freeport.Range(installation.PortCount)), flags)
	daemon := w.start("quorate serve --config corp/quorate.json")
	testkit.Eventually(t, "a ready daemon", func() bool {
		return w.command("quorate serve --config corp/quorate.json --probe").Run() == nil
	})
	return w, daemon
}

// consortium starts "quorate up" in q, with further flags. Later commands use q/env.
func consortium(t *testing.T, flags string) *world {
	w := newWorld(t)
	w.start("quorate up --dir q --listen 127.0.0.1:0 " + flags).await(`(?m)^console `)
	return w
}

func (w *world) path(name string) string { return filepath.Join(w.dir, name) }

func (w *world) command(script string) *exec.Cmd {
	cmd := exec.Command("bash", "-euo", "pipefail", "-c", "[ ! -e q/env ] || . q/env\n"+script)
	cmd.Dir = w.dir
	cmd.Env = append(os.Environ(), "HOME="+w.dir, "XDG_CONFIG_HOME="+w.path(".config"),
		"QUORATE_CONFIG="+w.path(".config/quorate/config.json"), "BROWSER=true")
	return cmd
}

// run runs a script that must succeed, and returns its standard output without the surrounding space.
func (w *world) run(format string, args ...any) string {
	w.t.Helper()
	var stderr strings.Builder
	cmd := w.command(fmt.Sprintf(format, args...))
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		w.t.Fatalf("%s: %v\n%s%s", cmd.Args[len(cmd.Args)-1], err, out, &stderr)
	}
	return strings.TrimSpace(string(out))
}

// A process runs until the test ends.
type process struct {
	t     *testing.T
	cmd   *exec.Cmd
	ended chan struct{}

	mu     sync.Mutex
	output strings.Builder
}

// start starts one command.
func (w *world) start(line string) *process {
	p := &process{t: w.t, cmd: w.command("exec env " + line), ended: make(chan struct{})}
	p.cmd.Stdout, p.cmd.Stderr = p, p
	testkit.Check(w.t, p.cmd.Start())
	go func() {
		_ = p.cmd.Wait()
		close(p.ended)
	}()
	w.t.Cleanup(func() {
		if p.stop(); w.t.Failed() {
			text := p.text()
			w.t.Logf("%s:\n%s", line, text[max(0, len(text)-3000):])
		}
	})
	return p
}

func (p *process) stop() {
	_ = p.cmd.Process.Signal(syscall.SIGTERM)
	<-p.ended
}

func (p *process) Write(data []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.output.Write(data)
}

func (p *process) text() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.output.String()
}

// await returns the first match of a pattern in the output.
func (p *process) await(pattern string) (match string) {
	p.t.Helper()
	testkit.Eventually(p.t, pattern, func() bool {
		select {
		case <-p.ended:
			p.t.Fatalf("%s has ended", p.cmd)
		default:
		}
		match = regexp.MustCompile(pattern).FindString(p.text())
		return match != ""
	})
	return match
}
