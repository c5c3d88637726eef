//go:build linux || darwin || freebsd

package daemon

import "syscall"

// diskSpace returns the bytes that an unprivileged process may still write to the file system of dir, and its size.
func diskSpace(dir string) (available, total float64, err error) {
	var fs syscall.Statfs_t
	err = syscall.Statfs(dir, &fs)
	return float64(fs.Bavail) * float64(fs.Bsize), float64(fs.Blocks) * float64(fs.Bsize), err
}
