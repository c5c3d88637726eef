package fsck

import (
	"bytes"
	"fmt"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
)

// chain replays the log block by block with state.Fold, and adds the checks that Fold omits.
type chain struct {
	c        *checker
	facts    state.Facts
	st       *state.State
	store    records
	stopped  bool
	newer    error // state.ErrNewerProtocol, if this build cannot read further
	findings []Finding

	block   [][]byte // entries of the current block
	entries []*ledger.Entry

	bySize       map[uint64]blockAt // keyed by the tree size after the block
	headers      []ledger.Hash      // by height
	begins       []beginning        // logs above 0, in order
	certificates uint64
}

// beginning is the start of a numbered log: the height of its first block, and the tree size before that block.
type beginning struct{ log, height, size uint64 }

type blockAt struct {
	height uint64
	header ledger.Hash
}

func newChain(c *checker) *chain {
	store := records{}
	return &chain{c: c, facts: state.Direct(c.cfg.Engines), store: store, st: state.Empty(store), bySize: map[uint64]blockAt{}}
}

func (ch *chain) at() uint64 { return ch.st.Size() + uint64(len(ch.block)) }

func (ch *chain) stop(index uint64, format string, args ...any) {
	ch.stopped = true
	ch.differs(index, format, args...)
}

func (ch *chain) differs(index uint64, format string, args ...any) {
	ch.findings = append(ch.findings, Finding{Path: ch.c.tree.entryFile(index), What: fmt.Sprintf(format, args...)})
}

// entry processes the next log entry.
func (ch *chain) entry(raw []byte) {
	if ch.stopped {
		return
	}
	at := ch.at()
	e, err := ledger.ParseEntry(raw)
	if err != nil {
		ch.stop(at, "entry %d is malformed: %v", at, err)
		return
	}
	ch.block, ch.entries = append(ch.block, raw), append(ch.entries, e)
	if e.Epoch == nil {
		return
	}
	if ch.newer = ch.st.CheckProtocolVersion(); ch.newer != nil {
		ch.stopped = true // This is not a difference: the build is too old to check the rest.
		return
	}
	ch.finish(e.Epoch)
	ch.block, ch.entries = nil, nil
}

// end must be called after the last entry.
func (ch *chain) end() {
	if !ch.stopped && len(ch.block) > 0 {
		ch.stop(ch.st.Size(), "the log ends inside the block that begins at entry %d", ch.st.Size())
	}
}

// finish checks a complete block and applies it to the state.
func (ch *chain) finish(e *ledger.Epoch) {
	first := ch.st.Size()
	before := len(ch.findings)
	if err := ch.check(e, first); err != nil {
		ch.differs(first, "%v", err)
	}
	next, err := ch.fold()
	if err != nil {
		ch.stopped = true
		if len(ch.findings) == before {
			ch.differs(first, "the block at entries %d to %d cannot be applied: %v", first, ch.at()-1, err)
		}
		return
	}
	if err := ch.proposer(e, next); err != nil {
		ch.differs(first, "height %d: %v", next.Channel().Height, err)
	}
	for k, v := range next.Writes() {
		ch.store[k] = v
	}
	next.Detach()
	if log := next.Channel().Log; log != ch.st.Channel().Log {
		ch.begins = append(ch.begins, beginning{log, next.Channel().Height, first})
	}
	ch.st = next
	ch.headers = append(ch.headers, e.Header.Hash())
	ch.bySize[next.Size()] = blockAt{next.Channel().Height, e.Header.Hash()}
}

