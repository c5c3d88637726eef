package recovery

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/programs/installation/disk"
	"github.com/quorate-pki/quorate/reason"
)

// A Survey is the latest position that a channel's surviving copies prove. It holds a validated copy of the log in a
// scratch directory, and keeps the member's node from starting, until it is closed.
type Survey struct {
	Sources []SourceReport // the member's own directory first, if it has a checkpoint

	channel  Channel
	own      *source
	sources  []*source // in the order of Sources
	lock     io.Closer
	building bool // the scratch directory belongs to this survey
	best     *node.Rebuilt
	from     string // the source of best's position
	outgrown error  // see Outgrown
}

// A SourceReport says what one source claims, and whether that counts.
type SourceReport struct {
	Source  string `json:"source"`
	Log     uint64 `json:"log"`
	Entries uint64 `json:"entries"`
	Ignored string `json:"ignored,omitempty"` // why the claim does not count
}

// NewSurvey examines the node's own data directory and the named sources. A source is an export, Channel.OwnBackup, an
// auditor's directory, a node's data directory or a node's URL. The node must be stopped.
//
// NewSurvey ignores what no quorum has signed. It fails with reason.BadCopy if nothing remains. It fails with
// reason.StaleCopy if a source proves a position that cannot be reached from the best valid copy.
func NewSurvey(ctx context.Context, c Channel, sources []string) (_ *Survey, err error) {
	s := &Survey{channel: c}
	defer func() {
		if err != nil {
			err = errors.Join(err, s.Close())
		}
	}()
	if err := s.open(ctx, sources); err != nil {
		return nil, err
	}
	if err := s.rebuildBest(ctx); err != nil {
		return nil, err
	}
	if err := s.compareCheckpoints(); err != nil {
		return nil, err
	}
	if err := s.followCertificates(); err != nil {
		return nil, err
	}
	if s.from == s.own.name { // Validation takes the first entries from the genesis block, and misses damage to them.
		discard := func(tlog.Tile, []byte, [][]byte) error { return nil }
		s.own.sound = s.own.sound && readEntries(ctx, s.own, checkpointOf(s.own.note), discard) == nil
	}
	if err := s.lookForLaterSets(ctx); err != nil {
		return nil, err
	}
	return s, nil
}

// Members returns the member set at the surveyed position.
func (s *Survey) Members() (*ledger.MemberSet, error) { return s.best.Members() }

// Time returns the time of the block at the surveyed position.
func (s *Survey) Time() time.Time { return s.best.Plan(0).Time.Time().UTC() }

// From returns the name of the source that has the surveyed position. The member's own directory wins a tie.
func (s *Survey) From() string { return s.from }

// OwnIsComplete reports whether the node's own directory has the surveyed position, undamaged entries and an index. A
// member's must also have a signer memory.
func (s *Survey) OwnIsComplete() bool {
	_, err := fs.Stat(s.own.files, layout.Signer)
	return s.from == s.own.name && s.own.sound && (err == nil || s.channel.replica)
}

// Outgrown returns an error with reason.StaleCopy if the copy is from when the channel had one member, and anything
// shows a later member set. That member is a quorum of the copy, so it could fork the log without anybody's help. No
// plan and no clock reset can start from such a copy.
func (s *Survey) Outgrown() error { return s.outgrown }

// CheckSeveralMembers refuses a copy with one member. That member needs nobody's signature for a new log, so it must go
// through a restore, which asks its owner what no copy can show.
func (s *Survey) CheckSeveralMembers() error {
	set, err := s.best.Members()
	if err != nil {
		return err
	}
	if len(set.Members) > 1 {
		return nil
	}
	if s.outgrown != nil {
		return s.outgrown
	}
	return reason.New(reason.StaleCopy, "%s has only the member %s; if that is still so, it runs quorate restore, and otherwise pass a newer copy", s.from, set.Members[0].Name)
}

// HasPeerAddress reports whether a source has stored the peer address of a member other than the named one.
func (s *Survey) HasPeerAddress(own string) bool {
	return slices.ContainsFunc(s.announcements(), func(a ledger.Announcement) bool { return a.Member != own })
}

// lookForLaterSets finds the result of Outgrown.
func (s *Survey) lookForLaterSets(ctx context.Context) error {
	set, err := s.best.Members()
	if err != nil {
		return err
	}
	if len(set.Members) > 1 {
		return nil
	}
	seen := s.channel.Seen
	if c := s.channel.config; c != nil {
		if set.ByName(c.Member) == nil {
			return nil // A node that has yet to join signs nothing.
		}
		atPeers, err := c.SeenByPeers(ctx, set, s.announcements())
		if err != nil {
			return err
		}
		inFiles, err := c.SeenInFiles()
		if err != nil {
			return err
		}
		seen = append(slices.Clip(seen), inFiles, atPeers, s.own.seen)
	}
	if newest := node.Newest(seen...); newest.Set > set.Number {
		s.outgrown = reason.New(reason.StaleCopy, "the members have changed since this copy: %s has member set %d, but %s shows set %d, so continuing would fork the ledger; use a newer backup, or run quorate restore with --peer and another member's peer address",
			s.from, set.Number, newest.Source, newest.Set)
	}
	return nil
}

// announcements returns the peer addresses that the sources have stored, with the member's own last.
func (s *Survey) announcements() (all []ledger.Announcement) {
	for _, x := range append(slices.Clip(s.sources), s.own) {
		if x.files != nil {
			raw, _ := readFile(x.files, layout.Addresses, ledger.MaxAnnouncementBytes)
			stored, _ := ledger.ParseAnnouncements(raw) // A missing or damaged file has none.
			all = append(all, stored...)
		}
	}
	return all
}

