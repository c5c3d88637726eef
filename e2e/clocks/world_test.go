//go:build e2e

package clocks

import (
	"context"
	"crypto/rand"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/daemon/store/storetest"
	"github.com/quorate-pki/quorate/e2e/harness"
	"github.com/quorate-pki/quorate/internal/freeport"
	"github.com/quorate-pki/quorate/internal/testkit"
)

// A world is one deployment.
type world struct {
	t        *testing.T
	dir      string // has a directory for each machine
	env      []string
	machines []*machine
	began    time.Time
}

// A machine has its own directory, contexts, ports and clock.
type machine struct {
	row
	org    string // the name of its organisation, if it has one
	dir    string
	port   int // the first of ten
	clock  harness.Clock
	offset time.Duration

	process *os.Process // nil while the daemon is stopped
	exited  chan struct{}
	oldLog  int      // the length of the daemon's log when the clock was last set
	repairs []string // those that have succeeded
}

func newWorld(t *testing.T, programs string) *world {
	backend := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Location", r.URL.Path+"/"+rand.Text()) // A slice gate expects a new session.
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintln(w, `{"from": "the backend"}`)
	}))
	backend.Config.Protocols = new(http.Protocols)
	backend.Config.Protocols.SetHTTP1(true)
	backend.Config.Protocols.SetUnencryptedHTTP2(true)
	backend.Start()
	t.Cleanup(backend.Close)

	w := &world{t: t, dir: t.ArtifactDir(), began: time.Now()}
	w.env = []string{
		"PATH=" + programs + ":" + os.Getenv("PATH"),
		"WORLD=" + w.dir,
		"TESTDATA=" + testkit.Must(filepath.Abs("testdata")),
		"BACKEND=" + backend.Listener.Addr().String(),
		"DATABASE=" + storetest.Postgres(t),
		"GOGC=400",
	}
	t.Cleanup(func() { w.stop(w.machines...) })
	return w
}

func (w *world) logf(format string, args ...any) {
	w.t.Helper()
	w.t.Logf("%v: %s", time.Since(w.began).Round(time.Second), fmt.Sprintf(format, args...))
}

// add gives a machine its directory and its clock.
func (w *world) add(m *machine) {
	m.dir = filepath.Join(w.dir, m.name)
	testkit.Check(w.t, os.Mkdir(m.dir, 0o700))
	m.clock = harness.Clock(filepath.Join(m.dir, "clock"))
	m.clock.Set(w.t, m.offset)
	settings := fmt.Appendf(nil, "export ORG=%s PORT=%d %s\n", m.org, m.port, m.clock.Env())
	testkit.Check(w.t, os.WriteFile(filepath.Join(m.dir, "env"), settings, 0o600))
	w.machines = append(w.machines, m)
}

// install sets up the machine of a row, and waits until its daemon is ready.
func (w *world) install(r row) {
	m := &machine{row: r, org: r.name, port: testkit.Must(freeport.Range(10))}
	w.add(m)
	w.must(m, "setup_"+m.name)
	if m.daemon == "" {
		return
	}
	w.start(m)
	if m.joins {
		w.must(m, "become_member")
		// The configuration of an operator has its service only from now on.
		w.stop(m)
		w.start(m)
	}
	w.must(m, fmt.Sprintf("within 60 ready; if declare -F configure_%s; then configure_%[1]s; fi", m.name))
}

// replace turns a machine off for ever, and returns an empty one that has its addresses.
func (w *world) replace(r row) *machine {
	lost := w.machine(r.replaces)
	w.stop(lost)
	w.machines = slices.DeleteFunc(w.machines, func(m *machine) bool { return m == lost })
	m := &machine{row: r, org: lost.org, port: lost.port, offset: lost.offset}
	w.add(m)
	w.must(m, "take_files "+lost.name)
	return m
}

func (w *world) machine(name string) *machine {
	return w.machines[slices.IndexFunc(w.machines, func(m *machine) bool { return m.name == name })]
}

