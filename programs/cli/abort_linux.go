package cli

import (
	"runtime/debug"
	"syscall"
)

// AbortOnPanic makes a panic end the process with SIGABRT. By default a panic exits with code 2, which tells systemd
// not to restart a daemon, and libraries panic when a disk is full. It also disables core dumps, which would contain
// its keys.
func AbortOnPanic() {
	if _, _, err := syscall.RawSyscall(syscall.SYS_PRCTL, syscall.PR_SET_DUMPABLE, 0, 0); err == 0 {
		debug.SetTraceback("crash")
	}
}
