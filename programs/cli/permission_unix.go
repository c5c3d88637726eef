//go:build unix

package cli

import (
	"errors"
	"fmt"
	"os"
	"syscall"

	"github.com/quorate-pki/quorate/internal/durable"
)

// AsOwner calls work as the user who owns a directory, if this process runs as root. A daemon can then read the files
// that a command under sudo adds. A daemon that has been taken over also cannot lead root to other files with links.
// The change applies to all goroutines.
func AsOwner(dir string, work func() error) error {
	dir, info := OtherOwner(dir)
	if info == nil {
		return work()
	}
	if !durable.OwnedByUser(info) {
		return durable.SharedError(dir) // There is no owner to become.
	}
	uid, gid, _ := durable.Owner(info)
	ownGID := os.Getegid()
	if err := become(uid, gid); err != nil {
		return fmt.Errorf("becoming %s, who owns %s: %w", userName(uid), dir, err)
	}
	err := work()
	// The process returns to root even if the work has failed.
	return errors.Join(err, syscall.Seteuid(0), syscall.Setegid(ownGID))
}

// become changes the effective user and group. The user comes last, because only root can change the groups.
func become(uid, gid int) error {
	if err := syscall.Setgroups(nil); err != nil {
		return err
	}
	if err := syscall.Setegid(gid); err != nil {
		return err
	}
	return syscall.Seteuid(uid)
}
