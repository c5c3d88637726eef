package devnet

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/fsck"
	"github.com/quorate-pki/quorate/programs/bootstrap"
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

// LocalMembers returns the members of set whose nodes run in dir: the initial members, and later members whose keys are
// in dir. It logs a warning for each member that has left or that runs elsewhere.
func LocalMembers(dir string, firstMembers, set *ledger.MemberSet, log *slog.Logger) (here []ledger.Member, err error) {
	for _, m := range firstMembers.Members {
		if set.ByName(m.Name) == nil {
			log.Warn("not starting a member that was removed", "member", m.Name, "member set", set.Number)
		}
	}
	for _, m := range set.Members {
		if firstMembers.ByName(m.Name) == nil {
			ok, err := hasKeys(dir, m.Name)
			if err != nil {
				return nil, err
			}
			if !ok {
				log.Warn("not starting a member whose keys are not in orgs", "member", m.Name, "member set", set.Number)
				continue
			}
		}
		here = append(here, m)
	}
	return here, nil
}

// hasKeys reports whether dir has a member's keys. It looks for the cosigning key, which every node needs.
func hasKeys(dir, name string) (bool, error) {
	_, err := os.Stat(filepath.Join(dir, "orgs", name, bootstrap.MemberKeys[ledger.KeyCosigning]))
	if errors.Is(err, os.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

// CheckLocalMember returns an error unless name is an initial member or has its keys in dir. The member's node later
// checks that the consortium has admitted it.
func CheckLocalMember(dir, name string, firstMembers *ledger.MemberSet) error {
	if firstMembers.ByName(name) != nil {
		return nil
	}
	joined, err := hasKeys(dir, name)
	if err == nil && !joined {
		err = fmt.Errorf("%q is not a member; the members are %v", name, firstMembers.Names())
	}
	if err != nil {
		return input.Usage(err)
	}
	return nil
}

// initLateMember creates the data directory of a member that joined later and has never run here. The member may have
// signed on another machine, so it starts in recovery and first learns its signatures from a quorum.
func (c *Consortium) initLateMember(m ledger.Member) error {
	if c.firstMembers.ByName(m.Name) != nil {
		return nil // If its directory is gone, the operator must run recover.
	}
	_, err := os.Stat(filepath.Join(c.Dir, "nodes", m.Name))
	if !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return bootstrap.Recover(c.Dir, m.Name, c.GenesisBlock)
}
