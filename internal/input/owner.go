//go:build unix

package input

import (
	"os"
	"syscall"
)

// giveTo gives a file to the owner and the group that another had, and says which of the two it may.
func giveTo(path string, was os.FileInfo) (owner, group bool) {
	st, ok := was.Sys().(*syscall.Stat_t)
	if !ok {
		return false, false
	}
	group = os.Chown(path, -1, int(st.Gid)) == nil // first: it may be given away next
	return os.Chown(path, int(st.Uid), -1) == nil, group
}
