//go:build unix

package durable

import (
	"io/fs"
	"syscall"
)

// Owner returns the user id and the group id of a file.
func Owner(info fs.FileInfo) (uid, gid int, known bool) {
	st, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return 0, 0, false
	}
	return int(st.Uid), int(st.Gid), true
}
