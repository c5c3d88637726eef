package fsck

import (
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/order"
)

// checkOrderer reports unexpected files in the Raft directory. It checks only the structure of Raft's log, and does
// not read the snapshots: their final blocks are checked in the ledger's log, and the others are not final.
func (c *checker) checkOrderer() {
	for _, name := range slices.Sorted(mapKeys(c.files)) {
		base, ok := strings.CutPrefix(name, layout.Orderer+"/")
		if number, rest, of := strings.Cut(base, "/"); of && ofLaterLog(number) {
			base = rest
		}
		switch {
		case ok && base == order.StoreFile:
			c.checkStore(name)
		case !ok || strings.HasPrefix(base, "snapshots/"):
		case base == layout.Rejoin:
			c.note(name, "the member lost its Raft log, and will not vote in elections until it has caught up")
		default:
			c.differs(name, "is not a file that the orderer writes")
		}
	}
}

// checkStore checks the structure of Raft's database.
func (c *checker) checkStore(name string) {
	if c.cfg.FS != vfs.Default {
		return // Bolt works only on a real disk.
	}
	if err := order.CheckStore(c.path(path.Dir(name))); err != nil {
		c.differs(name, "cannot be opened: %v", err)
	}
}

// ofLaterLog reports whether a directory name is a log number above 0. Each log has its own orderer.
func ofLaterLog(name string) bool {
	n, err := strconv.ParseUint(name, 10, 64)
	return err == nil && n > 0 && strconv.FormatUint(n, 10) == name
}
