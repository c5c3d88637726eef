//go:build unix

package input

import (
	"os"
	"syscall"
)

// giveTo sets a file's owner and group to those in was, and reports which of the two changes succeeded.
func giveTo(path string, was os.FileInfo) (owner, group bool) {
	st, ok := was.Sys().(*syscall.Stat_t)
	if !ok {
		return false, false
	}
	group = os.Chown(path, -1, int(st.Gid)) == nil // Change the group first, while this process still owns the file.
	return os.Chown(path, int(st.Uid), -1) == nil, group
}