// check verifies a block's internal consistency, independently of Fold. Block 0 must match the genesis block, and the
// payload must match the header. The operations must be those that their transactions signed and that were accepted.
func (ch *chain) check(e *ledger.Epoch, first uint64) error {
	if first == 0 && ch.c.genesis != nil {
		if err := sameEntries(ch.block, ch.c.genesis); err != nil {
			return fmt.Errorf("block 0 does not match %s: %w", layout.Genesis, err)
		}
	}
	h, err := e.Header.Decode()
	if err != nil {
		return err
	}
	if err := ch.logNumber(h, first); err != nil {
		return fmt.Errorf("height %d: %w", h.Height, err)
	}
	if err := ch.payload(e, h); err != nil {
		return fmt.Errorf("height %d: %w", h.Height, err)
	}
	if err := ch.transactions(e, h, first); err != nil {
		return fmt.Errorf("height %d: %w", h.Height, err)
	}
	return nil
}

// logNumber checks that a block either has the previous block's log number, or opens a later log that starts at the
// previous block. Fold checks the opening's seals and votes.
func (ch *chain) logNumber(h *ledger.Header, first uint64) error {
	before := ch.st.Channel()
	opening := ch.entries[0].Opening
	switch {
	case opening == nil && h.Log != before.Log && first > 0, opening == nil && h.Log != 0 && first == 0:
		return fmt.Errorf("the log number changes to %d from %d without an opening", h.Log, before.Log)
	case opening == nil:
		return nil
	case opening.Decoded.Log != h.Log || h.Log <= before.Log:
		return fmt.Errorf("entry %d opens log %d, but the header has log %d and the previous block has log %d", first, opening.Decoded.Log, h.Log, before.Log)
	case opening.Decoded.Start.Height != before.Height || opening.Decoded.Start.Header != before.Header:
		return fmt.Errorf("entry %d opens log %d at height %d, which does not match the previous block (height %d)", first, h.Log, opening.Decoded.Start.Height, before.Height)
	}
	return nil
}

// fold applies the current block. In a deep check it also validates the block again, and reports where the rules give a
// different result.
func (ch *chain) fold() (*state.State, error) {
	if !ch.c.cfg.Deep {
		return state.Fold(ch.st, ch.block)
	}
	next, revalidation, err := state.Revalidate(ch.st, ch.block, ch.facts, nil)
	if err != nil {
		return nil, err
	}
	ch.c.sum.Validated++
	for _, d := range revalidation.Differs {
		if d.Code != reason.HeaderUnsigned { // proposer reports this one.
			ch.differs(d.LogIndex, "height %d fails validation: %v", next.Channel().Height, d)
		}
	}
	return next, nil
}

// proposer checks that a member's block key signed the header.
func (ch *chain) proposer(e *ledger.Epoch, next *state.State) error {
	h, err := e.Header.Decode()
	if err != nil {
		return err
	}
	members, err := next.Electors()
	if err != nil {
		return err
	}
	if _, key := members.ByBlockKey(h.Proposer); key == nil || !e.Header.VerifiedBy(key) {
		return fmt.Errorf("no member's block key signed the header")
	}
	return nil
}

func sameEntries(got, want [][]byte) error {
	if len(got) != len(want) {
		return fmt.Errorf("%d entries, want %d", len(got), len(want))
	}
	for i := range got {
		if !bytes.Equal(got[i], want[i]) {
			return fmt.Errorf("entry %d of the block differs", i)
		}
	}
	return nil
}

// payload recomputes the payload hash from the opening, the transaction entries, and the epoch's list of transactions
// that have no entry.
func (ch *chain) payload(e *ledger.Epoch, h *ledger.Header) error {
	unlogged := map[uint64]ledger.Hash{}
	last := int64(-1)
	for _, l := range e.Unlogged {
		if l.Position > ledger.MaxOperations || int64(l.Position) <= last {
			return fmt.Errorf("the transactions without a log entry are out of order")
		}
		last = int64(l.Position)
		unlogged[l.Position] = l.EntryHash
	}
	var hashes []tlog.Hash // one per transaction
	fill := func() {
		for hash, ok := unlogged[uint64(len(hashes))]; ok; hash, ok = unlogged[uint64(len(hashes))] {
			hashes = append(hashes, hash)
		}
	}
	logged := 0
	var opens []tlog.Hash
	if o := ch.entries[0].Opening; o != nil {
		opens = []tlog.Hash{tlog.LeafHash(o.Raw)}
	}
	for _, x := range ch.entries {
		if x.Tx != nil {
			fill()
			hashes = append(hashes, tlog.LeafHash(x.Tx.Envelope))
			logged++
		}
	}
	fill()
	if len(hashes) != logged+len(e.Unlogged) || tlog.Root(append(opens, hashes...)) != h.Payload {
		return fmt.Errorf("the header's payload hash does not match the transactions")
	}
	return nil
}

