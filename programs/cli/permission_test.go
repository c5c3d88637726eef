//go:build unix

package cli_test

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/programs/cli"
)

func TestOwnDirectory(t *testing.T) {
	const stranger, unchanged = 4242, -1
	for _, test := range []struct {
		name         string
		parent, mode fs.FileMode
		uid, gid     int
		want         bool
	}{
		{"readable", 0o755, 0o755, unchanged, unchanged, true},
		{"below a shared, sticky directory", 0o777 | fs.ModeSticky, 0o700, unchanged, unchanged, true},
		{"below a shared directory", 0o777, 0o700, unchanged, unchanged, false},
		{"shared", 0o700, 0o777, unchanged, unchanged, false},
		{"shared and sticky", 0o700, 0o777 | fs.ModeSticky, unchanged, unchanged, false},
		{"of another user", 0o700, 0o755, stranger, unchanged, false},
		{"shared with a group", 0o700, 0o770, unchanged, stranger, false},
	} {
		parent := testkit.Must(filepath.EvalSymlinks(t.TempDir()))
		dir, link := filepath.Join(parent, "lots"), filepath.Join(t.TempDir(), "link")
		testkit.Check(t, os.Mkdir(dir, 0o700))
		testkit.Check(t, os.Symlink(dir, link))
		testkit.Check(t, os.Chmod(dir, test.mode))
		testkit.Check(t, os.Chmod(parent, test.parent))
		if os.Chown(dir, test.uid, test.gid) != nil {
			continue // Only root can give a directory away.
		}
		if got, err := cli.OwnDirectory(link); (err == nil) != test.want || test.want && got != dir {
			t.Errorf("%s: got %q, %v", test.name, got, err)
		}
	}
}

// TestAsOwner has a daemon's user point a link at a directory of root. It changes the user of the whole process, so it
// must not run in parallel.
func TestAsOwner(t *testing.T) {
	const daemon = 4242
	folder, roots := t.TempDir(), t.TempDir()
	if os.Geteuid() != 0 || os.Chown(folder, daemon, daemon) != nil {
		t.Skip("only root can become another user")
	}
	testkit.Check(t, os.Chmod(filepath.Dir(folder), 0o755))
	testkit.Check(t, os.Symlink(roots, filepath.Join(folder, "link")))
	write := func(name string) error {
		return cli.AsOwner(folder, func() error { return os.WriteFile(filepath.Join(folder, name), nil, 0o600) })
	}
	testkit.Check(t, write("new.key"))
	if uid := testkit.Must(os.Stat(filepath.Join(folder, "new.key"))).Sys().(*syscall.Stat_t).Uid; uid != daemon {
		t.Errorf("the new file belongs to %d", uid)
	}
	if err := write("link/new.key"); !errors.Is(err, fs.ErrPermission) || os.Geteuid() != 0 {
		t.Errorf("writing through the link gives %v, and the process runs as %d afterwards", err, os.Geteuid())
	}
}

func TestRefuseRoot(t *testing.T) {
	paths := []string{"", "above", "above/corp", "above/corp/state", "via", "via/link", "disk", "disk/node"}
	for _, owned := range paths {
		top := t.TempDir()
		for _, dir := range []string{"above/corp", "via", "disk/node"} {
			testkit.Check(t, os.MkdirAll(filepath.Join(top, dir), 0o700))
		}
		testkit.Check(t, os.Symlink("../../via/link", filepath.Join(top, "above/corp/state")))
		testkit.Check(t, os.Symlink(filepath.Join(top, "disk"), filepath.Join(top, "via/link")))
		if owned != "" && os.Lchown(filepath.Join(top, owned), 4242, 4242) != nil {
			t.Skip("only root can give a directory away")
		}
		err := cli.RefuseRoot(&cobra.Command{Use: "quorate"}, filepath.Join(top, "above/corp"))
		if (err != nil) != (owned != "") {
			t.Errorf("another user owns %q: got %v", owned, err)
		}
	}
}

func TestRootFollowsNoForeignLink(t *testing.T) {
	target, link := filepath.Join(t.TempDir(), "passwd"), filepath.Join(t.TempDir(), "out")
	testkit.Check(t, os.WriteFile(target, nil, 0o600))
	testkit.Check(t, os.Symlink(target, link))
	if os.Lchown(link, 4242, 4242) != nil {
		t.Skip("only root can give a link away")
	}
	err := input.WriteNamed(link, []byte("output"))
	if got := testkit.Must(os.ReadFile(target)); err == nil || len(got) > 0 {
		t.Errorf("got %v, and the link's target has %q", err, got)
	}
}
