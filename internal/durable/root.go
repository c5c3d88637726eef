package durable

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// RefuseRoot returns an error if this process runs as root, and another user controls the way to a path. That user
// could swap a directory for a link at any moment, and so have root write somewhere else. Each function of this package
// that writes a file applies the rule to the file's directory. Pass the path as it will be used, without cleaning it.
func RefuseRoot(path string) error {
	foreign, info := OtherOwner(path)
	if info == nil {
		return nil
	}
	if !OwnedByUser(info) {
		return SharedError(foreign)
	}
	return fmt.Errorf("%s belongs to another user, and root changes nothing there; use a directory of root's, or run as that user",
		foreign)
}

// OtherOwner returns a directory or a link through which another user controls a path, if this process runs as root.
// That user owns it or may write it. The path need not exist. The FileInfo is nil if there is no such step.
func OtherOwner(path string) (string, fs.FileInfo) {
	if os.Geteuid() != 0 {
		return "", nil
	}
	// A caller may go on to use filepath.Join, which cleans the path. With ".." after a link, that leads elsewhere.
	steps := waysTo(path)
	if strings.Contains(path, "..") {
		steps = append(steps, waysTo(filepath.Clean(path))...)
	}
	for _, step := range steps {
		info, err := os.Lstat(step)
		if err != nil {
			continue // A write cannot get through this path either.
		}
		if info.Mode()&(fs.ModeDir|fs.ModeSymlink) == 0 {
			continue
		}
		if OwnedByUser(info) || Shared(step, info) {
			return step, info
		}
	}
	return "", nil
}

// OwnedByUser reports whether a file belongs to a user other than root.
func OwnedByUser(info fs.FileInfo) bool {
	uid, _, _ := Owner(info)
	if uid == 0 {
		return false
	}
	top, err := os.Stat("/")
	if err != nil {
		return true
	}
	root, _, _ := Owner(top) // In a user namespace, the machine's root has another id than 0.
	return uid != root
}

// Shared reports whether users other than root may change a regular file of root's, or replace root's entries in a
// directory. They cannot do so in a sticky directory, such as /tmp.
func Shared(path string, info fs.FileInfo) bool {
	mode := info.Mode()
	switch {
	case !mode.IsDir() && !mode.IsRegular():
		return false
	case mode.IsDir() && mode&fs.ModeSticky != 0:
		return false
	case mode&0o002 != 0:
		return true
	case mode&0o020 != 0:
		_, gid, _ := Owner(info)
		return gid != 0 || hasACL(path)
	}
	return false
}

// SharedError returns the error that refuses root a path for which [Shared] is true.
func SharedError(path string) error {
	return fmt.Errorf("other users can write to %s, so root does not use it; run chmod go-w on it, or use another path",
		path)
}

// waysTo returns each path that the kernel visits to resolve a path, from the top. A component that does not exist
// counts as a directory, because the caller may create it.
func waysTo(path string) (steps []string) {
	const maxLinks = 40 // Linux follows no more.
	if !filepath.IsAbs(path) {
		dir, _ := os.Getwd() // Nothing can be written in a directory that has been deleted.
		path = dir + "/" + path
	}
	dir := "/"
	links := 0
	for path != "" && links <= maxLinks {
		name, rest, _ := strings.Cut(path, "/")
		path = rest
		step := filepath.Join(dir, name) // There is no link in dir, so ".." is its real parent.
		steps = append(steps, step)
		target, err := os.Readlink(step)
		if err != nil {
			dir = step
			continue
		}
		links++
		path = target + "/" + rest
		if filepath.IsAbs(target) {
			dir = "/"
		}
	}
	return steps
}

// Dir is like filepath.Dir, but does not clean the path. The directory of "link/../file" is the parent of the link's
// target, and not ".".
func Dir(path string) string {
	dir, _ := filepath.Split(path)
	if dir == "" {
		return "."
	}
	return dir
}

// MkdirAll is like os.MkdirAll, but [RefuseRoot] applies, also if the directory exists.
func MkdirAll(dir string, perm fs.FileMode) error {
	if err := RefuseRoot(dir); err != nil {
		return err
	}
	if err := os.MkdirAll(dir, perm); err != nil {
		return err
	}
	return RefuseRoot(dir) // In a directory such as /tmp, another user may have created it first.
}
