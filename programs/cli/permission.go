package cli

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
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
	owner, known := ownerOf(info)
	if !known {
		return ""
	}
	return fmt.Sprintf("%s belongs to %s and has mode %04o, and this process runs as %s. "+
		"Correct the owner or the mode, or run as the owner.",
		path, userName(owner), info.Mode().Perm(), userName(os.Geteuid()))
}

// userName describes a user by name, if the system knows one, and by id.
func userName(uid int) string {
	if u, err := user.LookupId(strconv.Itoa(uid)); err == nil {
		return fmt.Sprintf("%s (uid %d)", u.Username, uid)
	}
	return fmt.Sprint("uid ", uid)
}
