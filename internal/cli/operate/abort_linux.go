package operate

import (
	"runtime/debug"
	"syscall"
)

// abortOnPanic has a panic end the process by SIGABRT. By itself it ends with 2, as a configuration does that is
// refused, and who is told that starts no node again. Libraries panic when a disk takes nothing more. Nothing is
// dumped, to no file and to no program: the member's keys would be in it.
func abortOnPanic() {
	if _, _, err := syscall.RawSyscall(syscall.SYS_PRCTL, syscall.PR_SET_DUMPABLE, 0, 0); err == 0 {
		debug.SetTraceback("crash")
	}
}
