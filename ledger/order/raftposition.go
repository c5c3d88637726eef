package order

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/quorate-pki/quorate/ledger"
)

// No signature covers a block's index in the Raft log, and the library trusts the index that a snapshot claims. A
// member that installed a snapshot with a forged index would skip all entries up to it, and would not vote for any
// member behind it. A member therefore installs a snapshot only if enough others confirm its position.

// Position describes a member's Raft log at an index that the member has applied.
type Position struct {
	Term          uint64   // term of the entry at the index
	Head          Ref      // newest block at or before the index, or a later one if that is no longer known
	Configured    uint64   // index of the configuration that applies there
	Configuration [32]byte // hash of that configuration
}

// ErrNoPosition means that this member has not applied its log up to the index, or no longer knows that position.
var ErrNoPosition = errors.New("this member does not know that log position")

// errPosition means that too few members confirm a position.
var errPosition = errors.New("too few members confirm this log position")

// maxHistory limits the records of each kind in logHistory. At the limit, the older half is dropped.
const maxHistory = 1 << 12

// logHistory records the newest block and the configuration at recent log indexes. It is safe for concurrent use.
type logHistory struct {
	mu             sync.Mutex
	heads          []appliedAt  // sorted by index
	configurations []configured // sorted by index
}

// appliedAt is the newest block after applying an entry or a snapshot at an index.
type appliedAt struct {
	index, term uint64
	head        Ref
}

type configured struct {
	index uint64
	hash  [32]byte
}

// applied records an applied entry.
func (p *logHistory) applied(at appliedAt) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.heads) == maxHistory {
		p.heads = slices.Clone(p.heads[maxHistory/2:])
	}
	p.heads = append(p.heads, at)
}

// restored records a snapshot, and drops the blocks recorded before it.
func (p *logHistory) restored(meta *raft.SnapshotMeta, head Ref) {
	p.configure(meta.ConfigurationIndex, meta.Configuration)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.heads = []appliedAt{{meta.Index, meta.Term, head}}
}

// configure records the configuration at an index.
func (p *logHistory) configure(index uint64, c raft.Configuration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.configurations) == maxHistory {
		p.configurations = slices.Clone(p.configurations[maxHistory/2:])
	}
	at, there := slices.BinarySearchFunc(p.configurations, index, func(x configured, i uint64) int {
		return compare(x.index, i)
	})
	if !there {
		p.configurations = slices.Insert(p.configurations, at, configured{index: index})
	}
	p.configurations[at].hash = ledger.Sum(raft.EncodeConfiguration(c))
}

// replaced drops the configurations at or after an index, because those entries are being overwritten.
func (p *logHistory) replaced(from uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.configurations = slices.DeleteFunc(p.configurations, func(x configured) bool { return x.index >= from })
}

// around returns the last record at or before index and the first at or after it. A missing record is zero.
func (p *logHistory) around(index uint64) (before, after appliedAt) {
	p.mu.Lock()
	defer p.mu.Unlock()
	at, there := slices.BinarySearchFunc(p.heads, index, func(x appliedAt, i uint64) int { return compare(x.index, i) })
	if at < len(p.heads) {
		after = p.heads[at]
	}
	if there {
		before = after
	} else if at > 0 {
		before = p.heads[at-1]
	}
	return before, after
}

// configuration returns the configuration that applies at an index.
func (p *logHistory) configuration(index uint64) (c configured, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, x := range p.configurations {
		if x.index <= index {
			c = x
			ok = true
		}
	}
	return c, ok
}

// final returns the largest log index whose newest block is at or below the final height.
func (p *logHistory) final(height uint64) uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, x := range slices.Backward(p.heads) {
		if x.head.Height <= height {
			return x.index
		}
	}
	return 0
}

func compare(a, b uint64) int {
	switch {
	case a < b:
		return -1
	case a > b:
		return 1
	}
	return 0
}

// positions tells peers what this member's log has at an index, and has them confirm what a leader claims about one.
type positions struct {
	cfg  *RaftConfig
	life *lifecycle
	fsm  *fsm
	logs raft.LogStore
}

// at returns the position at an index that this member has applied, or ErrNoPosition.
func (ps *positions) at(index uint64) (Position, error) {
	term, ok := ps.termAt(index)
	head, known := ps.headAt(index)
	c, configured := ps.fsm.history.configuration(index)
	if !ok || !known || !configured {
		return Position{}, ErrNoPosition
	}
	return Position{Term: term, Head: head, Configured: c.index, Configuration: c.hash}, nil
}

