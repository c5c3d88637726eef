//go:build e2e

// Package changes_test checks that a running service follows changes of its organisation, and that it says when it
// cannot issue. It runs the real binary, lego and curl.
package changes_test

import (
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/e2e/harness"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/programs/installation"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m, "quorate")) }

// prelude defines what the scripts share. The ports are those that "quorate init --port $PORT" takes.
const prelude = `
HTTP=http://localhost:$((PORT + 2)) HTTPS=https://localhost:$((PORT + 3))
GOVERNANCE=--signer=corp/offline/governance.key ADMIN=--signer=corp/offline/admin.key

# enrol NAME gets a certificate from lego, with a new credential.
enrol() {
	quorate authority credential add --allow "$1" --json >credential.json || return
	LEGO_CA_CERTIFICATES=corp/root.pem lego --server "$HTTPS/acme/directory" --accept-tos --email "admin@$1" --eab \
		--kid "$(jq -r .id credential.json)" --hmac "$(jq -r .secret credential.json)" --http --domains "$1" run
}

# probe PATH prints the answer of the service and its status code.
probe() { curl -s -w '%{http_code}' "$HTTP$1" | tr -d '\n'; }
`

// A shell runs scripts in a directory of its own.
type shell struct {
	t   *testing.T
	dir string
	env []string
}

func newShell(t *testing.T) *shell {
	t.Parallel()
	harness.Uses(t)
	for _, peer := range []string{"bash", "curl", "jq", "lego"} {
		testtier.Peer(t, peer)
	}
	var port int
	testkit.Eventually(t, "a range of ports is free", func() bool {
		var err error
		port, err = installation.ChoosePort(20000 + 10*rand.N(1000)) // These lie below the ephemeral ports.
		return err == nil
	})
	dir := t.TempDir()
	return &shell{t, dir, append(os.Environ(),
		"PORT="+strconv.Itoa(port), "QUORATE_CONFIG="+filepath.Join(dir, "contexts.json"))}
}

func (s *shell) command(script string) *exec.Cmd {
	cmd := exec.Command("bash", "-e", "-c", prelude+script)
	cmd.Dir, cmd.Env = s.dir, s.env
	return cmd
}

// run runs a script, which must succeed. Its output must match the pattern.
func (s *shell) run(script, pattern string) {
	s.t.Helper()
	if out, err := s.command(script).CombinedOutput(); err != nil || !regexp.MustCompile(pattern).Match(out) {
		s.t.Fatalf("%s\nended with %v, and should match %s:\n%s", script, err, pattern, out)
	}
}

// refused runs a command, which must fail with an output that matches the pattern.
func (s *shell) refused(command, pattern string) {
	s.t.Helper()
	s.run("if "+command+"; then exit 1; fi", pattern)
}

// await repeats a script until it succeeds and its output matches the pattern.
func (s *shell) await(script, pattern string) {
	s.t.Helper()
	for deadline := time.Now().Add(2 * time.Minute); time.Now().Before(deadline); time.Sleep(100 * time.Millisecond) {
		if out, err := s.command(script).CombinedOutput(); err == nil && regexp.MustCompile(pattern).Match(out) {
			return
		}
	}
	s.run(script, pattern)
}

// start runs a daemon until the test ends, and waits for its line "ready". Its output goes to the file log.
func (s *shell) start(command, log string) {
	s.t.Helper()
	cmd := s.command("exec " + command + " >" + log + " 2>&1")
	testkit.Check(s.t, cmd.Start())
	s.t.Cleanup(func() {
		testkit.Check(s.t, cmd.Process.Signal(syscall.SIGTERM))
		if err := cmd.Wait(); err != nil || s.t.Failed() {
			s.t.Errorf("%s ended with %v:\n%s", command, err, testkit.Must(os.ReadFile(filepath.Join(s.dir, log))))
		}
	})
	s.await("cat "+log, `(?m)^ready `)
}

// startAlone creates the folder corp with "quorate init", and serves it. It saves the issuing CA in issuer.pem.
func startAlone(t *testing.T) *shell {
	s := newShell(t)
	s.run("quorate init corp --dns corp.example --host localhost --port $PORT", "")
	s.start("quorate serve --config corp/quorate.json", "serve.log")
	s.run("curl -fsS $HTTP/ca/chain.pem | sed /END/q >issuer.pem", "")
	return s
}
