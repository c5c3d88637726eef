// Package disk changes the directories of a folder, each of which may be on a disk of its own.
//
// The directories state, state/node and offline may each be a mount or a symbolic link. So no command renames or
// deletes them, or renames a file from one into another. A command uses [Copy] to get a file to another of them.
// Before it replaces any other path, it calls [CheckReplaceable].
package disk

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/quorate-pki/quorate/client/input"
)

// LostAndFound is the directory that a new ext4 file system has. It belongs to root, and no command touches it.
const LostAndFound = "lost+found"

// Exists reports whether there is anything at a path, even a link to nothing. It returns an error if it cannot tell,
// for example for lack of permission.
func Exists(path string) (bool, error) {
	_, err := os.Lstat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

// Children returns the sorted names in a directory, without LostAndFound. An absent directory has none. A link to
// nothing is an error, because its disk may only be unmounted.
func Children(dir string) ([]string, error) {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, CheckTarget(dir)
	}
	if err != nil {
		return nil, err
	}
	var names []string
	for _, e := range entries {
		if e.Name() != LostAndFound {
			names = append(names, e.Name())
		}
	}
	return names, nil
}

// CheckTarget returns a usage error if a path is a symbolic link to nothing.
func CheckTarget(path string) error {
	if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	target, err := os.Readlink(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return input.Usage(fmt.Errorf("%s is a link to %s, which does not exist; mount its disk, create it, or remove the link", path, target))
}

// isLinkOrMount reports whether a path is a symbolic link or a mount point. mounts is the result of mountPoints.
func isLinkOrMount(path string, mounts map[string]bool) (bool, error) {
	path, err := filepath.Abs(path)
	if err != nil {
		return false, err
	}
	info, err := os.Lstat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	if info.Mode()&(fs.ModeSymlink|fs.ModeIrregular) != 0 { // A junction on Windows is irregular.
		return true, nil
	}
	resolved, err := filepath.EvalSymlinks(path)
	if err != nil {
		return false, err
	}
	if mounts != nil {
		return mounts[resolved], nil
	}
	parent, err := os.Stat(filepath.Dir(resolved))
	if err != nil {
		return false, err
	}
	return info.IsDir() && !sameDevice(info, parent), nil
}

// mountPoints returns the mount points that Linux lists, or nil on a system without that list. Device numbers are not
// enough on Linux, because a bind mount has that of its parent. See proc_pid_mountinfo(5).
func mountPoints() (map[string]bool, error) {
	table, err := os.ReadFile("/proc/self/mountinfo")
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	unescape := strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`)
	mounts := map[string]bool{}
	for line := range strings.Lines(string(table)) {
		if fields := strings.Split(line, " "); len(fields) > 4 {
			mounts[unescape.Replace(fields[4])] = true
		}
	}
	return mounts, nil
}

// CheckReplaceable returns a usage error if one of the paths, or anything below it, is a link or a mount. A mount
// cannot be renamed, and replacing a link would take the data off the disk that its owner chose. A path may be absent.
func CheckReplaceable(paths ...string) error {
	mounts, err := mountPoints()
	if err != nil {
		return err
	}
	check := func(path string, _ fs.DirEntry, err error) error {
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err != nil {
			return err
		}
		found, err := isLinkOrMount(path, mounts)
		if err != nil {
			return err
		}
		if found {
			return input.Usage(fmt.Errorf("%s is a link or a mount, which this command would have to replace; put its content there instead, and link or mount only state, state/node or offline", path))
		}
		return nil
	}
	for _, path := range paths {
		if err := filepath.WalkDir(filepath.Clean(path), check); err != nil {
			return err
		}
	}
	return nil
}
