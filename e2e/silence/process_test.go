//go:build e2e && unix

package silence

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/internal/testkit"
)

// stopTimeout is how long a supervisor waits after SIGTERM before it kills a daemon.
const stopTimeout = time.Minute

// A process is a running daemon.
type process struct {
	cmd     *exec.Cmd
	monitor string        // HOST:PORT of its probes and metrics
	log     string        // the path of the file with its output
	exited  chan struct{} // closed once err is set
	err     error
}

// startProcess starts a daemon, and kills it when the test ends. A test that fails shows the end of the daemon's log.
func startProcess(t *testing.T, monitor string, cmd *exec.Cmd) *process {
	log := testkit.Must(os.Create(filepath.Join(t.TempDir(), "log")))
	defer log.Close()
	cmd.Stdout, cmd.Stderr = log, log
	testkit.Check(t, cmd.Start())
	p := &process{cmd: cmd, monitor: monitor, log: log.Name(), exited: make(chan struct{})}
	go func() {
		p.err = cmd.Wait()
		close(p.exited)
	}()
	t.Cleanup(func() {
		p.kill()
		if t.Failed() {
			text := testkit.Must(os.ReadFile(log.Name()))
			t.Logf("the log of %s ends with:\n%s", cmd, text[max(0, len(text)-4000):])
		}
	})
	return p
}

func (p *process) kill() {
	_ = p.cmd.Process.Kill() // It may have exited.
	<-p.exited
}

// terminate sends SIGTERM, and requires the daemon to exit with 0.
func (p *process) terminate(t *testing.T) {
	t.Helper()
	began := time.Now()
	testkit.Check(t, p.cmd.Process.Signal(syscall.SIGTERM))
	select {
	case <-p.exited:
	case <-time.After(stopTimeout):
		t.Fatalf("the daemon still runs %v after SIGTERM", stopTimeout)
	}
	if p.err != nil {
		t.Fatalf("after SIGTERM: %v", p.err)
	}
	t.Logf("SIGTERM works: after %.1f s", time.Since(began).Seconds())
}

// probeNames returns a function for cell.reported. It says whether a probe, such as "/readyz", contains a text.
func (p *process) probeNames(path, text string) func(context.Context) (bool, error) {
	return func(ctx context.Context) (bool, error) {
		_, body, err := get(ctx, "http://"+p.monitor+path)
		return strings.Contains(body, text), err
	}
}

// probesName is like probeNames for several probes. The function fails while they disagree.
func (p *process) probesName(text string, paths ...string) func(context.Context) (bool, error) {
	return func(ctx context.Context) (bool, error) {
		var naming []string
		for _, path := range paths {
			named, err := p.probeNames(path, text)(ctx)
			if err != nil {
				return false, err
			}
			if named {
				naming = append(naming, path)
			}
		}
		if len(naming) > 0 && len(naming) < len(paths) {
			return false, fmt.Errorf("of the probes %v, only %v say %q", paths, naming, text)
		}
		return len(naming) > 0, nil
	}
}

// metric returns the value of a series, such as `quorate_ready{check="ledger"}`. A missing series counts as 0.
func (p *process) metric(ctx context.Context, series string) (float64, error) {
	body, err := getOK(ctx, "http://"+p.monitor+"/metrics")
	if err != nil {
		return 0, err
	}
	for line := range strings.Lines(body) {
		if value, found := strings.CutPrefix(line, series+" "); found {
			return strconv.ParseFloat(strings.TrimSpace(value), 64)
		}
	}
	return 0, nil
}

// counterRises returns a function for cell.reported. It says whether a counter has risen since the last call.
func (p *process) counterRises(series string) func(context.Context) (bool, error) {
	var last float64
	return func(ctx context.Context) (bool, error) {
		value, err := p.metric(ctx, series)
		if err != nil {
			return false, err
		}
		risen := value > last
		last = value
		return risen, nil
	}
}

func get(ctx context.Context, url string) (status int, body string, _ error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return 0, "", err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return 0, "", err
	}
	defer resp.Body.Close()
	data, err := io.ReadAll(resp.Body)
	return resp.StatusCode, string(data), err
}

// getOK is like get, but fails unless the status is 200.
func getOK(ctx context.Context, url string) (string, error) {
	status, body, err := get(ctx, url)
	if err != nil {
		return "", err
	}
	if status != http.StatusOK {
		return "", fmt.Errorf("%s answers %d: %.500s", url, status, body)
	}
	return body, nil
}
