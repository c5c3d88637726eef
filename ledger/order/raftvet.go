package order

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"

	"github.com/hashicorp/raft"

	"github.com/quorate-pki/quorate/ledger"
)

// The Raft library trusts its peers. It accepts any term, stores any entry at any index, and panics on a configuration
// that does not decode. This file checks each message before the library sees it. A dishonest member can then at worst
// stall the ordering, and cannot crash another member.

const (
	// maxTermStep is the largest accepted jump in the term. Honest elections at one per second would take eight years
	// to get that far. An attacker needs 2^36 jumps, each with a disk sync, to exhaust the terms.
	maxTermStep = 1 << 28
	// maxMessage is the maximum size of a request: maxEntries blocks, or a snapshot.
	maxMessage = max(maxEntries*(ledger.MaxBlock+1<<10), maxSnapshot) + 64<<10
	maxReply   = 64 << 10
	// A peer may send at most maxLarge messages larger than smallMessage at a time. A message stays in memory until it
	// is complete, and a peer can have 64 connections. An honest peer sends one such message, and may retry it on a
	// second connection.
	smallMessage = ledger.MaxBlock + 64<<10
	maxLarge     = 2
	// bareTail multiplies the limit on uncommitted entries for entries without data, which take only a few hundred
	// bytes. A new leader starts with such entries. It must be able to append them even if a dishonest leader left the
	// maximum number of uncommitted blocks.
	bareTail = 256
)

// errMessage marks a message that no honest member would send.
var errMessage = errors.New("protocol violation")

func invalidMessage(format string, args ...any) error {
	return fmt.Errorf("%w: %s", errMessage, fmt.Sprintf(format, args...))
}

// vet checks the messages of peers.
type vet struct {
	initial        []byte            // the encoded initial configuration
	known          func() [][]string // the members of each set that this member has executed
	term           func() uint64     // this member's current term
	leader         func() string     // the leader that this member follows
	applied        func() uint64     // this member's last applied index
	tail           uint64            // maximum number of uncommitted blocks to store
	checkFinalKept func(peer string, entries []*raft.Log) error
	block          func(term uint64, data []byte) error // validates the block in an entry's data
}

func (v vet) message(peer string, cmd any) error {
	switch c := cmd.(type) {
	case *raft.AppendEntriesRequest:
		return v.entries(peer, c)
	case *raft.InstallSnapshotRequest:
		return v.snapshot(c)
	case *raft.RequestVoteRequest:
		return v.checkTerm(c.Term)
	case *raft.RequestPreVoteRequest:
		return v.checkTerm(c.Term)
	case *raft.TimeoutNowRequest:
		switch leader := v.leader(); leader {
		case peer:
		case "": // this member may already have dropped a leader that is shutting down
			return errNoLeader
		default:
			return invalidMessage("%s transfers leadership, but the leader is %s", peer, leader)
		}
		return nil
	}
	return invalidMessage("a %T", cmd)
}

// checkTerm rejects a term that is more than maxTermStep ahead. It applies to responses too, because the library adopts
// a higher term from a response.
func (v vet) checkTerm(term uint64) error {
	if now := v.term(); term > now && term-now > maxTermStep {
		return invalidMessage("term %d, in term %d", term, now)
	}
	return nil
}

// entries checks that the entries are consecutive and that each is valid. This must happen before the library sees
// them, because it deletes conflicting entries before it stores the new ones.
func (v vet) entries(peer string, a *raft.AppendEntriesRequest) error {
	if err := v.checkTerm(a.Term); err != nil {
		return err
	}
	if a.Term < v.term() {
		return nil // the library rejects an old term without reading the entries, so skip the validation
	}
	if len(a.Entries) > maxEntries || a.PrevLogEntry > maxIndex-maxEntries {
		return invalidMessage("%d entries after index %d", len(a.Entries), a.PrevLogEntry)
	}
	term := a.PrevLogTerm
	for i, e := range a.Entries {
		// Terms must never decrease within a log. Otherwise a later snapshot would sort as older than an earlier one,
		// and the library would panic at the next start.
		if e == nil || e.Index != a.PrevLogEntry+1+uint64(i) || e.Term < term || e.Term > a.Term ||
			len(e.Extensions) > 0 {
			return invalidMessage("entry %d of %d after index %d", i, len(a.Entries), a.PrevLogEntry)
		}
		term = e.Term
		if err := v.checkUncommitted(e, max(a.LeaderCommitIndex, v.applied())); err != nil {
			return err
		}
		switch e.Type {
		case raft.LogCommand:
			if err := v.block(e.Term, e.Data); err != nil {
				return fmt.Errorf("entry %d: %w", e.Index, err)
			}
		case raft.LogNoop, raft.LogBarrier:
			if len(e.Data) > 0 {
				return invalidMessage("an entry of type %d with data", e.Type)
			}
		case raft.LogConfiguration:
			// Only governance changes the members, so the configuration must match a member set.
			if e.Index == 1 && !bytes.Equal(e.Data, v.initial) {
				return invalidMessage("another configuration, at index %d", e.Index)
			}
			if err := checkConfiguration(e.Data, v.known()); e.Index > 1 && err != nil {
				return fmt.Errorf("entry %d: %w", e.Index, err)
			}
		default:
			return invalidMessage("an entry of type %d", e.Type)
		}
	}
	return v.checkFinalKept(peer, a.Entries)
}

