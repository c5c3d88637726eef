package main

import (
	"bytes"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"syscall"
	"time"

	"github.com/quorate-pki/quorate/client/input"
)

const syncDelayUsage = "make each sync of the disk take this much longer, such as 10ms for a cloud disk; needs strace"

// delaySyncs changes cmd so that strace delays each sync of its process and of that process's children. strace writes
// one line for each sync to the file trace. The process keeps its id, so its CPU time does not include strace's.
//
// A program that opens a file with O_DSYNC syncs by writing to it. If syncedFile names such a file, those writes are
// the only calls that strace delays.
func delaySyncs(cmd *exec.Cmd, delay time.Duration, trace, syncedFile string) error {
	strace, err := exec.LookPath("strace")
	if err != nil {
		return input.Usage(errors.New("--sync-delay needs strace, which is not on the PATH; install it"))
	}
	calls := "fsync,fdatasync"
	args := []string{strace, "-D", "-f", "--seccomp-bpf", "-qq", "-y", "-o", trace, "-e", "signal=none"}
	if syncedFile != "" {
		calls, args = "write", append(args, "-P", syncedFile)
	}
	// strace stops a new thread at every call until the thread makes one that is traced. Go calls sigaltstack first.
	args = append(args, "-e", "trace=sigaltstack,"+calls,
		"-e", fmt.Sprintf("inject=%s:delay_exit=%d", calls, delay.Microseconds()), cmd.Path)
	cmd.Path, cmd.Args = strace, append(args, cmd.Args[1:]...)
	return nil
}

// restartOnSlowDisk replaces this process with one whose syncs are delayed. It returns only if that fails.
func restartOnSlowDisk(delay time.Duration) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	cmd := exec.Command(self, append(os.Args[1:], "--sync-delay=0s")...)
	if err := delaySyncs(cmd, delay, os.DevNull, ""); err != nil {
		return err
	}
	return syscall.Exec(cmd.Path, cmd.Args, os.Environ())
}

// startOnDisk is like [startProcess], with the delay of --sync-delay. syncedFile is as for [delaySyncs].
func (b *bench) startOnDisk(cmd *exec.Cmd, syncedFile string, web *http.Client, healthURL string) (*process, error) {
	if b.syncDelay == 0 {
		return startProcess(b.ctx, cmd, web, healthURL)
	}
	trace, err := os.CreateTemp(b.dir, "syncs-")
	if err != nil {
		return nil, err
	}
	if err := errors.Join(trace.Close(), delaySyncs(cmd, b.syncDelay, trace.Name(), syncedFile)); err != nil {
		return nil, err
	}
	p, err := startProcess(b.ctx, cmd, web, healthURL)
	if err == nil {
		p.trace = trace.Name()
	}
	return p, err
}

// syncs returns how many of the process's syncs have been delayed.
func (p *process) syncs() int {
	trace, _ := os.ReadFile(p.trace) // A process without a delay has no trace.
	return bytes.Count(trace, []byte("(DELAYED)"))
}
