package state

import (
	"errors"
	"fmt"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
)

// ErrBadEntries means that an honest execution cannot have produced the log entries, so they are not the real log.
var ErrBadEntries = errors.New("the log entries are inconsistent")

// Fold applies the log entries of one block without validating its operations, and returns the new state.
//
// It checks what the entries alone can show: the header follows parent, the payload hash covers the block's
// transactions, the operations are those that the transactions accepted, their effects are consistent, and the status
// root matches the epoch. It returns ErrBadEntries if a check fails. For everything else, the caller relies on the
// quorum's cosignatures.
func Fold(parent *State, entries [][]byte) (*State, error) { return fold(parent, entries, nil) }

// fold is Fold with an optional revalidator, which sees each entry before it is applied.
func fold(parent *State, entries [][]byte, again *revalidator) (*State, error) {
	if len(entries) == 0 {
		return nil, fmt.Errorf("%w: the block has no entries", ErrBadEntries)
	}
	last, err := ledger.ParseEntry(entries[len(entries)-1])
	if err != nil || last.Epoch == nil {
		return nil, fmt.Errorf("%w: the block does not end in an epoch entry (%v)", ErrBadEntries, err)
	}
	h, err := last.Epoch.Header.Decode()
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrBadEntries, err)
	}
	opening, err := openingIn(entries[:len(entries)-1])
	if err != nil {
		return nil, err
	}
	if err := parent.CheckHeader(h, opening); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrBadEntries, err)
	}
	r := &reader{applier: newApplier(parent.next(len(entries)))}
	r.head = h
	r.headHash = last.Epoch.Header.Hash()
	inside := entries[:len(entries)-1]
	if opening != nil {
		r.applier.opening(opening, inside[0])
		r.opened = opening.Raw
		inside = inside[1:]
	}
	if err := r.enactDue(); err != nil {
		return nil, err
	}
	for i, p := range parseAhead(inside) {
		if err := again.before(r, inside[i:]); err != nil {
			return nil, err
		}
		if err := r.entry(p); err != nil {
			return nil, err
		}
	}
	if err := again.end(r, last.Epoch); err != nil {
		return nil, err
	}
	if err := r.end(last.Epoch); err != nil {
		return nil, err
	}
	return r.st, r.epoch(last.Epoch, entries[len(entries)-1])
}

// An applier applies the log entries of one block to one layer of the state.
type applier struct {
	// handlers is the table of that name. The handler of a vote needs the table, and Go does not let a variable's
	// initialiser refer to that variable.
	handlers map[ledger.Op]*handler

	st       *State
	first    uint64
	head     *ledger.Header
	headHash ledger.Hash
	tx       *ledger.Envelope // the transaction whose operations are being applied
	dirty    map[uint64]bool  // status chunks written in this block
	bill     bill             // of the current transaction
	hashes   []ledger.Hash    // Merkle leaf hashes of the block's entries, in order

	bulkRevocations  []ledger.BulkRevocationEffect // the bulk revocations of the last operation
	unfinishedReport bool                          // the last operation stopped at maxBlocklisted

	dryRun bool // only the results matter, and the writes are discarded
}

func newApplier(st *State) *applier {
	return &applier{handlers: handlers, st: st, first: st.Size(), dirty: map[uint64]bool{}}
}

func (f *applier) header(b *ledger.Block) {
	f.head = b.Header
	f.headHash = b.Hash
}

// fork returns an applier on a child layer, sized for the given number of operations. The caller keeps its writes by
// calling adopt, or discards them by dropping it.
func (f *applier) fork(operations int) *applier {
	c := *f
	c.st = f.st.next(operations)
	c.dirty = map[uint64]bool{}
	return &c
}

func (f *applier) adopt(c *applier) {
	f.st.records.adopt(c.st.records)
	for n := range c.dirty {
		f.dirty[n] = true
	}
	f.st.registry = c.st.registry
	f.st.channel = c.st.channel
	f.bulkRevocations = c.bulkRevocations
	f.bill = c.bill
}

// append adds an entry to the Merkle tree.
func (f *applier) append(raw []byte) {
	h := tlog.LeafHash(raw)
	f.hashes = append(f.hashes, h)
	f.st.frontier.Append(h)
	f.bill.bytes += len(raw)
}

// transaction records a transaction and its refused operations, and appends its log entry.
func (f *applier) transaction(env *ledger.Envelope, codes []reason.Code, raw []byte) {
	if f.st.Size() == 0 {
		f.st.channel.Channel = env.ID
	}
	f.st.records.put(record.KindTx, env.ID[:], record.Tx{LogIndex: f.st.Size(), Height: f.head.Height})
	for i, c := range codes {
		if !c.OK() {
			f.st.records.put(record.KindRefusal, record.RefusalKey(env.Tx.Bodies[i], f.st.Size(), uint16(i)),
				record.Refusal{Code: c})
		}
	}
	if crashed(codes) {
		f.quarantine(env)
	}
	f.append(raw)
}

// activateNextProtocol runs after a block's last transaction. It switches to the protocol version for the next height,
// which the epoch names.
func (f *applier) activateNextProtocol() {
	if c := &f.st.channel; c.NextProtocolVersion != 0 {
		c.ProtocolVersion = c.NextProtocolVersion
		c.NextProtocolVersion = 0
	}
}

// statusRoot computes the Merkle root over the status of all entries before the block's epoch entry.
func (f *applier) statusRoot() (ledger.Hash, error) {
	n := ledger.Chunks(f.st.Size())
	changes := make(map[uint64]ledger.Hash, len(f.dirty)+1)
	for i := f.st.chunks.Len(); i < n; i++ {
		f.dirty[i] = true
	}
	for i := range f.dirty {
		c, err := f.st.Chunk(i)
		if err != nil {
			return ledger.Hash{}, err
		}
		changes[i] = tlog.LeafHash(c[:])
	}
	f.st.chunks = f.st.chunks.Overlay(changes, n)
	return f.st.chunks.Root(), nil
}

// epoch appends the epoch entry and completes the block's records.
func (f *applier) epoch(e *ledger.Epoch, raw []byte) error {
	if err := f.settleBill(); err != nil {
		return err
	}
	if len(e.Unlogged) > 0 {
		f.chargeProposer(raw)
	}
	at := f.st.Size()
	f.append(raw)
	f.st.records.writeCounts()
	f.beginMembers()
	c := &f.st.channel
	c.Log = f.head.Log
	c.Height = f.head.Height
	c.Header = f.headHash
	c.View = f.head.View
	c.Time = f.head.Time
	c.Size = f.st.Size()
	f.st.records.put(record.KindHeight, Uint64Key(f.head.Height),
		record.Block{First: f.first, Epoch: at, Header: f.headHash, Time: f.head.Time})
	f.st.records.put(record.KindChannel, nil, *c)
	return nil
}
