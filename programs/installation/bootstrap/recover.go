package bootstrap

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/ledger/node"
)

// RecoveringSuffix is the suffix of a recovering member's data directory while it is being created.
const RecoveringSuffix = ".joining"

// RemoveIfEmpty removes a directory if it is empty. It returns an error if anything else exists at the path.
func RemoveIfEmpty(dir string) error {
	if err := syscall.Rmdir(dir); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return nil
}

// InitData creates a node's data directory at genesis. It builds the directory at tmp and then renames it, so a crash
// leaves no partial result. If rejoin is set, the node recovers its signing history from its peers before it signs.
func InitData(dir, tmp string, genesis []byte, rejoin bool) error {
	if err := RemoveIfEmpty(dir); err != nil {
		return fmt.Errorf("%s cannot be created: %w", dir, err)
	}
	if err := durable.RefuseRoot(tmp); err != nil {
		return err
	}
	if err := os.RemoveAll(tmp); err != nil {
		return err
	}
	err := node.Init(node.Config{FS: vfs.Default, Dir: tmp, Genesis: genesis, Log: QuietLog(), Rejoin: rejoin})
	if err != nil {
		return errors.Join(err, os.RemoveAll(tmp))
	}
	if err := os.Rename(tmp, dir); err != nil {
		return fmt.Errorf("initialising %s: %w", dir, err)
	}
	return durable.SyncDir(filepath.Dir(dir))
}
