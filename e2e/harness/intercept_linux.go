//go:build amd64 || arm64

package harness

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"
)

// A Change is a system call with which a program is about to change a file or to send a request.
type Change struct {
	// Kind is "write", "rename", "remove" or "post".
	Kind string
	// Path is the file's absolute path, which for a rename is the new one. For "post", it is the path of the URL.
	Path string
	// Root is set if the program has the effective user id 0.
	Root bool
}

// A notification is struct seccomp_notif of seccomp_unotify(2).
type notification struct {
	id     uint64
	thread uint32
	_      uint32
	call   int32
	_      uint32
	_      uint64
	args   [6]uint64
}

// A response is struct seccomp_notif_resp.
type response struct {
	id    uint64
	_     int64
	_     int32
	flags uint32
}

// Intercept runs cmd, and calls before ahead of each change that it or one of its children makes. The change waits
// until before has returned. If before returns false, Intercept kills cmd instead. This lets a test end an unmodified
// program, or fill its disk, at an exact point. The caller must have called [Isolate]. The result is that of cmd.Wait.
func Intercept(t testing.TB, cmd *exec.Cmd, before func(Change) bool) error {
	t.Helper()
	caller := unix.Gettid()
	var listener, starter int
	filtered := make(chan error)
	started := make(chan error, 1)
	exited := make(chan error, 1)
	go func() {
		runtime.LockOSThread() // A thread cannot drop its filter, so it must end with this goroutine.
		starter = unix.Gettid()
		var err error
		listener, err = installFilter(caller)
		filtered <- err
		if err != nil {
			return
		}
		err = cmd.Start()
		started <- err
		if err == nil {
			exited <- cmd.Wait()
		}
	}()
	err := <-filtered
	if errors.Is(err, errors.ErrUnsupported) {
		t.Skipf("the test needs seccomp as in Linux 5.19: %v", err)
	}
	if err != nil {
		t.Fatalf("intercepting %s: %v", cmd.Path, err)
	}
	defer unix.Close(listener)

	// The filter also stops the thread that starts cmd, when it flushes the go command's log of opened files. It holds
	// that log's lock then, so the program's calls must wait until the start is over.
	var waiting []notification
	for len(started) == 0 {
		n, ok := receive(listener)
		if ok && int(n.thread) == starter {
			proceed(listener, n)
		} else if ok {
			waiting = append(waiting, n)
		}
	}
	if err := <-started; err != nil {
		t.Fatalf("starting %s: %v", cmd.Path, err)
	}
	for len(exited) == 0 {
		if len(waiting) == 0 {
			if n, ok := receive(listener); ok {
				waiting = append(waiting, n)
			}
			continue
		}
		n := waiting[0]
		waiting = waiting[1:]
		if change := n.change(); change.Path != "" && !before(change) {
			_ = cmd.Process.Kill() // It may have exited.
			break
		}
		proceed(listener, n)
	}
	return <-exited
}

// enterNamespaces moves the calling thread, which must be locked, to the mounts and the network of another one.
func enterNamespaces(thread int) error {
	if err := unix.Unshare(unix.CLONE_FS); err != nil {
		return err
	}
	for _, kind := range []string{"net", "mnt"} {
		namespace, err := os.Open(fmt.Sprintf("/proc/self/task/%d/ns/%s", thread, kind))
		if err != nil {
			return err
		}
		defer namespace.Close()
		if err := unix.Setns(int(namespace.Fd()), 0); err != nil {
			return fmt.Errorf("entering %s: %w", namespace.Name(), err)
		}
	}
	return nil
}

