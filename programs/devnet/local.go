package devnet

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/fsck"
)

// newestSet returns the newest member set that is active on any of the stopped nodes in dir, or else the initial set.
// It skips an unreadable node, because starting that node reports the problem.
func newestSet(dir string, firstMembers *ledger.MemberSet, log *slog.Logger) (*ledger.MemberSet, error) {
	nodes, err := os.ReadDir(filepath.Join(dir, "nodes"))
	if err != nil {
		return nil, fmt.Errorf("looking for members: %w", err)
	}
	newest := firstMembers
	for _, n := range nodes {
		set, err := fsck.MemberSet(vfs.Default, filepath.Join(dir, "nodes", n.Name()))
		switch {
		case !n.IsDir(): // A backup leaves a file here.
		case err != nil:
			log.Warn("cannot read the member set from this node", "member", n.Name(), "err", err)
		case set.Number > newest.Number:
			newest = set
		}
	}
	return newest, nil
}

// LocalMembers returns the members of set whose nodes run in a consortium's directory. Those are the initial members
// that have not left. A member that joined later runs from its own folder.
func LocalMembers(firstMembers, set *ledger.MemberSet, log *slog.Logger) (here []ledger.Member) {
	for _, first := range firstMembers.Members {
		if m := set.ByName(first.Name); m != nil {
			here = append(here, *m)
		} else {
			log.Warn("not starting a member that was removed", "member", first.Name, "member set", set.Number)
		}
	}
	return here
}
