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
}

// startProcess starts cmd and waits until healthURL answers with status 200.
func startProcess(ctx context.Context, cmd *exec.Cmd, web *http.Client, healthURL string) (*process, error) {
	var output bytes.Buffer
	cmd.Stdout, cmd.Stderr = &output, &output
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	p := &process{cmd: cmd, exited: make(chan struct{})}
	go func() {
		defer close(p.exited)
		_ = cmd.Wait() // cmd.ProcessState has the result.
	}()
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for !healthy(ctx, web, healthURL) {
		select {
		case <-time.After(20 * time.Millisecond):
		case <-p.exited:
			return nil, fmt.Errorf("%s: %s", cmd.ProcessState, output.Bytes())
		case <-ctx.Done():
			p.stop()
			return nil, fmt.Errorf("waiting for %s: %w: %s", healthURL, ctx.Err(), output.Bytes())
		}
	}
	return p, nil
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