// installFilter moves the calling thread to the namespaces of another. It returns the descriptor that reports the
// system calls of the calling thread and of its children.
func installFilter(thread int) (listener int, _ error) {
	if err := enterNamespaces(thread); err != nil {
		return 0, err
	}
	const (
		load          = unix.BPF_LD | unix.BPF_W | unix.BPF_ABS
		jumpIfEqual   = unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K
		call, length  = 0, 32 // offsets in struct seccomp_data
		eventfdLength = 8
	)
	filter := []unix.SockFilter{
		{Code: load, K: call},
		{Code: jumpIfEqual, K: unix.SYS_COPY_FILE_RANGE, Jt: 7},
		{Code: jumpIfEqual, K: unix.SYS_RENAMEAT, Jt: 6},
		{Code: jumpIfEqual, K: unix.SYS_RENAMEAT2, Jt: 5},
		{Code: jumpIfEqual, K: unix.SYS_UNLINKAT, Jt: 4},
		{Code: jumpIfEqual, K: unix.SYS_PWRITE64, Jt: 3},
		{Code: jumpIfEqual, K: unix.SYS_WRITE, Jf: 3},
		// Go's scheduler writes to an eventfd, also on this thread, and must not wait for a goroutine to allow that.
		{Code: load, K: length},
		{Code: jumpIfEqual, K: eventfdLength, Jt: 1},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_USER_NOTIF},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW},
	}
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	// Without the second flag, which needs Linux 5.19, a signal would make the kernel report one call twice.
	const flags = unix.SECCOMP_FILTER_FLAG_NEW_LISTENER | unix.SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV
	fd, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, flags,
		uintptr(unsafe.Pointer(&program)))
	if errno != 0 {
		return 0, fmt.Errorf("installing the seccomp filter: %w: %w", errors.ErrUnsupported, errno)
	}
	return int(fd), nil
}

// receive waits a moment for the next system call.
func receive(listener int) (n notification, ok bool) {
	const milliseconds = 20
	poll := []unix.PollFd{{Fd: int32(listener), Events: unix.POLLIN}}
	if _, err := unix.Poll(poll, milliseconds); err != nil || poll[0].Revents&unix.POLLIN == 0 {
		return n, false
	}
	_, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(listener), unix.SECCOMP_IOCTL_NOTIF_RECV,
		uintptr(unsafe.Pointer(&n)))
	return n, errno == 0
}

// proceed lets a system call run. It does nothing if the program has been killed in the meantime.
func proceed(listener int, n notification) {
	r := response{id: n.id, flags: unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE}
	for errno := unix.EINTR; errno == unix.EINTR; {
		_, _, errno = unix.Syscall(unix.SYS_IOCTL, uintptr(listener), unix.SECCOMP_IOCTL_NOTIF_SEND,
			uintptr(unsafe.Pointer(&r)))
	}
}

// change describes a system call. The result has no path if the call changes nothing, or if its thread is gone.
func (n notification) change() Change {
	var c Change
	switch n.call {
	case unix.SYS_RENAMEAT, unix.SYS_RENAMEAT2:
		c = Change{Kind: "rename", Path: n.path(n.args[2], n.args[3])}
	case unix.SYS_UNLINKAT:
		c = Change{Kind: "remove", Path: n.path(n.args[0], n.args[1])}
		if _, err := os.Lstat(c.Path); err != nil {
			return Change{}
		}
	case unix.SYS_COPY_FILE_RANGE:
		c = Change{Kind: "write", Path: n.file(n.args[2])}
	default:
		c = Change{Kind: "write", Path: n.file(n.args[0])}
		if !filepath.IsAbs(c.Path) { // It is a socket or a pipe.
			request := strings.Fields(n.text(n.args[1]))
			if len(request) < 2 || request[0] != "POST" {
				return Change{}
			}
			c = Change{Kind: "post", Path: request[1]}
		}
	}
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", n.thread))
	if err != nil {
		return Change{}
	}
	c.Root = strings.Contains(string(status), "\nUid:\t0\t0\t")
	return c
}

// file returns the path of one of the thread's descriptors.
func (n notification) file(descriptor uint64) string {
	link := fmt.Sprintf("/proc/%d/fd/%d", n.thread, int32(descriptor))
	if int32(descriptor) == unix.AT_FDCWD {
		link = fmt.Sprintf("/proc/%d/cwd", n.thread)
	}
	path, _ := os.Readlink(link) // The thread may be gone.
	return path
}

// path returns the path that a directory's descriptor and a name give, with the links of its directory resolved.
func (n notification) path(directory, address uint64) string {
	path := n.text(address)
	if !filepath.IsAbs(path) {
		path = filepath.Join(n.file(directory), path)
	}
	parent, err := filepath.EvalSymlinks(filepath.Dir(path))
	if err != nil {
		return ""
	}
	return filepath.Join(parent, filepath.Base(path))
}

// text returns the start of the string at an address of the thread.
func (n notification) text(address uint64) string {
	memory, err := os.Open(fmt.Sprintf("/proc/%d/mem", n.thread))
	if err != nil {
		return ""
	}
	defer memory.Close()
	var buffer [512]byte
	length, _ := memory.ReadAt(buffer[:], int64(address)) // The mapping may end before the buffer does.
	return unix.ByteSliceToString(buffer[:length])
}
