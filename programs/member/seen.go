package member

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon/trustpolicy"
	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/node"
)

// SetSuffix turns the path of a data directory into that of a file with the channel id and the number of the newest
// member set. The file is outside the directory, so that it remains when somebody puts an old copy back.
const SetSuffix = ".member-set"

// recordMemberSets keeps the file with the suffix SetSuffix current until ctx ends.
func (m *Member) recordMemberSets(ctx context.Context) {
	file := m.cfg.setFile
	recorded := max(readSetFile(file, m.channel.ID).Set, m.channel.Set.Number)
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

// readSetFile returns the zero value if the file is missing, damaged or of another channel.
func readSetFile(file string, channel ledger.Hash) (seen node.Sighting) {
	data, _ := input.ReadSmall(file, 1<<10)
	if _, err := fmt.Sscanf(string(data), fmt.Sprintf("%x %%d", channel), &seen.Set); err == nil {
		seen.Source = file
	}
	return seen
}

// SeenInFiles returns the newest member set that the files around the data directory show: the node's own record, and
// the trust policies of the service in the same folder. It includes copies that a restore has kept under longer names.
func (c *Config) SeenInFiles() (newest node.Sighting) {
	data := filepath.Dir(c.Data)
	for _, dir := range []string{c.Dir, filepath.Dir(data), data} {
		entries, _ := os.ReadDir(dir) // A directory that cannot be read has no evidence.
		for _, e := range entries {
			switch file := filepath.Join(dir, e.Name()); {
			case strings.HasPrefix(file, c.Data+SetSuffix):
				newest = node.Newest(newest, readSetFile(file, c.ChannelID))
			case strings.HasPrefix(e.Name(), "policy"), strings.HasPrefix(e.Name(), trustpolicy.CopyName):
				newest = node.Newest(newest, c.SeenInPolicies(file))
			}
		}
	}
	return newest
}

// SeenInPolicies returns the newest member set that one of the files names. It ignores a file that is not a trust
// policy of this channel.
func (c *Config) SeenInPolicies(files ...string) (newest node.Sighting) {
	for _, file := range files {
		if p, err := input.ParsePolicyFile(file); err == nil && p.Set != nil && p.Covers(c.Set.Origin(0)) {
			newest = node.Newest(newest, node.Sighting{Set: p.Set.Number, Source: "the trust policy " + file})
		}
	}
	return newest
}

// SeenByPeers asks the configured peers, and those with an announcement, for the member sets after known. It returns
// the newest. Of one member's announcements, the last counts.
func (c *Config) SeenByPeers(
	ctx context.Context, known *ledger.MemberSet, announced []ledger.Announcement,
) (node.Sighting, error) {
	cfg := MemberConfig{Name: c.Member, Keys: c.keys, Addresses: c.Peers, Fixed: c.FixedPeers, Now: Clock,
		Log: slog.New(slog.DiscardHandler)}
	nc, err := cfg.nodeConfig(&Channel{ID: c.ChannelID, Set: known})
	if err != nil {
		return node.Sighting{}, fmt.Errorf("asking the peers: %w", err)
	}
	defer nc.Network.Close()
	nc.Network.Restore(announced)
	return node.AskPeers(ctx, nc.Network, known), ctx.Err()
}
