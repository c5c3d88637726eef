//go:build e2e && unix

package silence

import (
	"bytes"
	"os"
	"os/signal"
	"syscall"
	"testing"

	"github.com/quorate-pki/quorate/internal/testkit"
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
}
