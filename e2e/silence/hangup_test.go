//go:build e2e && unix

package silence

import (
	"bytes"
	"context"
	"os"
	"os/exec"
	"os/signal"
	"syscall"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/programs/devnet/devnettest"
)

// TestHangup checks that a daemon still serves after SIGHUP.
func TestHangup(t *testing.T) {
	t.Parallel()
	// A child inherits an ignored signal, as under nohup. If this process handles it, the child gets the default.
	handled := make(chan os.Signal, 1)
	signal.Notify(handled, syscall.SIGHUP)
	defer signal.Stop(handled)
	s := newService(t)
	p := s.start(t)
	for sent := 1; sent <= 2; sent++ {
		testkit.Check(t, p.cmd.Process.Signal(syscall.SIGHUP))
		testkit.Eventually(t, "the daemon logs the signal", func() bool {
			return bytes.Count(testkit.Must(os.ReadFile(p.log)), []byte("ignoring SIGHUP")) == sent
		})
		eventually(t, "the service issues", s.enrol)
	}
	p.terminate(t)

	// These daemons have no configuration file.
	network := devnettest.Start(t, 1)
	for _, words := range [][]string{{"audit", "follow"}, {"slice", "sync", "--plmn", "001-01", "--out", t.TempDir()}} {
		monitor := freeAddress()
		words = append(words, "--dir", t.TempDir(), "--policy", network.Policy, "--node", network.Nodes[0],
			"--monitor", monitor)
		p := startProcess(t, monitor, exec.Command("quorate", words...))
		ready := func(ctx context.Context) error {
			_, err := getOK(ctx, "http://"+monitor+"/readyz")
			return err
		}
		eventually(t, "the daemon is ready", ready)
		testkit.Check(t, p.cmd.Process.Signal(syscall.SIGHUP))
		testkit.Eventually(t, "the daemon logs the signal", func() bool {
			return bytes.Contains(testkit.Must(os.ReadFile(p.log)), []byte("ignoring SIGHUP"))
		})
		eventually(t, "the daemon is still ready", ready)
		p.terminate(t)
	}
}

// TestFullPipe checks that a daemon whose output nobody reads still obeys SIGTERM, and still exits after an error.
func TestFullPipe(t *testing.T) {
	testtier.Soak(t)
	t.Parallel()
	s := newService(t)
	first := s.start(t)
	first.terminate(t)
	unread, full, err := os.Pipe()
	testkit.Check(t, err)
	defer unread.Close()
	defer full.Close()
	testkit.Check(t, full.SetWriteDeadline(time.Now().Add(time.Second)))
	_, _ = full.Write(make([]byte, 16<<20)) // It fills the pipe, and then times out.

	ctx, cancel := context.WithTimeout(t.Context(), forEver)
	defer cancel()
	start := func() *exec.Cmd {
		cmd := exec.CommandContext(ctx, first.cmd.Path, first.cmd.Args[1:]...)
		cmd.Stdout, cmd.Stderr = full, full
		testkit.Check(t, cmd.Start())
		return cmd
	}
	running := start()
	eventually(t, "the service issues", s.enrol)
	second := start()
	if err := second.Wait(); second.ProcessState.ExitCode() <= 0 {
		t.Errorf("a second daemon for the same folder ended with %v, want an exit code", err)
	}
	testkit.Check(t, running.Process.Signal(syscall.SIGTERM))
	testkit.Check(t, running.Wait())
}
