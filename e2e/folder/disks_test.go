//go:build e2e && linux && (amd64 || arm64)

package folder

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/quorate-pki/quorate/internal/testkit"
)

// A layout says what the folder's directories state, state/node and offline are.
type layout string

const (
	plain  layout = "plain"  // ordinary directories
	mounts layout = "mounts" // a file system each, as is the folder itself
	binds  layout = "binds"  // bind mounts of directories on the folder's own file system
	links  layout = "links"  // symbolic links to a file system each
)

var layouts = []layout{plain, mounts, binds, links}

// parts has the directories that a layout moves, each with its other place in the layouts binds and links.
var parts = []struct{ path, other string }{
	{corp + "/state", "org/state"},
	{corp + "/state/node", "org/node"},
	{corp + "/offline", "org/offline"},
}

const diskSize = "size=2g"

// mkdir creates a directory of the owner, unless it exists.
func (w *world) mkdir(path string) {
	testkit.Check(w.t, os.MkdirAll(path, 0o700))
	testkit.Check(w.t, os.Chown(path, owner, owner))
}

// mount mounts an empty file system that belongs to the owner.
func (w *world) mount(path string) {
	options := fmt.Sprintf("%s,mode=700,uid=%d,gid=%[2]d", diskSize, owner)
	testkit.Check(w.t, unix.Mount("disk", path, "tmpfs", 0, options))
}

// addDisk mounts one of the folder's file systems. As on ext4, it has a directory lost+found that only root can read.
func (w *world) addDisk(name string) {
	w.mkdir(w.path(name))
	w.mount(w.path(name))
	testkit.Check(w.t, os.Mkdir(w.path(name, "lost+found"), 0o700))
	w.disks = append(w.disks, w.path(name))
}

// arrange gives the folder a layout. A folder that does not exist yet gets only empty directories.
func (w *world) arrange(l layout) {
	if l == plain {
		return
	}
	if l == mounts {
		w.relocate(l, corp, "")
	}
	w.mkdir(w.path(corp))
	for _, part := range parts {
		w.relocate(l, part.path, part.other)
	}
}

// relocate turns one directory into a mount or a link, with the same files.
func (w *world) relocate(l layout, name, other string) {
	path, old := w.path(name), w.path(name+".old")
	w.mkdir(path)
	testkit.Check(w.t, os.Rename(path, old))
	switch l {
	case mounts:
		w.addDisk(name)
	case binds:
		w.mkdir(path)
		w.mkdir(w.path(other))
		testkit.Check(w.t, unix.Mount(w.path(other), path, "", unix.MS_BIND, ""))
	case links:
		w.addDisk(other)
		testkit.Check(w.t, os.Symlink(w.path(other), path))
		testkit.Check(w.t, os.Lchown(path, owner, owner))
	}
	w.copy(old, path+"/")
	testkit.Check(w.t, os.RemoveAll(old))
	w.chosen[name] = testkit.Must(os.Stat(path))
}

// fill leaves no free block on the folder's disks. It shrinks them first, so that it has little to write.
func (w *world) fill() {
	for _, disk := range w.disks {
		testkit.Eventually(w.t, "the disk shrinks", func() bool { // That fails if a program has just taken more.
			var s unix.Statfs_t
			testkit.Check(w.t, unix.Statfs(disk, &s))
			return unix.Mount("", disk, "", unix.MS_REMOUNT, fmt.Sprint("nr_blocks=", s.Blocks-s.Bfree+1)) == nil
		})
		err := os.WriteFile(filepath.Join(disk, "lost+found", "filler"), make([]byte, 1<<20), 0o600)
		if !errors.Is(err, unix.ENOSPC) {
			testkit.Check(w.t, err)
		}
	}
}

// free undoes fill.
func (w *world) free() {
	for _, disk := range w.disks {
		testkit.Check(w.t, unix.Mount("", disk, "", unix.MS_REMOUNT, diskSize))
	}
}

// nameOf returns the name in the folder of a path without links. It reports false for a path outside the folder.
func (w *world) nameOf(path string) (string, bool) {
	for _, part := range parts {
		path = strings.Replace(path, w.path(part.other), w.path(part.path), 1)
	}
	return strings.CutPrefix(path, w.path(corp)+"/")
}

// A file is what the table compares of a file or a directory.
type file struct {
	mode   fs.FileMode
	user   uint32
	digest [sha256.Size]byte
	key    string // the type of its PEM block, if it is a private key
}

// files returns all that the folder has, by name. It follows links.
func (w *world) files() map[string]file {
	all := map[string]file{}
	var visit func(name string)
	visit = func(name string) {
		path := w.path(corp, name)
		var stat unix.Stat_t
		if unix.Stat(path, &stat) != nil || filepath.Base(name) == "lost+found" {
			return
		}
		data, _ := os.ReadFile(path) // A directory has none, and a running daemon may delete a file.
		if strings.HasSuffix(name, ".db-shm") || strings.HasSuffix(name, ".db-wal") && len(data) == 0 {
			return // SQLite creates these even to read, and they hold no data.
		}
		f := file{mode: fs.FileMode(stat.Mode).Perm(), user: stat.Uid, digest: sha256.Sum256(data)}
		if first, _, _ := strings.Cut(string(data), "\n"); strings.HasSuffix(first, "PRIVATE KEY-----") {
			f.key = first
		}
		all[name] = f
		children, _ := os.ReadDir(path)
		for _, child := range children {
			visit(filepath.Join(name, child.Name()))
		}
	}
	visit(".")
	return all
}

// differences returns the names of the files that were added, changed or removed.
func differences(before, after map[string]file) (names []string) {
	for name := range before {
		if before[name] != after[name] {
			names = append(names, name)
		}
	}
	for name := range after {
		if _, ok := before[name]; !ok {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}
