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

// misleadsRoot reports whether this process runs as root, and another user has made the link.
func misleadsRoot(link os.FileInfo) bool {
	top, err := os.Stat("/") // In a user namespace, the machine's root has another id than 0.
	if err != nil || os.Geteuid() != 0 {
		return false
	}
	maker := link.Sys().(*syscall.Stat_t).Uid
	return maker != 0 && maker != top.Sys().(*syscall.Stat_t).Uid
}
