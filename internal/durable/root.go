package durable

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// RefuseRoot returns an error if this process runs as root, and another user controls the way to a path. That user
// could swap a directory for a link at any moment, and so have root write somewhere else. Each function of this package
// that writes a file applies the rule to the file's directory.
func RefuseRoot(path string) error {
	foreign, info := OtherOwner(path)
	if info == nil {
		return nil
	}
	return fmt.Errorf("%s belongs to another user, and root changes nothing there; use a directory of root's, or run as that user",
		foreign)
}

// OtherOwner returns a directory or a link through which another user controls a path, if this process runs as root.
// The path need not exist. The FileInfo is nil if there is no such directory or link.
func OtherOwner(path string) (string, fs.FileInfo) {
	if os.Geteuid() != 0 {
		return "", nil
	}
	root := 0
	if top, err := os.Stat("/"); err == nil {
		root, _, _ = Owner(top) // In a user namespace, the machine's root has another id than 0.
	}
	for _, step := range waysTo(path) {
		info, err := os.Lstat(step)
		if err != nil {
			continue // A write cannot get through this path either.
		}
		if info.Mode()&(fs.ModeDir|fs.ModeSymlink) == 0 {
			continue
		}
		uid, _, _ := Owner(info)
		if uid != 0 && uid != root {
			return step, info
		}
	}
	return "", nil
}

// waysTo returns a path and all directories above it, followed by the same for the target of each link among them.
func waysTo(start string) (paths []string) {
	const maxLinks = 40 // Linux follows no more.
	if abs, err := filepath.Abs(start); err == nil {
		start = abs
	}
	starts := []string{start}
	for i := 0; i < len(starts) && i <= maxLinks; i++ {
		for path := starts[i]; path != filepath.Dir(path); path = filepath.Dir(path) {
			paths = append(paths, path)
			target, err := os.Readlink(path)
			if err != nil {
				continue
			}
			if !filepath.IsAbs(target) {
				parent, _ := filepath.EvalSymlinks(filepath.Dir(path)) // Readlink has just passed through it.
				target = filepath.Join(parent, target)
			}
			starts = append(starts, target)
		}
	}
	return paths
}