// split returns the members that make a quorum of the founder's ledger, and all other machines.
func (w *world) split() (quorum, others []*machine) {
	for _, m := range w.machines {
		if m.quorum {
			quorum = append(quorum, m)
		} else {
			others = append(others, m)
		}
	}
	return quorum, others
}

// command prepares a script that runs on a machine, and ends with all its children when ctx does.
func (w *world) command(ctx context.Context, m *machine, script string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "bash", "-c", `. "$TESTDATA/shell.sh"; enter `+m.name+"\n"+script)
	cmd.Env = w.env
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	return cmd
}

// run runs a script on a machine for at most the given time, and returns all that it has printed.
func (w *world) run(m *machine, script string, limit time.Duration) (string, error) {
	ctx, cancel := context.WithTimeout(w.t.Context(), limit)
	defer cancel()
	out, err := w.command(ctx, m, script).CombinedOutput()
	return string(out), err
}

// must runs a script that the test cannot do without.
func (w *world) must(m *machine, script string) string {
	w.t.Helper()
	out, err := w.run(m, script, 3*time.Minute)
	if err != nil {
		w.t.Fatalf("%s: %s: %v\n%s\nThe log ends with:\n%s", m.name, script, err, tail(out), tail(m.log()))
	}
	return out
}

// start starts the machines' daemons, and does not wait for them.
func (w *world) start(machines ...*machine) {
	for _, m := range machines {
		if m.daemon == "" {
			continue
		}
		cmd := w.command(context.Background(), m, "exec "+m.daemon+" >>daemon.log 2>&1")
		testkit.Check(w.t, cmd.Start())
		exited := make(chan struct{})
		m.process, m.exited = cmd.Process, exited
		go func() {
			_ = cmd.Wait() // The probes notice a daemon that has failed.
			close(exited)
		}()
	}
}

// stop stops the machines' daemons, the youngest first.
func (w *world) stop(machines ...*machine) {
	for _, m := range slices.Backward(machines) {
		if m.process == nil {
			continue
		}
		_ = m.process.Signal(syscall.SIGTERM) // It may have exited.
		select {
		case <-m.exited:
		case <-time.After(harness.Patience):
			w.t.Errorf("the daemon of %s ignores SIGTERM", m.name)
			_ = m.process.Kill()
		}
		m.process = nil
	}
}

// setClocks steps the machines' wall clocks to the real time plus offset.
func (w *world) setClocks(offset time.Duration, machines []*machine) {
	for _, m := range machines {
		m.offset = offset
		m.clock.Set(w.t, offset)
		m.oldLog = len(m.log())
	}
}

// runUntil moves the machines' clocks two months at a time. After each step it waits until the daemons have renewed
// what they renew by themselves, as they would have done in that time.
func (w *world) runUntil(end time.Duration, machines []*machine) {
	for offset := machines[0].offset + 2*month; offset <= end; offset += 2 * month {
		w.setClocks(offset, machines)
		w.await(fmt.Sprintf("after %d months", offset/month), machines, nil, ifDaemon("serves renewals"))
		if w.t.Failed() {
			w.t.FailNow()
		}
	}
}

// nightlyBackup replaces the backup from which the row last_backup starts, as a timer would.
func (w *world) nightlyBackup() { w.must(w.machine("maker"), "back_up") }

// tryProbes uses machines that cannot be expected to work, so that they store whatever they would.
func (w *world) tryProbes(machines []*machine) {
	var wg sync.WaitGroup
	for _, m := range machines {
		wg.Go(func() {
			_, _ = w.run(m, "within 20 ready", time.Minute)
			for probe := range strings.FieldsSeq(m.probes) {
				_, _ = w.run(m, probe, 10*time.Second)
			}
		})
	}
	wg.Wait()
}

// log returns all that the machine's daemon has printed.
func (m *machine) log() string {
	text, _ := os.ReadFile(filepath.Join(m.dir, "daemon.log")) // A machine without a daemon has none.
	return string(text)
}

// tail returns the last lines of a text.
func tail(text string) string {
	lines := strings.Split(strings.TrimSpace(text), "\n")
	return strings.Join(lines[max(len(lines)-6, 0):], "\n")
}
