package fsck

import (
	"slices"
	"strconv"
	"strings"

	"github.com/quorate-pki/quorate/ledger/layout"
)

// checkOrderer reports unexpected files in the Raft directory. It does not read Raft's log or snapshots: their final
// blocks are checked in the ledger's log, and the others are not final.
func (c *checker) checkOrderer() {
	for _, name := range slices.Sorted(mapKeys(c.files)) {
		base, ok := strings.CutPrefix(name, layout.Orderer+"/")
		if number, rest, of := strings.Cut(base, "/"); of && ofLaterLog(number) {
			base = rest
		}
		switch {
		case !ok || base == "raft.db" || strings.HasPrefix(base, "snapshots/"):
		case base == layout.Rejoin:
			c.note(name, "the member lost its Raft log, and will not vote in elections until it has caught up")
		default:
			c.differs(name, "is not a file that the orderer writes")
		}
	}
}

// ofLaterLog reports whether a directory name is a log number above 0. Each log has its own orderer.
func ofLaterLog(name string) bool {
	n, err := strconv.ParseUint(name, 10, 64)
	return err == nil && n > 0 && strconv.FormatUint(n, 10) == name
}