// termAt returns the term of the entry at index. Terms never decrease, so the term of a compacted entry is known if the
// records before and after it have the same term.
func (ps *positions) termAt(index uint64) (term uint64, ok bool) {
	var l raft.Log
	if ps.logs.GetLog(index, &l) == nil {
		return l.Term, true
	}
	before, after := ps.fsm.history.around(index)
	return after.term, before.index > 0 && before.term == after.term
}

// headAt returns the newest block at or before index, or a later one if that is no longer known.
func (ps *positions) headAt(index uint64) (Ref, bool) {
	before, after := ps.fsm.history.around(index)
	for i := index; before.index > 0 && i > before.index; i-- {
		var l raft.Log
		// The entry is gone, or is a block that is not yet applied.
		if ps.logs.GetLog(i, &l) != nil || l.Type == raft.LogCommand {
			before = appliedAt{}
		}
	}
	if before.index > 0 {
		return before.head, true
	}
	return after.head, after.index > 0
}

// confirmed asks the other members for their position at index. It succeeds once so many agree that, counting the
// sender, at least one of them is honest.
func (ps *positions) confirmed(ctx context.Context, sender string, index uint64, agrees func(Position) error) error {
	names, quorum := ps.cfg.Now()
	need := len(names) - quorum // f members and the sender make f+1
	if !slices.Contains(names, sender) {
		need++
	}
	type answer struct {
		member string
		at     Position
		err    error
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	others := slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		return name == sender || name == ps.cfg.Self
	})
	answers := make(chan answer, len(others))
	for _, name := range others {
		go func() {
			at, err := ps.cfg.Position(ctx, name, index)
			answers <- answer{name, at, err}
		}()
	}
	errs := []error{fmt.Errorf("%w: index %d from %s needs %d confirmations", errPosition, index, sender, need)}
	for range others {
		if need <= 0 {
			return nil
		}
		a := <-answers
		if a.err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", a.member, a.err))
			continue
		}
		if err := agrees(a.at); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", a.member, err))
			continue
		}
		need--
	}
	if need <= 0 {
		return nil
	}
	return errors.Join(errs...)
}

// checkSnapshotPosition checks that enough members confirm the snapshot's last index, term and configuration. It also
// checks that the snapshot omits no block up to that index, because the library would never deliver such a block.
func (ps *positions) checkSnapshotPosition(
	ctx context.Context, sender string, in *raft.InstallSnapshotRequest, blocks []Ordered,
) error {
	c, err := configuration(in.Configuration)
	if err != nil {
		return err
	}
	hash := ledger.Sum(raft.EncodeConfiguration(c))
	return ps.confirmed(ctx, sender, in.LastLogIndex, func(p Position) error {
		switch {
		case p.Term != in.LastLogTerm:
			return fmt.Errorf("its entry has term %d, not %d", p.Term, in.LastLogTerm)
		case p.Configured != in.ConfigurationIndex || p.Configuration != hash:
			return errors.New("it has a different configuration at that index")
		}
		return checkChain(blocks, ps.fsm.app.Last().Height, p.Head)
	})
}

// checkFinalKept rejects entries that would overwrite a final part of this member's log, unless enough members confirm
// them. The library would truncate the log and then apply nothing until the log reached its old length. Errors wrap
// errPosition.
func (ps *positions) checkFinalKept(sender string, entries []*raft.Log) error {
	if len(entries) == 0 {
		return nil
	}
	final := ps.fsm.history.final(ps.fsm.app.Last().Height)
	for _, e := range entries {
		if e.Index > final {
			return nil
		}
		term, ok := ps.termAt(e.Index)
		if !ok || term == e.Term {
			continue
		}
		ctx, cancel := context.WithTimeout(ps.life.ctx, ps.cfg.Stuck/2)
		defer cancel()
		return ps.confirmed(ctx, sender, e.Index, func(p Position) error {
			if p.Term != e.Term {
				return fmt.Errorf("its entry has term %d, not %d", p.Term, e.Term)
			}
			return nil
		})
	}
	return nil
}

// checkChain checks that blocks contains the whole hash chain from the height from, exclusive, up to head.
func checkChain(blocks []Ordered, from uint64, head Ref) error {
	for at := head.Hash; head.Height > from; head.Height-- {
		i := slices.IndexFunc(blocks, func(b Ordered) bool { return b.Hash == at })
		if i < 0 {
			return fmt.Errorf("the snapshot lacks its block at height %d", head.Height)
		}
		h, _, err := ledger.BlockHeader(blocks[i].Block)
		if err != nil {
			return err
		}
		at = h.Previous
	}
	return nil
}
