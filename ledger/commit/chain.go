package commit

import (
	"fmt"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// A chain holds this member's blocks: the final state, the executed blocks above it, and the queued blocks above those.
// It determines who the members are at each of them. Every other part of the machine reads it.
type chain struct {
	log    uint64                 // the open log
	origin string                 // of the open log's checkpoints
	opened *ledger.OpeningMessage // opening of the open log; may be nil if the final state is in that log

	settled  []tlog.Checkpoint // the last maxSettled checkpoints before the final one, oldest first
	final    *state.State
	finality finality
	pending  []*Pending
	ordered  []Deliver // delivered but not yet executed, oldest first

	committees  map[*ledger.MemberSet]*committee // keyed by pointer, because two branches may reuse a set number
	lastChecked checkedBlock                     // the last block that checkNext accepted
}

func newChain(final *state.State, log uint64, origin string) *chain {
	return &chain{log: log, origin: origin, final: final, committees: map[*ledger.MemberSet]*committee{}}
}

func (ch *chain) channel() ledger.Hash { return ch.final.Channel().Channel }

func (ch *chain) finalHeight() uint64 { return ch.final.Channel().Height }

func (ch *chain) finalElectors() electors { return ch.electors(ch.final) }

// head returns the state after the newest executed block.
func (ch *chain) head() *state.State { return ch.parent(len(ch.pending)) }

// waiting returns the number of blocks that are not final.
func (ch *chain) waiting() int { return len(ch.pending) + len(ch.ordered) }

// enterLog makes a log the open log.
func (ch *chain) enterLog(log uint64, origin string) {
	ch.log = log
	ch.origin = origin
	clear(ch.committees)
}

// maxSettled is the number of earlier final checkpoints that are kept to detect conflicting cosignatures.
const maxSettled = 256

func (ch *chain) checkpoint(s *state.State) tlog.Checkpoint {
	return tlog.Checkpoint{Origin: ch.origin, Size: s.Size(), Root: s.Root()}
}

// states returns the final state followed by the pending states.
func (ch *chain) states() []*state.State {
	out := []*state.State{ch.final}
	for _, p := range ch.pending {
		out = append(out, p.State)
	}
	return out
}

// settle makes the pending blocks up to a height final.
func (ch *chain) settle(height uint64) {
	for len(ch.pending) > 0 && ch.pending[0].Block.Header.Height <= height {
		ch.settled = append(ch.settled, ch.checkpoint(ch.final))
		if len(ch.settled) > maxSettled {
			ch.settled = ch.settled[1:]
		}
		ch.final = ch.pending[0].State
		ch.final.Detach()
		ch.pending = ch.pending[1:]
	}
	if len(ch.pending) > 0 {
		// The final state's writes are now in the store, so its child reads them from there.
		ch.pending[0].State.Detach()
	}
}

// stateIndex returns the index in ch.states() of the state that ends with the given header, or -1. Index 0 is the final
// state.
func (ch *chain) stateIndex(height uint64, hash ledger.Hash) int {
	for i, s := range ch.states() {
		if c := s.Channel(); s.Size() > 0 && c.Height == height && c.Header == hash {
			return i
		}
	}
	return -1
}

// checkLog checks that a block belongs to the open log or leads to the start of that log.
func (ch *chain) checkLog(head *state.State, b *ledger.Block) error {
	h := b.Header
	switch {
	case head.Channel().Log == ch.log && h.Log == ch.log:
		return nil
	case ch.opened == nil || head.Channel().Log == ch.log:
	case h.Height < ch.opened.Decoded.Start.Height,
		h.Height == ch.opened.Decoded.Start.Height && b.Hash == ch.opened.Decoded.Start.Header:
		return nil
	case h.Log == ch.log && b.Opening != nil && b.Opening.Signed.Hash() == ch.opened.Opening.Hash():
		return nil
	}
	return fmt.Errorf("%w: it does not belong to the open log %d", state.ErrInvalidBlock, ch.log)
}

// finality is a quorum's cosignatures on the final state, with the log in which they were made.
type finality struct {
	log       uint64
	cosigners []tlog.Signature
}

// finalPosition returns the position of the final state.
func (ch *chain) finalPosition() ledger.Position {
	c := ch.final.Channel()
	return ledger.Position{Log: ch.finality.log, Height: c.Height, Header: c.Header}
}

// order queues the next block from the orderer. Most checks wait until the block is next to be executed, because they
// depend on the blocks before it. order immediately rejects a block that skips a height or exceeds the queue's limit. A
// dishonest leader could otherwise fill the memory and the orderer's snapshot.
func (ch *chain) order(in Deliver) []Output {
	for i := range ch.ordered {
		if ch.ordered[i].Block.Hash == in.Block.Hash {
			ch.ordered[i].Index = max(ch.ordered[i].Index, in.Index)
			return nil // redelivery of a queued block
		}
	}
	var invalid error
	switch height := in.Block.Header.Height; {
	case ch.final.Size() > 0 && height > ch.highestHeight()+1:
		invalid = fmt.Errorf("%w: height %d does not follow height %d",
			state.ErrInvalidBlock, height, ch.highestHeight())
	case ch.waiting() >= maxAhead:
		invalid = fmt.Errorf("%w: height %d arrived while %d blocks are not final, which is the limit",
			state.ErrInvalidBlock, height, ch.waiting())
	default:
		ch.ordered = append(ch.ordered, in)
		return nil
	}
	return []Output{Discarded{Header: in.Block.Hash, Why: invalid}}
}

// checkNext checks that a block can follow the head state. It also checks that the proposer is in the set that will
// make the block final, because the orderer may have stored the block before that set was known.
func (ch *chain) checkNext(b *ledger.Block) error {
	head := ch.head()
	if ch.lastChecked == (checkedBlock{b, head, ch.log}) {
		return nil // cached, because a waiting block is checked repeatedly and an opening has many signatures
	}
	if err := ch.checkLog(head, b); err != nil {
		return err
	}
	if err := head.CheckHeader(b.Header, b.Opening); err != nil {
		return err
	}
	if set := ch.electors(head).next.set; set != nil {
		if _, key := set.ByBlockKey(b.Header.Proposer); key == nil || !b.Signed.VerifiedBy(key) {
			return fmt.Errorf("%w: block %d is not signed by a current member", state.ErrInvalidBlock, b.Header.Height)
		}
	}
	// Every block that a quorum votes for must be executable. Otherwise its certificate would block all future logs.
	// Once the header is valid, only too many transactions without a log entry can make a block invalid.
	if len(b.Txs) > ledger.MaxUnlogged {
		return fmt.Errorf("%w: block %d has too many transactions (%d)",
			state.ErrInvalidBlock, b.Header.Height, len(b.Txs))
	}
	ch.lastChecked = checkedBlock{b, head, ch.log}
	return nil
}

// checkedBlock records that a block can follow a state in a log.
type checkedBlock struct {
	block *ledger.Block
	on    *state.State
	log   uint64
}

// votableBlocks returns the blocks that this member may vote for: the pending blocks and the next queued block.
func (ch *chain) votableBlocks() (out []*ledger.Block) {
	for _, p := range ch.pending {
		out = append(out, p.Block)
	}
	if len(ch.ordered) > 0 && ch.checkNext(ch.ordered[0].Block) == nil {
		out = append(out, ch.ordered[0].Block)
	}
	return out
}

// highestHeight returns the height of the newest executed or queued block.
func (ch *chain) highestHeight() uint64 {
	height := ch.head().Channel().Height
	for _, o := range ch.ordered {
		height = max(height, o.Block.Header.Height)
	}
	return height
}

// parent returns the state that pending block i builds on.
func (ch *chain) parent(i int) *state.State {
	if i == 0 {
		return ch.final
	}
	return ch.pending[i-1].State
}

// maxAhead is the number of heights above the final block for which votes and blocks are kept.
const maxAhead = 4 * ledger.MaxPending

func (ch *chain) voteFor(b *ledger.Block, key ledger.Hash) *ledger.LogVote {
	return &ledger.LogVote{
		Version: 1, Channel: ch.channel(), Log: ch.log, Height: b.Header.Height, Header: b.Hash, Key: key,
	}
}
