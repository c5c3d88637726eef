package cli

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"strconv"

	"github.com/quorate-pki/quorate/internal/durable"
)

// explainPermission returns a sentence with the owner of the path that err was denied access to, and with this
// process's user. It returns "" for other errors.
func explainPermission(err error) string {
	denied, ok := errors.AsType[*fs.PathError](err)
	if !ok || !errors.Is(denied, fs.ErrPermission) {
		return ""
	}
	// The obstacle is the last part of the path that this process can see.
	path, _ := filepath.Abs(denied.Path) // Without a working directory, the path is empty and has no owner.
	info, err := os.Stat(path)
	for err != nil && path != filepath.Dir(path) {
		path = filepath.Dir(path)
		info, err = os.Stat(path)
	}
	if err != nil {
		return ""
	}
	owner, _, known := durable.Owner(info)
	if !known {
		return ""
	}
	return fmt.Sprintf("%s belongs to %s and has mode %04o, and this process runs as %s. Correct the owner or the mode, or run as the owner.",
		path, userName(owner), info.Mode().Perm(), userName(os.Geteuid()))
}

// userName describes a user by name, if the system knows one, and by id.
func userName(uid int) string {
	if u, err := user.LookupId(strconv.Itoa(uid)); err == nil {
		return fmt.Sprintf("%s (uid %d)", u.Username, uid)
	}
	return fmt.Sprint("uid ", uid)
}

// OwnDirectory returns the absolute path of a directory, without symbolic links. It returns an error if a user other
// than this one and root can change the directory's entries, or replace the directory. It reads only owners and modes,
// and accepts every directory on a system without them.
func OwnDirectory(dir string) (string, error) {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return "", err
	}
	dir, err = filepath.EvalSymlinks(dir)
	if err != nil {
		return "", err
	}
	top, err := os.Stat(string(filepath.Separator))
	if err != nil {
		return "", err
	}
	root, _, known := durable.Owner(top) // In a user namespace, root has another id than 0.
	for path, below := dir, ""; known && path != below; path, below = filepath.Dir(path), path {
		info, err := os.Lstat(path)
		if err != nil {
			return "", err
		}
		uid, gid, _ := durable.Owner(info)
		switch mode := info.Mode(); {
		case uid != os.Geteuid() && uid != root:
			return "", fmt.Errorf("%s belongs to %s", path, userName(uid))
		case path != dir && mode&fs.ModeSticky != 0: // Nobody can rename the entries of others, as in /tmp.
		case mode&0o002 != 0, mode&0o020 != 0 && !ownGroup(gid):
			return "", fmt.Errorf("other users can write to %s, which chmod go-w prevents", path)
		}
	}
	return dir, nil
}

// ownGroup reports whether a group is the one that many systems create for each user alone, under the user's name.
func ownGroup(gid int) bool {
	u, err := user.Current()
	if err != nil || u.Gid != strconv.Itoa(gid) {
		return false
	}
	group, err := user.LookupGroupId(u.Gid)
	return err == nil && group.Name == u.Username
}
