//go:build e2e && linux && (amd64 || arm64)

package folder

import (
	"context"
	_ "embed"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/e2e/harness"
	"github.com/quorate-pki/quorate/internal/testkit"
)

//go:embed testdata/shell.sh
var shell string

// The users. The owner of the folder has no privileges.
const (
	root  = 0
	owner = 4242
)

// The folders, as their owner names them.
const (
	corp = "org/corp"
	host = "host"
)

// A world is a machine with its own mounts and ports. All worlds have the same paths, so one can start as a copy of
// another. Only the goroutine that has created a world can use it.
type world struct {
	t       *testing.T
	site    string // has the programs, and the mount point home
	home    string // the owner's working directory
	env     []string
	disks   []string               // the mount points of the file systems that hold the folder
	chosen  map[string]os.FileInfo // the mounts and links that the owner has made, by path
	daemons map[string]func()      // stops the daemon of a folder
}

// newSite builds the program in a directory that every user can read, and returns the directory.
func newSite(t *testing.T) string {
	site := testkit.Must(os.MkdirTemp("/tmp", "quorate-folder-"))
	t.Cleanup(func() { os.RemoveAll(site) })
	testkit.Check(t, os.Chmod(site, 0o755))
	testkit.Check(t, os.Mkdir(filepath.Join(site, "home"), 0o755))
	harness.Uses(t)
	testkit.Check(t, harness.Build("quorate", filepath.Join(site, "quorate")))
	testkit.Check(t, os.Chmod(filepath.Join(site, "quorate"), 0o755))
	return site
}

// newWorld returns a copy of a saved world, or an empty one. It hides the goroutine's earlier world.
func newWorld(t *testing.T, site, saved string) *world {
	harness.Isolate(t)
	w := &world{
		t:       t,
		site:    site,
		home:    filepath.Join(site, "home"),
		chosen:  map[string]os.FileInfo{},
		daemons: map[string]func(){},
	}
	w.env = []string{"PATH=" + site + ":" + os.Getenv("PATH"), "HOME=" + w.home, "TMPDIR=" + w.home, "GOGC=400"}
	w.mount(w.home)
	w.addDisk("org")
	if saved != "" {
		w.copy(saved, w.home)
	}
	t.Cleanup(w.stopAll)
	return w
}

// save stops the daemons, and returns a directory from which newWorld copies this world.
func (w *world) save() string {
	w.stopAll()
	saved := w.t.TempDir()
	w.copy(w.home, saved)
	return saved
}

func (w *world) copy(from, to string) {
	if out, err := exec.Command("cp", "-a", from+"/.", to).CombinedOutput(); err != nil {
		w.t.Fatalf("copying %s: %v\n%s", from, err, out)
	}
}

func (w *world) path(names ...string) string { return filepath.Join(w.home, filepath.Join(names...)) }

// command prepares a script that a user runs.
func (w *world) command(user uint32, script string) *exec.Cmd {
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Minute)
	w.t.Cleanup(cancel)
	cmd := exec.CommandContext(ctx, "bash", "-c", shell+script)
	cmd.Dir = w.home
	cmd.Env = w.env
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Credential: &syscall.Credential{Uid: user, Gid: user},
		Setpgid:    true,
		Pdeathsig:  syscall.SIGKILL,
	}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	return cmd
}

// must runs a script as the owner, and ends the test if it fails.
func (w *world) must(script string) {
	w.t.Helper()
	const trap = `trap 'echo "failed: $BASH_COMMAND" >&2' ERR; `
	if out, err := w.command(owner, trap+script).CombinedOutput(); err != nil {
		w.t.Fatalf("%s: %v\n%s\nThe daemon's log:\n%s", script, err, brief(string(out)), brief(w.log(corp)))
	}
}

// start starts the daemons of those folders that have none, and waits until all are ready.
func (w *world) start(folders ...string) {
	w.t.Helper()
	for _, folder := range folders {
		w.launch(folder)
	}
	for _, folder := range folders {
		w.awaitReady(folder)
	}
}

// launch starts the daemon of a folder, unless it has one.
func (w *world) launch(folder string) {
	if w.daemons[folder] != nil {
		return
	}
	log := testkit.Must(os.Create(w.path(filepath.Base(folder) + ".log")))
	cmd := w.command(owner, "exec quorate serve --config "+folder+"/quorate.json")
	cmd.Stdout, cmd.Stderr = log, log
	testkit.Check(w.t, cmd.Start())
	exited := make(chan struct{})
	go func() {
		fmt.Fprintln(log, "exited:", cmd.Wait())
		log.Close()
		close(exited)
	}()
	w.daemons[folder] = func() {
		_ = cmd.Process.Signal(syscall.SIGTERM) // It may have exited.
		<-exited
	}
}

func (w *world) awaitReady(folder string) {
	w.t.Helper()
	outcome := regexp.MustCompile(`(?m)^(ready|exited)`)
	for range time.Tick(10 * time.Millisecond) { // The command's time limit ends this loop.
		switch outcome.FindString(w.log(folder)) {
		case "ready":
			return
		case "exited":
			w.t.Fatalf("the daemon of %s does not become ready:\n%s", folder, brief(w.log(folder)))
		}
	}
}

func (w *world) stop(folder string) {
	if stop := w.daemons[folder]; stop != nil {
		stop()
		delete(w.daemons, folder)
	}
}

func (w *world) stopAll() {
	for folder := range w.daemons {
		w.stop(folder)
	}
}

// log returns all that the folder's latest daemon has printed.
func (w *world) log(folder string) string {
	text, _ := os.ReadFile(w.path(filepath.Base(folder) + ".log")) // It may never have run.
	return string(text)
}

// brief returns the last lines of a program's output, without routine log lines and the stack traces of a panic.
func brief(text string) string {
	text, _, _ = strings.Cut(text, "\ngoroutine ")
	lines := strings.Split(strings.TrimSpace(text), "\n")
	lines = slices.DeleteFunc(lines, func(line string) bool { return strings.Contains(line, "level=INFO") })
	return strings.Join(lines[max(len(lines)-5, 0):], "\n")
}
