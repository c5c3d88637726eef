package main

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"time"
)

// A process is a server that runs as a child process.
type process struct {
	cmd    *exec.Cmd
	exited chan struct{}
	output bytes.Buffer // read it only once the process has exited
}

// selfCommand returns a command that runs this program. Its standard input stays open until this process ends.
func selfCommand(args ...string) (*exec.Cmd, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	cmd := exec.Command(self, args...)
	_, err = cmd.StdinPipe()
	return cmd, err
}

// startProcess starts cmd and waits until healthURL answers with status 200.
func startProcess(ctx context.Context, cmd *exec.Cmd, web *http.Client, healthURL string) (*process, error) {
	p := &process{cmd: cmd, exited: make(chan struct{})}
	cmd.Stdout, cmd.Stderr = &p.output, &p.output
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	go func() {
		defer close(p.exited)
		_ = cmd.Wait() // cmd.ProcessState has the result.
	}()
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	if err := p.await(ctx, healthURL, func() bool { return healthy(ctx, web, healthURL) }); err != nil {
		return nil, err
	}
	return p, nil
}

// await polls until done reports true. If ctx ends first, it stops the process.
func (p *process) await(ctx context.Context, what string, done func() bool) error {
	for begin := time.Now(); !done(); {
		select {
		case <-time.After(20*time.Millisecond + time.Since(begin)/100): // Polling must not burden a long wait.
		case <-p.exited:
			return fmt.Errorf("%s: %s", p.cmd.ProcessState, p.output.Bytes())
		case <-ctx.Done():
			p.stop()
			return fmt.Errorf("waiting for %s: %w: %s", what, ctx.Err(), p.output.Bytes())
		}
	}
	return nil
}

func healthy(ctx context.Context, web *http.Client, url string) bool {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return false
	}
	resp, err := web.Do(req)
	if err != nil {
		return false
	}
	defer resp.Body.Close()
	return resp.StatusCode == http.StatusOK
}

// stop kills the process, whose data is temporary, and waits for it.
func (p *process) stop() {
	_ = p.cmd.Process.Kill() // It may have exited already.
	<-p.exited
}

// peakMiB returns the largest resident memory that the process has had, or 0 if the system has no /proc.
func (p *process) peakMiB() float64 { return memoryMiB(p.cmd.Process.Pid, "VmHWM") }

// cpuTime returns the user and system time of the process, or 0 if the system has no /proc.
func (p *process) cpuTime() time.Duration {
	data, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", p.cmd.Process.Pid))
	fields := strings.Fields(string(data[bytes.LastIndexByte(data, ')')+1:])) // The program's name may contain spaces.
	if err != nil || len(fields) < 13 {
		return 0
	}
	user, _ := strconv.Atoi(fields[11])
	system, _ := strconv.Atoi(fields[12])
	return time.Duration(user+system) * 10 * time.Millisecond // Linux reports 100 ticks a second.
}

// memoryMiB returns a field of a process's status, such as VmRSS, or 0 if the system has no /proc.
func memoryMiB(pid int, field string) float64 {
	data, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		return 0
	}
	_, rest, _ := strings.Cut(string(data), field+":")
	kb, _ := strconv.ParseFloat(strings.TrimSpace(strings.SplitN(rest, "kB", 2)[0]), 64)
	return kb / 1024
}
