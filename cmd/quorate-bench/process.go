package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/internal/outbound"
)

// A process is a server that runs as a child process.
type process struct {
	cmd    *exec.Cmd
	exited chan struct{}
	output bytes.Buffer // read it only once the process has exited
	trace  string       // the file that lists its delayed syncs, if there is one
	nodes  *process     // runs the members that it uses, if they have a process of their own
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
		case <-time.After(2*time.Millisecond + time.Since(begin)/100): // Polling must not burden a long wait.
		case <-p.exited:
			return fmt.Errorf("%s: %s", p.cmd.ProcessState, p.output.Bytes())
		case <-ctx.Done():
			p.stop()
			return fmt.Errorf("waiting for %s: %w: %s", what, ctx.Err(), p.output.Bytes())
		}
	}
	return nil
}

// serve starts a server at its address, or at a free port if it has none. It returns the address.
func serve(server *http.Server) (*net.TCPAddr, error) {
	listener, err := net.Listen("tcp", cmp.Or(server.Addr, "127.0.0.1:0"))
	if err != nil {
		return nil, err
	}
	go server.Serve(listener) // If it fails, so do its clients.
	return listener.Addr().(*net.TCPAddr), nil
}

// maxBody is the size limit of a response, in bytes.
const maxBody = 16 << 20

func healthy(ctx context.Context, web *http.Client, url string) bool {
	_, err := outbound.Get(ctx, web, url, maxBody)
	return err == nil
}

// post sends a request with headers, and decodes the JSON of a successful response.
func post(ctx context.Context, web *http.Client, url string, header http.Header, body []byte, into any) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, url, bytes.NewReader(body))
	if err != nil {
		return err
	}
	req.Header = header
	resp, err := web.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if body, err = io.ReadAll(resp.Body); err != nil || resp.StatusCode >= http.StatusMultipleChoices {
		return cmp.Or(err, fmt.Errorf("%s answered %s: %s", url, resp.Status, body))
	}
	return json.Unmarshal(body, into)
}

// stop kills the process, whose data is temporary, and waits for it.
func (p *process) stop() {
	_ = p.cmd.Process.Kill() // It may have exited already.
	<-p.exited
}

// peakMiB returns the largest resident memory that the process has had, or 0 if the system has no /proc.
func (p *process) peakMiB() float64 { return memoryMiB(p.cmd.Process.Pid, "VmHWM") }

func (p *process) cpuTime() time.Duration { return cpuTimeOf(p.cmd.Process.Pid) }

// cpuTimeOf returns the user and system time of a process, or 0 if the system has no /proc.
func cpuTimeOf(pid int) time.Duration {
	data, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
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
