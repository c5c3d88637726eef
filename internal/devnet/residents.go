package devnet

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/internal/bootstrap"
	"github.com/quorate-pki/quorate/internal/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/fsck"
)

// newestSet is the newest member set that the stopped nodes of a founded directory have in force; the founders' when
// none says another. A node that cannot be read is passed over: starting it says what is wrong with it.
func newestSet(dir string, founders *ledger.MemberSet, log *slog.Logger) (*ledger.MemberSet, error) {
	nodes, err := os.ReadDir(filepath.Join(dir, "nodes"))
	if err != nil {
		return nil, fmt.Errorf("looking for members: %w", err)
	}
	newest := founders
	for _, n := range nodes {
		set, err := fsck.MemberSet(vfs.Default, filepath.Join(dir, "nodes", n.Name()))
		switch {
		case err != nil:
			log.Warn("who the members are is not learnt from this node", "member", n.Name(), "err", err)
		case set.Number > newest.Number:
			newest = set
		}
	}
	return newest, nil
}

// Residents are the members of a set whose nodes run in a founded directory: the founders, and who joined and has its
// keys there. The others are told of: who joined and runs elsewhere, whom nobody here can reach, and founders that
// left.
func Residents(dir string, founders, set *ledger.MemberSet, log *slog.Logger) (here []ledger.Member, err error) {
	for _, m := range founders.Members {
		if set.ByName(m.Name) == nil {
			log.Warn("a member that was removed is not started", "member", m.Name, "member set", set.Number)
		}
	}
	for _, m := range set.Members {
		if founders.ByName(m.Name) == nil {
			ok, err := hasKeys(dir, m.Name)
			if err != nil {
				return nil, err
			}
			if !ok {
				log.Warn("a member that joined is not started: its keys are not in orgs", "member", m.Name, "member set", set.Number)
				continue
			}
		}
		here = append(here, m)
	}
	return here, nil
}

// hasKeys reports whether a founded directory has a member's keys: of this purpose, which a node cannot do without.
func hasKeys(dir, name string) (bool, error) {
	_, err := os.Stat(filepath.Join(dir, "orgs", name, bootstrap.MemberKeys[ledger.KeyCosigning]))
	if errors.Is(err, os.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

// CheckResident refuses who cannot have a place in a founded directory: neither a founder, nor with its keys there.
// Whether the log let it in its node finds out.
func CheckResident(dir, name string, founders *ledger.MemberSet) error {
	if founders.ByName(name) != nil {
		return nil
	}
	joined, err := hasKeys(dir, name)
	if err == nil && !joined {
		err = fmt.Errorf("%q is no member; there are %v", name, bootstrap.MemberNames(founders))
	}
	if err != nil {
		return input.Usage(err)
	}
	return nil
}

// settle makes the directory of a member that joined and never ran here. Nobody can tell that it ran nowhere else and
// lost what it signed, so it rejoins: it signs nothing before a quorum has told it what its keys signed.
func (c *Consortium) settle(m ledger.Member) error {
	if c.founders.ByName(m.Name) != nil {
		return nil // founding made it; when it is gone, its operator says what is to be done
	}
	_, err := os.Stat(filepath.Join(c.Dir, "nodes", m.Name))
	if !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return bootstrap.Recover(c.Dir, m.Name, c.GenesisBlock)
}
