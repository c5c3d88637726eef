//go:build unix

package input

import (
	"os"
	"syscall"
)

// giveTo sets a file's owner and group to those in was, and reports which of the two changes succeeded.
func giveTo(f *os.File, was os.FileInfo) (owner, group bool) {
	st, ok := was.Sys().(*syscall.Stat_t)
	if !ok {
		return false, false
	}
	group = f.Chown(-1, int(st.Gid)) == nil // Change the group first, while this process still owns the file.
	return f.Chown(int(st.Uid), -1) == nil, group
}
