// Package recovery copies and replaces a node's log, and continues a channel after a quorum has lost its data.
//
// A copy holds the public log and nothing that records what the member has signed. A restored member therefore asks a
// quorum of its peers, like one that has lost everything. If no quorum can answer, the members agree on a plan: the
// latest position that a quorum is proved to have reached, and a new log to continue in. A quorum of governance keys
// signs the plan, and each member then seals all earlier logs there. See docs/decisions/16-lost-quorum.md.
//
// No copy of the log is trusted. Every block is validated again before a member uses it. A copy only reads the files of
// a running node, so the node needs no route for backups.
//
// clock.go repairs a sole member that has signed with a wrong clock.
package recovery

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/policies"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
	"github.com/quorate-pki/quorate/programs/member"
)

// A Channel is one ledger at one member.
type Channel struct {
	Name    string
	ID      ledger.Hash
	Genesis []byte // the genesis block, which is trusted
	Data    string // the node's data directory; it need not exist

	// OwnBackup is the only source of a survey that may be a backup with private keys. It also supplies the files that
	// cannot be derived from the log.
	OwnBackup string
	// Seen are sightings of member sets, besides those that the node's own files and its peers give.
	Seen []node.Sighting

	logSeen   uint64 // the highest log that a trust policy names; see LookAround
	replica   bool
	finalOnly bool           // a survey leaves out the blocks that are certified but not final
	config    *member.Config // nil unless ChannelOf has made the Channel
}

// ChannelOf returns the channel of the node that a configuration describes.
func ChannelOf(c *member.Config) Channel {
	return Channel{Name: c.Set.Channel, ID: c.ChannelID, Genesis: c.GenesisBlock, Data: c.Data,
		replica: c.Replica != nil, config: c}
}

// scratch returns the directory in which new data is built, before it replaces c.Data.
func (c Channel) scratch() string { return c.Data + bootstrap.RecoveringSuffix }

// rebuild validates a source's log into the scratch directory.
func (c Channel) rebuild(ctx context.Context, s *source) (*node.Rebuilt, error) {
	if err := os.RemoveAll(c.scratch()); err != nil {
		return nil, err
	}
	cfg := node.Config{FS: vfs.Default, Dir: c.scratch(), Engines: policies.NewEngines(),
		Genesis: c.Genesis, Log: bootstrap.QuietLog(), ForReplica: c.replica}
	if err := c.checkSpace(); err != nil {
		return nil, err
	}
	bundles := &whileSpace{channel: c, tiles: s.bundles}
	rebuilt, err := node.Rebuild(ctx, cfg, s.note, bundles)
	if full := bundles.full.Load(); err != nil && full != nil {
		return nil, *full
	}
	return rebuilt, err
}

// checkSpace fails with syscall.ENOSPC if the node's disk is almost full. The index panics if one of its writes fails,
// so a command must stop before that.
func (c Channel) checkSpace() error {
	dir := filepath.Dir(c.Data)
	if err := daemon.CheckDisk(dir); err != nil {
		return fmt.Errorf("%s: %w; make room for a second copy of the node's data, and run the command again", dir, err)
	}
	return nil
}

// whileSpace reads tiles until the node's disk is almost full.
type whileSpace struct {
	channel Channel
	tiles   tlog.TileReader
	full    atomic.Pointer[error]
}

// ReadTile implements tlog.TileReader.
func (w *whileSpace) ReadTile(t tlog.Tile) ([]byte, error) {
	if err := w.channel.checkSpace(); err != nil {
		w.full.Store(&err)
		return nil, err
	}
	return w.tiles.ReadTile(t)
}

// StartEmpty creates the node's data directory at genesis, so that the node fetches the whole log. A member's node
// signs nothing until a quorum has reported what it signed before.
func (c Channel) StartEmpty() error {
	if err := c.checkSpace(); err != nil {
		return err
	}
	return bootstrap.InitData(c.Data, c.scratch(), c.Genesis, !c.replica)
}
