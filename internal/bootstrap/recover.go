package bootstrap

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/ledger/fsck"
	"github.com/quorate-pki/quorate/ledger/node"
)

var ErrAlone = errors.New("a member alone has nobody to take its data from")

const Joining = ".joining" // ends the name of a member's directory while it is made

// Recover makes a member's directory in a founded one, as that of a member that rejoins.
func Recover(dir, name string, genesis []byte) error {
	return InitData(filepath.Join(dir, "nodes", name), filepath.Join(dir, name+Joining), genesis, true)
}

// Vacate makes room for a directory: an empty one is as good as none. An error says that something is there.
func Vacate(place string) error {
	if err := syscall.Rmdir(place); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return nil
}

// InitData makes a node's directory at genesis. It is made beside its place and renamed into it: a crash leaves none,
// or the whole.
func InitData(place, tmp string, genesis []byte, rejoin bool) error {
	if err := Vacate(place); err != nil {
		if _, inUse := fsck.MemberSet(vfs.Default, place); errors.Is(inUse, fsck.ErrInUse) {
			return fmt.Errorf("%s: %w; it needs nothing, and two nodes of one member contradict each other", place, inUse)
		}
		return fmt.Errorf("%s is there (%w): move it away first", place, err)
	}
	if err := os.RemoveAll(tmp); err != nil {
		return err
	}
	if err := node.Init(node.Config{FS: vfs.Default, Dir: tmp, Genesis: genesis, Log: QuietLog(), Rejoin: rejoin}); err != nil {
		return err
	}
	if err := os.Rename(tmp, place); err != nil {
		return fmt.Errorf("initialising %s: %w", place, err)
	}
	return durable.SyncDir(vfs.Default, filepath.Dir(place))
}
