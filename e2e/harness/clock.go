package harness

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// ClockVariable is the environment variable that names the file of a process's [Clock].
const ClockVariable = "QUORATE_CLOCK"

// A Clock is the wall clock of some processes, like that of one machine. Its value is the path of a file that has the
// offset from the real time in seconds, such as "+3600". libfaketime reads the same format.
//
// A program from [BuildWithClock] reads the file each time that it asks for the time. Its monotonic clock and its
// timers do not move, as after a suspend or a step by NTP.
type Clock string

// NewClock returns a clock that differs from the real time by offset.
func NewClock(t testing.TB, offset time.Duration) Clock {
	t.Helper()
	c := Clock(filepath.Join(t.TempDir(), "clock"))
	c.Set(t, offset)
	return c
}

// Set steps the clock to the real time plus offset, also in the processes that are running.
func (c Clock) Set(t testing.TB, offset time.Duration) {
	t.Helper()
	next := string(c) + ".next"
	if err := os.WriteFile(next, fmt.Appendf(nil, "%+d\n", offset/time.Second), 0o644); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(next, string(c)); err != nil {
		t.Fatal(err)
	}
}

// Env returns the entry of the environment that gives a process this clock.
func (c Clock) Env() string { return ClockVariable + "=" + string(c) }

// BuildWithClock is like [Build], but the program follows a [Clock].
func BuildWithClock(program, out string) error {
	dir, err := os.MkdirTemp("", "quorate-overlay-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	flags, err := ClockFlags(dir)
	if err != nil {
		return err
	}
	return build(program, out, flags...)
}

// ClockFlags returns the flags with which the go command builds a program or a test whose time.Now follows a [Clock].
// libfaketime cannot do that, because Go does not ask libc for the time. The flags name files in dir, and need Linux.
//
// An overlay changes package time. Building with it would compile nearly every package again, so only the linker gets
// the changed package. That is sound while both variants export the same, which the linker checks.
func ClockFlags(dir string) ([]string, error) {
	overlay, err := writeOverlay(dir)
	if err != nil {
		return nil, err
	}
	sameName := "-gcflags=time=-trimpath=" + dir + "=>$GOROOT/src/time" // A package exports the names of its files.
	compile := exec.Command("go", "list", "-export", "-f={{.Export}}", "-overlay="+overlay, sameName, raceFlag(), "time")
	compile.Stderr = os.Stderr
	out, err := compile.Output()
	if err != nil {
		return nil, fmt.Errorf("compiling the overlay of package time: %w", err)
	}
	archive := strings.TrimSpace(string(out))
	wrapper := filepath.Join(dir, "wrapper")
	if err := os.WriteFile(wrapper, fmt.Appendf(nil, toolWrapper, archive), 0o644); err != nil {
		return nil, err
	}
	// The variable does not exist. It keeps this program apart from the ordinary one in Go's cache.
	return []string{"-toolexec=sh " + wrapper, "-ldflags=-s -w -X time.variant=" + filepath.Base(archive)}, nil
}

// toolWrapper runs a tool of the go command, and replaces package time in the linker's list of packages.
const toolWrapper = `for argument; do
	case $argument in */importcfg.link) echo 'packagefile time=%s' >>"$argument" ;; esac
done
exec "$@"
`

// clockOffset is the file that the overlay adds to package time. Timers call time.Now inside the scheduler, where only
// raw system calls are allowed. The directive keeps the function out of the numbered symbols that the package exports.
const clockOffset = `package time

import (
	"syscall"
	"unsafe"
)

//go:linkname clockOffset
func clockOffset() int64 {
	path, _ := syscall.Getenv("` + ClockVariable + `")
	if path == "" {
		return 0
	}
	var name [1024]byte
	copy(name[:len(name)-1], path)
	const workingDirectory = ^uintptr(99) // AT_FDCWD
	var line [32]byte
	fd, _, _ := syscall.RawSyscall(syscall.SYS_OPENAT, workingDirectory, uintptr(unsafe.Pointer(&name)), syscall.O_CLOEXEC)
	n, _, errno := syscall.RawSyscall(syscall.SYS_READ, fd, uintptr(unsafe.Pointer(&line)), uintptr(len(line)))
	syscall.RawSyscall(syscall.SYS_CLOSE, fd, 0, 0)
	if errno != 0 {
		panic("cannot read the file of the clock")
	}
	seconds, err := atoi(line[:n-1])
	if err != nil {
		panic("the file of the clock does not hold a number of seconds")
	}
	return int64(seconds)
}
`

// writeOverlay writes the overlay of package time into dir, and returns the path of its description.
func writeOverlay(dir string) (string, error) {
	root, err := exec.Command("go", "env", "GOROOT").Output()
	if err != nil {
		return "", fmt.Errorf("finding GOROOT: %w", err)
	}
	original := filepath.Join(strings.TrimSpace(string(root)), "src", "time")
	source, err := os.ReadFile(filepath.Join(original, "time.go"))
	if err != nil {
		return "", err
	}
	const reading = "sec, nsec, mono := runtimeNow()"
	before, after, found := strings.Cut(string(source), reading)
	if !found {
		return "", fmt.Errorf("time.Now in %s lacks the line %q; adapt the overlay to this version of Go", original, reading)
	}
	files := map[string]string{
		"time.go":    before + reading + "; sec += clockOffset()" + after, // A package also exports its line numbers.
		"zoffset.go": clockOffset,
	}
	replace := map[string]string{}
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
			return "", err
		}
		replace[filepath.Join(original, name)] = filepath.Join(dir, name)
	}
	overlay, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return "", err
	}
	path := filepath.Join(dir, "overlay.json")
	if err := os.WriteFile(path, overlay, 0o644); err != nil {
		return "", err
	}
	return path, nil
}
