//go:build unix

package cli_test

import (
	"io/fs"
	"os"
	"path/filepath"
	"testing"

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
