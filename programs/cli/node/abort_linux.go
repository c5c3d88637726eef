package node

import (
	"runtime/debug"
	"syscall"
)

// abortOnPanic makes a panic end the process with SIGABRT. By default a panic exits with code 2, which tells systemd
// not to restart the node, and libraries panic when a disk is full. It also disables core dumps, which would contain
// the member's keys.
func abortOnPanic() {
	if _, _, err := syscall.RawSyscall(syscall.SYS_PRCTL, syscall.PR_SET_DUMPABLE, 0, 0); err == 0 {
		debug.SetTraceback("crash")
	}
}
