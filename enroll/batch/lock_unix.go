//go:build unix && !aix && !solaris

package batch

import (
	"os"
	"syscall"
)

// lock takes a file's advisory lock, or returns ErrSubmitting. A file system without locks is not an error.
func lock(f *os.File) error {
	if syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB) == syscall.EWOULDBLOCK {
		return ErrSubmitting
	}
	return nil
}

// unlockAndClose closes a file. It unlocks it first, because a child process that is just starting would keep the lock.
func unlockAndClose(f *os.File) error {
	_ = syscall.Flock(int(f.Fd()), syscall.LOCK_UN) // The file need not be locked.
	return f.Close()
}
