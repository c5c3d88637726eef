package disk

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// fill creates files, whose names are separated by spaces.
func fill(t *testing.T, dir, names string) {
	for name := range strings.FieldsSeq(names) {
		path := filepath.Join(dir, name)
		must(t, os.MkdirAll(filepath.Dir(path), 0o700))
		must(t, os.WriteFile(path, []byte("content"), 0o600))
	}
}

func wantTree(t *testing.T, dir, want string) {
	t.Helper()
	var got []string
	must(t, fs.WalkDir(os.DirFS(dir), ".", func(name string, _ fs.DirEntry, err error) error {
		got = append(got, name)
		return err
	}))
	if !slices.Equal(got[1:], strings.Fields(want)) {
		t.Errorf("%s has %q, want %s", dir, got[1:], want)
	}
}

// place returns an empty directory of a kind. A mount has room for 64 KiB.
func place(t *testing.T, kind string) string {
	dir := filepath.Join(t.TempDir(), "a disk")
	if kind == "link" {
		must(t, os.Symlink(t.TempDir(), dir))
		return dir
	}
	must(t, os.Mkdir(dir, 0o700))
	var err error
	switch kind {
	case "plain":
		return dir
	case "mount":
		err = syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=64k")
	case "bind":
		err = syscall.Mount(t.TempDir(), dir, "", syscall.MS_BIND, "")
	}
	if errors.Is(err, fs.ErrPermission) {
		t.Skip("this user cannot mount")
	}
	must(t, err)
	t.Cleanup(func() { must(t, syscall.Unmount(dir, syscall.MNT_DETACH)) })
	return dir
}

func TestLayouts(t *testing.T) {
	source := t.TempDir()
	fill(t, source, "a keys/new")
	for _, kind := range []string{"plain", "link", "mount", "bind"} {
		t.Run(kind, func(t *testing.T) {
			dir := place(t, kind)
			fill(t, dir, "lost+found/1 copy.tmp/from-a-crash")
			must(t, Copy(source, filepath.Join(dir, "copy")))
			wantTree(t, dir, "copy copy/a copy/keys copy/keys/new lost+found lost+found/1")
			want := kind != "plain"
			if err := CheckReplaceable(filepath.Dir(dir)); (err != nil) != want {
				t.Errorf("CheckReplaceable of the parent = %v", err)
			}
			must(t, CheckReplaceable(filepath.Join(dir, "absent"), filepath.Join(dir, LostAndFound)))
		})
	}
}

func TestCopyOnFullDisk(t *testing.T) {
	dir, source := place(t, "mount"), t.TempDir()
	fill(t, dir, "old")
	must(t, os.WriteFile(filepath.Join(source, "large"), make([]byte, 1<<20), 0o600))
	if err := Copy(source, filepath.Join(dir, "copy")); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("Copy = %v", err)
	}
	wantTree(t, dir, "old")
}

func TestUnknownIsNotAbsent(t *testing.T) {
	loop, broken := filepath.Join(t.TempDir(), "loop"), filepath.Join(t.TempDir(), "broken")
	must(t, os.Symlink(loop, loop))
	must(t, os.Symlink("nothing", broken))
	if _, err := Exists(filepath.Join(loop, "file")); err == nil {
		t.Error("Exists has hidden an error")
	}
	if _, err := Children(broken); err == nil {
		t.Error("Children takes a link to nothing for an empty directory")
	}
}