// checkUncommitted limits how far an entry may be beyond the commit index. Snapshots compact only committed entries, so
// a leader that never commits could otherwise fill the disk.
func (v vet) checkUncommitted(e *raft.Log, committed uint64) error {
	tail := v.tail
	if len(e.Data) == 0 {
		tail *= bareTail
	}
	if e.Index > committed && e.Index-committed > tail {
		return invalidMessage("entry %d is too far beyond the commit index %d", e.Index, committed)
	}
	return nil
}

func (v vet) snapshot(in *raft.InstallSnapshotRequest) error {
	switch {
	case in.SnapshotVersion != 1:
		return invalidMessage("a snapshot of version %d", in.SnapshotVersion)
	case in.Size < 0 || in.Size > maxSnapshot:
		return invalidMessage("a snapshot of %d bytes", in.Size)
	case in.ConfigurationIndex > in.LastLogIndex:
		return invalidMessage("a snapshot whose configuration is after its last index")
	case in.LastLogIndex > maxIndex/2: // leave room for further entries
		return invalidMessage("a snapshot of index %d", in.LastLogIndex)
	case in.LastLogTerm > in.Term:
		return invalidMessage("a snapshot of term %d, in term %d", in.LastLogTerm, in.Term)
	}
	return v.checkTerm(in.Term)
}

// errSnapshotApplied means that this member has already applied everything in a snapshot. Installing it would make the
// library look for compacted entries and panic.
var errSnapshotApplied = errors.New("the snapshot is already applied")

// vetSnapshot checks a peer's snapshot before it is installed. Its blocks must be valid, its final height must really
// be final, its configuration must match a member set, and other members must confirm its position. It returns
// errSnapshotApplied if the snapshot is not needed.
func (ps *positions) vetSnapshot(peer string, in *raft.InstallSnapshotRequest, raw []byte) error {
	s, blocks, err := parseSnapshot(raw)
	if err != nil {
		return err
	}
	engine, err := ps.life.running()
	if err != nil {
		return err
	}
	if in.LastLogIndex <= engine.AppliedIndex() {
		if term, ok := ps.termAt(in.LastLogIndex); ok && term == in.LastLogTerm {
			return errSnapshotApplied
		}
		return invalidMessage("a snapshot of index %d and term %d, which is not the entry that was applied here",
			in.LastLogIndex, in.LastLogTerm)
	}
	for _, b := range blocks {
		if b.Index > in.LastLogIndex {
			return invalidMessage("a snapshot of index %d with a block at a later index", in.LastLogIndex)
		}
		if err := ps.fsm.app.Validate(ps.life.ctx, b.View, b.Block); err != nil {
			return fmt.Errorf("%w: height %d: %w", errSnapshot, b.Height, err)
		}
	}
	// Catch up here instead of in Restore, which blocks the library, because the sender may lie about the final height.
	// After a timeout, the fetched entries are kept and the sender retries.
	ctx, cancel := context.WithTimeout(ps.life.ctx, ps.cfg.Stuck/2)
	defer cancel()
	if ps.fsm.app.Last().Height < s.Height {
		if _, err := ps.fsm.fetch(ctx, s.Height); err != nil {
			return fmt.Errorf("%w: catching up to height %d: %w", errSnapshot, s.Height, err)
		}
	}
	// This member now knows the member sets up to the snapshot.
	if err := checkConfiguration(in.Configuration, ps.cfg.Known()); err != nil {
		return err
	}
	return ps.checkSnapshotPosition(ctx, peer, in, blocks)
}

// bounded is a connection that limits the size of each incoming message. A write to the connection marks the end of a
// message.
type bounded struct {
	net.Conn
	limit   int
	left    int           // bytes left in this message; one goroutine alternately reads and writes
	large   chan struct{} // the peer's slots for large messages; nil if only limit applies
	hasSlot bool          // this connection holds one of those slots

	closed func() bool // called by Close; optional
}

// Read fails if the message exceeds the limit, or is large and finds no free slot.
func (b *bounded) Read(p []byte) (int, error) {
	if b.left <= 0 {
		return 0, invalidMessage("a message of more than %d bytes", b.limit)
	}
	if b.large != nil && !b.hasSlot && b.limit-b.left > smallMessage {
		select {
		case b.large <- struct{}{}:
			b.hasSlot = true
		default:
			return 0, invalidMessage("%d messages of more than %d bytes at once", maxLarge+1, smallMessage)
		}
	}
	n, err := b.Conn.Read(p[:min(len(p), b.left)])
	b.left -= n
	return n, err
}

// endMessage resets the limit and releases the slot, if any.
func (b *bounded) endMessage() {
	b.left = b.limit
	if b.hasSlot {
		<-b.large
		b.hasSlot = false
	}
}

// Close releases the slot and closes the connection.
func (b *bounded) Close() error {
	b.endMessage()
	if b.closed != nil {
		b.closed()
	}
	return b.Conn.Close()
}

// Write ends the current incoming message and writes p.
func (b *bounded) Write(p []byte) (int, error) {
	b.endMessage()
	return b.Conn.Write(p)
}
