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
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
)

const memberGuide = "../../docs/guides/member/README.md"

// TestWalkThrough follows docs/guides/member/README.md, with each organisation in its own network namespace. The
// Chinese page must have the same commands.
func TestWalkThrough(t *testing.T) {
	t.Parallel()
	page := string(testkit.Must(os.ReadFile(memberGuide)))
	chinese := string(testkit.Must(os.ReadFile(strings.TrimSuffix(memberGuide, "md") + "zh-CN.md")))
	if !slices.Equal(harness.Blocks(page, "sh"), harness.Blocks(chinese, "sh")) {
		t.Error("the Chinese page has other commands")
	}
	w := newIsolatedWalkThrough(t)
	w.follow(page)
	w.run("new-cells", "quorate cert verify --published-only dev1/cert.pem")
	w.run("ca-a", "grep 'member-set 4' policy")
}

// TestChannelsGuide follows docs/guides/member/channels.md, with each organisation in its own network namespace.
func TestChannelsGuide(t *testing.T) {
	t.Parallel()
	testtier.Peer(t, "openssl")
	w := newIsolatedWalkThrough(t)
	founding := harness.Blocks(string(testkit.Must(os.ReadFile(memberGuide))), "sh")[0]
	w.runBlock(strings.Replace(founding, "quorate init ca", "quorate init ca --vendor", 1))
	w.must("ca-a", `quorate device new --org ca-a --serial CA-A-1 --dns 1.ca-a.example --out dev
		quorate cert submit --signer ca/offline/line.key dev/cert.pem`)
	for _, host := range []string{"op-one", "op-two"} {
		w.copy(filepath.Join(w.dir("ca-a"), "ca/state/policy"), w.dir(host))
		w.copy(filepath.Join(w.dir("ca-a"), "dev/cert.pem"), w.dir(host))
		w.must(host, `openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout tls.key -out tls.pem \
			-subj /CN=`+host+` -addext subjectAltName=DNS:`+host+`.example`)
		w.exports[host] = "export SSL_CERT_FILE=roots.pem; "
	}
	w.must("switch", "cat ../op-*/tls.pem | tee ../op-one/roots.pem >../op-two/roots.pem")
	w.follow(string(testkit.Must(os.ReadFile("../../docs/guides/member/channels.md"))))

	w.run("op-two", "quorate channel readers --node https://op-two.example:8450")
	out := w.must("op-two", "QUORATE_READER= quorate org list 2>&1 || true")
	if !strings.Contains(out, "reader-credential") {
		t.Errorf("a stranger reads the channel:\n%s", out)
	}
}

// newIsolatedWalkThrough returns a reader whose machines each have a network namespace.
func newIsolatedWalkThrough(t *testing.T) *walkThrough {
	harness.Uses(t)
	for _, peer := range []string{"ip", "unshare", "nsenter"} {
		testtier.Peer(t, peer)
	}
	if os.Geteuid() != 0 {
		testtier.Missing(t, "root, for network namespaces")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	t.Cleanup(cancel)
	w := &walkThrough{t: t, ctx: ctx, root: t.TempDir(), exports: map[string]string{}}
	w.isolate()
	return w
}

// follow does what the page says.
func (w *walkThrough) follow(page string) {
	for _, step := range harness.Steps(page) {
		switch {
		case step.Block != "":
			w.runBlock(step.Block)
		case step.Text != "":
			w.check(os.WriteFile(filepath.Join(w.dir(step.Machine), step.Path), []byte(step.Text), 0o644))
		default:
			for _, to := range step.Recipients {
				w.copy(filepath.Join(w.dir(step.Machine), step.Path), filepath.Join(w.dir(to), step.Into))
			}
		}
	}
}

// walkThrough is the state of a reader who follows the page.
type walkThrough struct {
	t           *testing.T
	ctx         context.Context
	root        string
	index       string // log index of the last proposal
	fingerprint string // of the newest trust policy
	keys        string // the fingerprint of the last application

	enter   map[string][]string  // the words that run a command on a machine that has its own network
	daemons map[string]*exec.Cmd // the last program that start ran on each machine
	exports map[string]string    // the export commands that the page has run on each machine
}

// dir returns the working directory of a machine.
func (w *walkThrough) dir(machine string) string {
	dir := filepath.Join(w.root, machine)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		w.t.Fatal(err)
	}
	return dir
}

// runBlock runs a block of commands. A comment after a command says what the reader waits for.
func (w *walkThrough) runBlock(block string) {
	var machine string
	for _, line := range harness.Lines(block) {
		line = strings.NewReplacer("INDEX", w.index, "FINGERPRINT", w.fingerprint, "KEYS", w.keys).Replace(line)
		if name, ok := strings.CutPrefix(line, "# on "); ok {
			machine = name
		} else if strings.HasPrefix(line, "export ") {
			w.exports[machine] += line + "; "
		} else if command, ok := strings.CutSuffix(line, "# exits with 1"); ok {
			w.must(machine, command+" && exit 2; test $? = 1")
		} else if line == "kill %1" {
			w.stop(machine)
		} else if command, ok := strings.CutSuffix(line, " &"); ok {
			w.start(machine, command)
			// An applicant's node is not ready before the vote.
			if found, _ := filepath.Glob(filepath.Join(w.dir(machine), "*", "application")); len(found) == 0 {
				w.await(machine, "ready ")
			}
		} else if command, wanted, ok := strings.Cut(line, "# until it shows "); ok {
			w.must(machine, "until "+command+" >shown && grep -q "+wanted+" shown; do sleep 0.2; done")
			w.note(w.must(machine, "cat shown"))
		} else {
			w.note(w.run(machine, line))
		}
	}
}

// note takes the values of the page's placeholders from a command's output.
func (w *walkThrough) note(out string) {
	for value, pattern := range map[*string]string{
		&w.fingerprint: `(?m)^member set .* fingerprint (\w+)`,
		&w.keys:        `(?m)^  [\w-]+=(\w{64})$`,
		&w.index:       `(?m)^proposed\D+(\d+)`,
	} {
		if m := regexp.MustCompile(pattern).FindStringSubmatch(out); m != nil {
			*value = m[1]
		}
	}
}

func (w *walkThrough) command(machine, line string) *exec.Cmd {
	return w.shell(w.ctx, machine, "exec "+line)
}

// shell returns a command that runs a script in a machine's directory.
func (w *walkThrough) shell(ctx context.Context, machine, script string) *exec.Cmd {
	words := slices.Concat(w.enter[machine], []string{
		"bash", "-euo", "pipefail", "-c", "cd \"$0\"; " + w.exports[machine] + script, w.dir(machine),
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

// stop stops a machine's daemon, and empties its log.
func (w *walkThrough) stop(machine string) {
	w.check(w.daemons[machine].Process.Signal(os.Interrupt))
	w.check(w.daemons[machine].Wait())
	w.check(os.Truncate(filepath.Join(w.root, machine+".log"), 0))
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