// open locks the member's own directory and opens all sources.
func (s *Survey) open(ctx context.Context, names []string) error {
	if err := disk.CheckTarget(s.channel.Data); err != nil {
		return err
	}
	if err := disk.CheckReplaceable(s.channel.scratch()); err != nil {
		return err
	}
	if err := s.channel.settleSwap(); err != nil {
		return err
	}
	own, err := openDirectory(s.channel.Data)
	if err != nil {
		return err
	}
	s.own = own
	if s.own.running {
		return fmt.Errorf("%s is in use; stop this member's node first", s.channel.Data)
	}
	if s.own.note != nil {
		s.add(s.own)
	}
	for _, name := range names {
		x, err := s.channel.openSource(ctx, name)
		if err != nil {
			return err
		}
		s.add(x)
		if x.note == nil {
			return reason.New(reason.BadCopy,
				"%s has no checkpoint; name an export, an auditor's directory or a node's data directory", name)
		}
	}
	if _, err := fs.Stat(s.own.files, layout.Genesis); err != nil {
		return nil // No node can start here.
	}
	lock, err := vfs.Default.Lock(filepath.Join(s.channel.Data, layout.Lock))
	if err != nil {
		return fmt.Errorf("locking %s: %w", s.channel.Data, err)
	}
	s.lock = lock
	return nil
}

func (s *Survey) add(x *source) {
	cp := checkpointOf(x.note)
	s.sources = append(s.sources, x)
	s.Sources = append(s.Sources, SourceReport{Source: x.name, Log: cp.Log(), Entries: cp.Size})
}

// Close removes the scratch directory and releases the sources.
func (s *Survey) Close() (err error) {
	if s.best != nil {
		err = s.best.Close()
	}
	for _, x := range s.sources {
		err = errors.Join(err, x.close())
	}
	if s.building {
		err = errors.Join(err, os.RemoveAll(s.channel.scratch()))
	}
	if s.lock != nil {
		err = errors.Join(err, s.lock.Close())
	}
	return err
}

// rebuildBest validates the sources' logs, starting with the one that claims most, until one is valid.
func (s *Survey) rebuildBest(ctx context.Context) error {
	s.building = true
	candidates := slices.Clone(s.sources)
	slices.SortStableFunc(candidates, func(a, b *source) int { return compareNotes(b.note, a.note) })
	reasons := []string{"no source has a valid copy of channel " + s.channel.Name}
	for _, x := range candidates {
		r, err := s.channel.rebuild(ctx, x)
		if err == nil {
			s.best = r
			s.from = x.name
			return nil
		}
		if !isSourceFault(ctx, err) {
			return err
		}
		s.Sources[slices.Index(s.sources, x)].Ignored = err.Error()
		reasons = append(reasons, fmt.Sprintf("%s: %v", x.name, err))
	}
	return reason.New(reason.BadCopy, "%s", strings.Join(reasons, "; "))
}

// isSourceFault reports whether an error of Channel.rebuild is due to the source, and not to this machine or build.
func isSourceFault(ctx context.Context, err error) bool {
	return ctx.Err() == nil && !errors.Is(err, state.ErrNewerProtocol) && !errors.Is(err, syscall.ENOSPC)
}

// compareCheckpoints checks that the best copy contains every checkpoint that a quorum has cosigned.
func (s *Survey) compareCheckpoints() error {
	for i, x := range s.sources {
		if !s.best.Cosigned(x.note) && s.Sources[i].Ignored == "" {
			s.Sources[i].Ignored = "no quorum of this channel has cosigned its checkpoint"
		}
		for _, note := range [][]byte{x.note, x.target} {
			if !s.best.Cosigned(note) {
				continue
			}
			cp := checkpointOf(note)
			contained, err := s.best.Contains(cp)
			if err != nil {
				return err
			}
			if !contained {
				return s.unreachable(x, fmt.Sprintf("%d final entries in log %d", cp.Size, cp.Log()),
					s.Sources[i].Ignored)
			}
		}
	}
	return nil
}

// followCertificates extends the best copy to the highest block that a quorum has voted for.
func (s *Survey) followCertificates() error {
	blocks := map[ledger.Hash]*ledger.Block{}
	for _, x := range s.sources {
		for _, raw := range x.certified.Blocks {
			if b, err := ledger.ParseBlock(raw); err == nil {
				blocks[b.Hash] = b
			}
		}
	}
	var highest *source
	for _, x := range s.sources {
		c := x.certified.Certificate
		if c != nil && s.best.Later(c) &&
			(highest == nil || c.Position().Compare(highest.certified.Certificate.Position()) > 0) {
			highest = x
		}
	}
	if highest == nil || s.channel.finalOnly {
		return nil
	}
	c := highest.certified.Certificate
	if err := s.best.Extend(c, blocks); err != nil {
		proof := fmt.Sprintf("a certified block at height %d in log %d", c.Height, c.Log)
		return s.unreachable(highest, proof, err.Error())
	}
	s.from = highest.name
	return nil
}

// unreachable returns the error for a source that proves what the best copy lacks.
func (s *Survey) unreachable(x *source, proof, why string) error {
	if why != "" {
		why = " (" + why + ")"
	}
	advice := "leave that source out"
	if x == s.own {
		advice = "move that directory out of the folder"
	}
	return reason.New(reason.StaleCopy, "%s proves that the ledger had %s, which the valid copy in %s does not reach%s; find a better copy, or %s to accept the loss",
		x.name, proof, s.from, why, advice)
}
