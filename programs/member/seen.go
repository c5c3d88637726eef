package member

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/daemon/trustpolicy"
	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// SetSuffix turns the path of a data directory into that of a file with the channel id and the number of the newest
// member set. The file is outside the directory, so that it remains when somebody puts an old copy back.
const SetSuffix = ".member-set"

// recordMemberSets keeps the file with the suffix SetSuffix current until ctx ends.
func (m *Member) recordMemberSets(ctx context.Context) {
	file := m.cfg.setFile
	seen, _ := readSetFile(file, m.channel.ID) // The node has read the file before its start.
	recorded := max(seen.Set, m.channel.Set.Number)
	for {
		changed := m.Node.Changed()
		if set, _ := setNow(ctx, m.Node); set != nil && set.Number > recorded { // A failed read is repeated.
			recorded = set.Number
			if err := durable.WriteFile(file, fmt.Appendf(nil, "%x %d\n", m.channel.ID, recorded), 0o600); err != nil {
				m.cfg.Log.Warn("cannot record the new member set", "err", err)
			}
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// readEvidence reads a file that may show a member set. It returns nil if there is none, or if its kind or size rules
// that out.
func readEvidence(file string) ([]byte, error) {
	info, err := os.Stat(file)
	if err != nil {
		return nil, unlessAbsent(err)
	}
	if !info.Mode().IsRegular() || info.Size() > tlog.MaxPolicy {
		return nil, nil
	}
	data, err := os.ReadFile(file)
	return data, unlessAbsent(err)
}

// unlessAbsent returns nil for an error about missing evidence, and explains any other.
func unlessAbsent(err error) error {
	if err == nil || errors.Is(err, os.ErrNotExist) {
		return nil
	}
	return fmt.Errorf("%w; it may show that further members have joined, so make it readable", err)
}

// readSetFile returns the zero value if the file is missing, damaged or of another channel.
func readSetFile(file string, channel ledger.Hash) (seen node.Sighting, _ error) {
	data, err := readEvidence(file)
	if err != nil {
		return seen, err
	}
	if _, err := fmt.Sscanf(string(data), fmt.Sprintf("%x %%d", channel), &seen.Set); err == nil {
		seen.Source = file
	}
	return seen, nil
}

// SeenInFiles returns the newest member set that the files around the data directory show: the node's own record, and
// the trust policies of the service in the same folder. It includes copies that a restore has kept under longer names.
// It fails if it cannot read one of them, or their directory.
func (c *Config) SeenInFiles() (newest node.Sighting, _ error) {
	dirs := []string{c.Dir, filepath.Dir(c.Data)}
	if state := filepath.Dir(dirs[1]); strings.HasPrefix(state, c.Dir) {
		dirs = append(dirs, state)
	}
	for _, dir := range dirs {
		entries, err := os.ReadDir(dir)
		if err := unlessAbsent(err); err != nil {
			return newest, err
		}
		for _, e := range entries {
			var seen node.Sighting
			switch file := filepath.Join(dir, e.Name()); {
			case strings.HasPrefix(file, c.Data+SetSuffix):
				seen, err = readSetFile(file, c.ChannelID)
			case strings.HasPrefix(e.Name(), "policy"), strings.HasPrefix(e.Name(), trustpolicy.CopyName):
				seen, err = c.SeenInPolicies(file)
			}
			if err != nil {
				return newest, err
			}
			newest = node.Newest(newest, seen)
		}
	}
	return newest, nil
}

// SeenInPolicies returns the newest member set that one of the files names. It ignores a file that is missing or not a
// trust policy of this channel, and fails for one that it cannot read.
func (c *Config) SeenInPolicies(files ...string) (newest node.Sighting, _ error) {
	for _, file := range files {
		data, err := readEvidence(file)
		if err != nil {
			return newest, err
		}
		if p, err := tlog.ParsePolicy(data); err == nil && p.Set != nil && p.Covers(c.Set.Origin(0)) {
			newest = node.Newest(newest, node.Sighting{Set: p.Set.Number, Source: "the trust policy " + file})
		}
	}
	return newest, nil
}

// SeenByPeers asks the configured peers, and those with an announcement, for the member sets after known. It returns
// the newest. Of one member's announcements, the last counts. It asks nobody unless [Config.KeysOpened].
func (c *Config) SeenByPeers(
	ctx context.Context, known *ledger.MemberSet, announced []ledger.Announcement,
) (node.Sighting, error) {
	if !c.KeysOpened() {
		return node.Sighting{}, nil
	}
	cfg := MemberConfig{Name: c.Member, Keys: c.keys, Addresses: c.Peers, Fixed: c.FixedPeers, Now: time.Now,
		Log: slog.New(slog.DiscardHandler)}
	nc, err := cfg.nodeConfig(&Channel{ID: c.ChannelID, Set: known})
	if err != nil {
		return node.Sighting{}, fmt.Errorf("asking the peers: %w", err)
	}
	defer nc.Network.Close()
	nc.Network.Restore(announced)
	return node.AskPeers(ctx, nc.Network, known), ctx.Err()
}