// transactions checks every operation entry against its transaction.
func (ch *chain) transactions(e *ledger.Epoch, h *ledger.Header, first uint64) error {
	i := 0
	if ch.entries[0].Opening != nil {
		i = 1
	}
	for i < len(ch.entries)-1 {
		at := first + uint64(i)
		tx := ch.entries[i].Tx
		switch {
		case ch.entries[i].Opening != nil:
			return fmt.Errorf("entry %d opens a log, but is not the first of its block", at)
		case tx == nil:
			return fmt.Errorf("entry %d is an operation without its transaction", at)
		}
		env, err := ledger.ParseEnvelope(tx.Envelope, ledger.ForLedger)
		if err != nil {
			return fmt.Errorf("entry %d: %w", at, err)
		}
		n, err := ch.operations(e, h, env, tx, i, at)
		if err != nil {
			return err
		}
		i += 1 + n
	}
	return nil
}

// rules returns the protocol version of the current block, which the previous epoch sets. A block's own epoch has the
// version for the next block.
func (ch *chain) rules(e *ledger.Epoch) uint64 {
	if ch.st.Size() == 0 {
		return e.ProtocolVersion
	}
	return ch.st.Channel().ProtocolVersion
}

// operations checks the operation and write entries that follow the transaction at index i of the block, and returns
// their number.
func (ch *chain) operations(e *ledger.Epoch, h *ledger.Header, env *ledger.Envelope, tx *ledger.TxEntry, i int, at uint64) (int, error) {
	if len(tx.Codes) != len(env.Tx.Bodies) {
		return 0, fmt.Errorf("entry %d has %d results for %d operations", at, len(tx.Codes), len(env.Tx.Bodies))
	}
	n := 0
	failed, accepted := false, false
	for position, code := range tx.Codes {
		failed, accepted = failed || !code.OK(), accepted || code.OK()
		if code != reason.Accepted {
			continue
		}
		n++
		index := at + uint64(n)
		op := ch.entries[i+n].Op // The epoch comes last, so this index is in range.
		switch {
		case op == nil:
			return 0, fmt.Errorf("entry %d is not the operation that entry %d says was accepted", index, at)
		case op.Tx != at || op.Position != uint64(position):
			return 0, fmt.Errorf("entry %d is operation %d of entry %d, want operation %d of entry %d", index, op.Position, op.Tx, position, at)
		case ledger.Sum(op.Body) != env.Tx.Bodies[position]:
			return 0, fmt.Errorf("the body in entry %d is not the one that was signed", index)
		case op.Effects.Time != h.Time:
			return 0, fmt.Errorf("entry %d has a different time from its block", index)
		case op.Effects.ProtocolVersion != ch.rules(e):
			return 0, fmt.Errorf("entry %d has a different protocol version from its block", index)
		}
		if _, args, err := ledger.ParseBody(op.Body); err == nil && ledger.PublicationOf(args) != nil {
			ch.certificates++
		}
		for range tx.WritesOf(position) {
			n++
			if w := ch.entries[i+n].Write; w == nil || w.Call != index {
				return 0, fmt.Errorf("entry %d is not a write of the call in entry %d", at+uint64(n), index)
			}
		}
	}
	if env.Tx.Mode == ledger.AllOrNothing && failed && accepted {
		return 0, fmt.Errorf("entry %d is an all-or-nothing transaction, but was partly applied", at)
	}
	return n, nil
}
