//go:build e2e

// Package slicing tests slice links from the outside, with the quorate binary and real peers.
package slicing

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/e2e/harness"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/programs/devnet/roaming"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m, "quorate")) }

// A world has four members and three operators, each with a CA that openssl made. Operator two is the home network.
type world struct {
	t       *testing.T // the running subtest
	dir     string
	core    string // the address of what is behind the gates
	up      *process
	home    *process // operator two's gate
	visited *process // operator one's gate, which sends to home
}

func newWorld(t *testing.T) *world {
	harness.Uses(t)
	for _, peer := range []string{"bash", "openssl", "curl"} {
		testtier.Peer(t, peer)
	}
	w := &world{t: t, dir: testkit.Must(os.MkdirTemp("", "slicing"))} // t.TempDir is too long for sockets
	t.Cleanup(func() { os.RemoveAll(w.dir) })
	core := testkit.Must(roaming.StartCore())
	t.Cleanup(func() { core.Stop() })
	w.core = core.Addr
	for _, name := range []string{"prelude.sh", "nginx.sh", "haproxy.sh"} {
		w.write(name, testkit.Must(os.ReadFile(filepath.Join("testdata", name))))
	}
	genesis := testkit.Must(bootstrap.ReadGenesisFile("", 4))
	for _, o := range genesis.Organisations {
		if o.Name == "op-two" {
			o.Name, o.LegalName, o.PLMNs, o.DNSSuffixes, o.NumberRanges = "op-three", "Operator Three",
				[]string{"001-03"}, nil, nil
			genesis.Organisations = append(genesis.Organisations, o)
		}
	}
	w.write("genesis.json", testkit.Must(json.Marshal(genesis)))
	w.up = w.spawn("exec quorate up --dir q --genesis genesis.json --listen 127.0.0.1:0")
	w.up.await(t, `(?m)^ready`)
	var wg sync.WaitGroup
	for _, name := range []string{"one", "two", "three"} {
		wg.Go(func() {
			if out, err := w.try(strings.ReplaceAll(`as NAME; openssl pkey -in $KEYS/service.key -pubout -out NAME.pub
				for role in anchor link; do quorate contract appoint $ADMINS --role $role slicing NAME.pub; done
				new_ca NAME; sepp NAME NAME $N; publish NAME NAME`, "NAME", name)); err != nil {
				t.Errorf("setting up operator %s: %v\n%s", name, err, out)
			}
		})
	}
	if wg.Wait(); t.Failed() {
		t.FailNow()
	}
	w.run("cp one.chain gate-one.chain; cp one.key gate-one.key; cp two.chain gate-two.chain; cp two.key gate-two.key")
	w.home = w.homeGate("two", "", `"monitor": "127.0.0.1:0"`)
	w.visited = w.start(`as one; gate one gate-one '"outbound": "127.0.0.1:0", "partners": {"001-02": {"address": "` +
		w.home.address + `"}}'`)
	w.visited.address = w.visited.await(t, `outbound=(\S+)`)
	return w
}

// homeGate starts a gate of operator two. A directory other than "two" shares the terms of that one. If nodes
// is not empty, it replaces $QUORATE_NODE. The settings are further members of the configuration.
func (w *world) homeGate(dir, nodes string, settings ...string) *process {
	if dir != "two" {
		w.run(fmt.Sprintf("[ -e %s ] || { mkdir %[1]s; ln -s ../two/terms %[1]s/; }", dir))
	}
	settings = append(settings, `"listen": "127.0.0.1:0"`, `"upstream": "http://`+w.core+`"`)
	p := w.start(fmt.Sprintf("as two; QUORATE_NODE=%s; gate %s gate-two '%s'",
		cmp.Or(nodes, "$QUORATE_NODE"), dir, strings.Join(settings, ", ")))
	p.address = p.await(w.t, `listen=(\S+)`)
	return p
}

func (w *world) path(name string) string { return filepath.Join(w.dir, name) }

func (w *world) write(name string, data []byte) {
	if err := os.WriteFile(w.path(name), data, 0o600); err != nil {
		w.t.Fatal(err)
	}
}

// try runs a script with the functions of testdata/prelude.sh, and returns all its output.
func (w *world) try(script string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 3*harness.Patience)
	defer cancel()
	cmd := exec.CommandContext(ctx, "bash", "-euo", "pipefail", "-c", ". prelude.sh\n"+script)
	cmd.Dir, cmd.WaitDelay = w.dir, time.Second
	if w.home != nil {
		cmd.Env = append(os.Environ(), "GATE="+w.home.address)
	}
	out, err := cmd.CombinedOutput()
	return strings.TrimSpace(string(out)), err
}

// run runs a script that must succeed, and whose output must match the patterns.
func (w *world) run(script string, patterns ...string) string {
	w.t.Helper()
	out, err := w.try(script)
	if err != nil {
		w.t.Fatalf("%s\n%v\n%s", script, err, out)
	}
	for _, pattern := range patterns {
		if !regexp.MustCompile("(?s)" + pattern).MatchString(out) {
			w.t.Fatalf("%s\nthe output does not match %q:\n%s", script, pattern, out)
		}
	}
	return out
}

// until runs a script again and again until its output matches.
func (w *world) until(script, pattern string) {
	w.t.Helper()
	eventually(w.t, pattern, func() string { out, _ := w.try(script); return out })
}

// eventually waits until a text matches, and returns the last group of the match.
func eventually(t *testing.T, pattern string, text func() string) string {
	t.Helper()
	for deadline := time.Now().Add(harness.Patience); ; time.Sleep(10 * time.Millisecond) {
		got := text()
		if m := regexp.MustCompile("(?s)" + pattern).FindStringSubmatch(got); m != nil {
			return m[len(m)-1]
		} else if time.Now().After(deadline) {
			t.Fatalf("this never matched %q:\n%s", pattern, got[max(0, len(got)-3000):])
		}
	}
}

// A process runs until it is stopped or the test that started it ends.
type process struct {
	address string
	stop    func()
	mu      sync.Mutex
	output  bytes.Buffer
}

func (p *process) Write(data []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.output.Write(data)
}

func (p *process) await(t *testing.T, pattern string) string {
	t.Helper()
	return eventually(t, pattern, func() string {
		p.mu.Lock()
		defer p.mu.Unlock()
		return p.output.String()
	})
}

func (w *world) start(script string) *process { return w.spawn(". prelude.sh\n" + script) }

func (w *world) spawn(script string) *process {
	p, cmd := new(process), exec.Command("bash", "-c", script)
	cmd.Dir, cmd.Stdout, cmd.Stderr, cmd.WaitDelay = w.dir, p, p, time.Second
	if err := cmd.Start(); err != nil {
		w.t.Fatal(err)
	}
	p.stop = sync.OnceFunc(func() {
		_ = cmd.Process.Signal(syscall.SIGTERM)
		defer time.AfterFunc(harness.Patience, func() { _ = cmd.Process.Kill() }).Stop()
		_ = cmd.Wait()
	})
	w.t.Cleanup(p.stop)
	return p
}
