package state

import (
	"bytes"
	"fmt"
	"iter"
	"reflect"
	"slices"
	"sync"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
)

// A reader checks and applies log entries from an untrusted source.
type reader struct {
	*applier
	txAt      uint64 // log index of the current transaction
	txEntry   *ledger.TxEntry
	op        operation // the current operation; see validator.op
	writes    awaitedWrites
	accepted  []uint64      // positions of its accepted operations that have not been read yet
	envelopes []ledger.Hash // Merkle leaf hashes of the block's logged transactions, in order
	opened    []byte        // the opening that the block carries, or nil
}

// parsed is a log entry after the work on it that needs no state.
type parsed struct {
	raw   []byte
	entry *ledger.Entry
	err   error     // why raw could not be parsed
	body  *Examined // set for an operation
}

// parseAhead yields the entries in order, with their positions. Parsing is more than half of the work on an entry, so
// several goroutines share it. They parse one window at a time, which limits the memory that a dishonest source can use
// up before the reader notices its first bad entry.
func parseAhead(entries [][]byte) iter.Seq2[int, *parsed] {
	const window, share = 256, 32 // entries
	return func(yield func(int, *parsed) bool) {
		for first := 0; first < len(entries); first += window {
			all := make([]parsed, min(window, len(entries)-first))
			var parsing sync.WaitGroup
			for begin := 0; begin < len(all); begin += share {
				parsing.Go(func() {
					for i := begin; i < min(begin+share, len(all)); i++ {
						all[i] = parseEntry(entries[first+i])
					}
				})
			}
			parsing.Wait()
			for i := range all {
				if !yield(first+i, &all[i]) {
					return
				}
			}
		}
	}
}

func parseEntry(raw []byte) parsed {
	p := parsed{raw: raw}
	p.entry, p.err = ledger.ParseEntry(raw)
	if p.err != nil {
		return p
	}
	if p.entry.Op != nil {
		p.body = Examine(p.entry.Op.Body)
	}
	return p
}

// entry checks and applies the next entry, which must not be an epoch or an opening.
func (r *reader) entry(p *parsed) error {
	at := r.st.Size()
	e := p.entry
	raw := p.raw
	bad := func(err error) error { return fmt.Errorf("%w: entry %d: %w", ErrBadEntries, at, err) }
	if p.err != nil {
		return bad(p.err)
	}
	// The writes of a call follow its entry directly, so no other entry may come while some are outstanding.
	switch {
	case e.Write != nil:
		return r.written(e.Write, raw)
	case r.writes.count > 0:
		return bad(fmt.Errorf("writes of entry %d are missing", r.writes.call))
	case e.Tx != nil:
		env, err := ledger.ParseEnvelope(e.Tx.Envelope, ledger.ForLedger)
		if err != nil {
			return bad(err)
		}
		done, err := r.st.Applied(env.ID)
		if err != nil {
			return err // the store failed
		}
		if done != nil {
			return bad(fmt.Errorf("it repeats the transaction of entry %d", done.LogIndex))
		}
		if err := r.begin(env, e.Tx.Codes); err != nil {
			return bad(err)
		}
		if err := r.openBill(env); err != nil {
			return err
		}
		r.txEntry = e.Tx
		r.transaction(env, e.Tx.Codes, raw)
		return r.chargeWork(&env.Tx)
	case e.Op != nil:
		x := p.body
		if err := r.checkExpected(e.Op, x); err != nil {
			return bad(err)
		}
		r.op = r.newOperation(*e.Op, x, at)
		if err := r.op.checkPosition(r.head.Height == 0); err != nil {
			return bad(err)
		}
		if err := r.logged(&r.op); err != nil {
			return err
		}
		if err := r.awaitWrites(e.Op, x, at); err != nil {
			return bad(err)
		}
		if err := r.checkBulkRevocations(e.Op, x); err != nil {
			return bad(err)
		}
		if e.Op.Effects.ProtocolVersion != r.st.channel.ProtocolVersion {
			return bad(fmt.Errorf("it names the wrong protocol version %d", e.Op.Effects.ProtocolVersion))
		}
		r.bill.waive(&r.op, raw)
		r.append(raw)
		return nil
	}
	return bad(fmt.Errorf("an epoch entry or an opening inside a block"))
}

// begin checks a transaction's entry and notes which operation entries must follow it.
func (r *reader) begin(env *ledger.Envelope, codes []reason.Code) error {
	var channel ledger.Hash // zero in genesis
	if r.head.Height > 0 {
		channel = r.st.channel.Channel
	}
	switch {
	case r.head.Height == 0 && r.st.Size() > 0:
		return fmt.Errorf("genesis must have exactly one transaction")
	case len(r.accepted) > 0:
		return fmt.Errorf("%d operations of entry %d are missing", len(r.accepted), r.txAt)
	case env.Tx.Channel != channel:
		return fmt.Errorf("a transaction of another channel")
	case len(codes) != len(env.Tx.Bodies):
		return fmt.Errorf("%d results for %d operations", len(codes), len(env.Tx.Bodies))
	case slices.Contains(codes, reason.Crashed) && !crashed(codes):
		return fmt.Errorf("a statement can refuse only a whole transaction")
	}
	for i, c := range codes {
		if c == reason.Accepted {
			r.accepted = append(r.accepted, uint64(i))
		}
	}
	undone := slices.ContainsFunc(codes, func(c reason.Code) bool { return !c.OK() })
	if env.Tx.Mode == ledger.AllOrNothing && undone && slices.ContainsFunc(codes, reason.Code.OK) {
		return fmt.Errorf("an all-or-nothing transaction is only partly applied")
	}
	r.tx = env
	r.txAt = r.st.Size()
	r.envelopes = append(r.envelopes, tlog.LeafHash(env.Raw))
	return nil
}

// checkExpected checks that l, whose parsed body is x, is the next accepted operation of the current transaction.
func (r *reader) checkExpected(l *ledger.OpEntry, x *Examined) error {
	if len(r.accepted) == 0 || l.Tx != r.txAt || l.Position != r.accepted[0] {
		return fmt.Errorf("operation %d of entry %d is out of place", l.Position, l.Tx)
	}
	r.accepted = r.accepted[1:]
	if ledger.Sum(l.Body) != r.tx.Tx.Bodies[l.Position] {
		return fmt.Errorf("not the operation that was signed")
	}
	if l.Effects.Time != r.head.Time {
		return fmt.Errorf("its time differs from the block's")
	}
	if x.Err != nil {
		return x.Err
	}
	rekey, _ := x.Args.(*ledger.Rekey)
	publishes := x.Op == ledger.OpPublish || rekey != nil && rekey.Rework != nil
	if l.Effects.Batch != nil && !publishes && x.Op != ledger.OpBatch && x.Op != ledger.OpRework {
		return fmt.Errorf("an operation that cannot be part of a batch")
	}
	if l.Effects.Unproven && !publishes {
		return fmt.Errorf("an operation that cannot publish an unproven key")
	}
	if l.Effects.Overruled && rekey == nil {
		return fmt.Errorf("an operation that cannot pass on an overruled activation")
	}
	if l.Effects.Advance != nil && x.Op != ledger.OpPublish && x.Op != ledger.OpIssue {
		return fmt.Errorf("an operation that cannot start with a status in advance")
	}
	return nil
}

// checkBulkRevocations checks that the bulk revocations in an entry's effects are those that applying it produced.
func (r *reader) checkBulkRevocations(l *ledger.OpEntry, x *Examined) error {
	same := func(a, b ledger.BulkRevocationEffect) bool {
		return a.Scope == b.Scope && bytes.Equal(a.Target, b.Target) && a.From == b.From && a.Reason == b.Reason &&
			a.Runs == b.Runs && a.Entries == b.Entries && a.Hash == b.Hash
	}
	if !slices.EqualFunc(l.Effects.BulkRevocations, r.bulkRevocations, same) {
		return fmt.Errorf("the effects list the wrong bulk revocations")
	}
	_, vote := x.Args.(*ledger.Vote)
	if vote && (l.Effects.Authority == ledger.ByQuorum) != (len(r.bulkRevocations) > 0) {
		return fmt.Errorf("the vote's authority does not match its bulk revocations")
	}
	return nil
}

// end checks the epoch against the entries of its block.
func (r *reader) end(e *ledger.Epoch) error {
	bad := func(what string) error {
		return fmt.Errorf("%w: epoch of height %d: %s", ErrBadEntries, r.head.Height, what)
	}
	if len(r.accepted) > 0 || r.writes.count > 0 {
		return bad("operations or writes are missing")
	}
	envelopes := r.envelopes
	for i, l := range e.Unlogged {
		// The positions must be ascending and within the block.
		if l.Position > uint64(len(envelopes)) || (i > 0 && l.Position <= e.Unlogged[i-1].Position) {
			return bad("transactions without a log entry are out of place")
		}
		envelopes = slices.Insert(envelopes, int(l.Position), l.EntryHash)
	}
	payload := envelopes
	if r.opened != nil {
		payload = slices.Insert(slices.Clip(payload), 0, tlog.LeafHash(r.opened))
	}
	if len(envelopes) == 0 || tlog.Root(payload) != r.head.Payload {
		return bad("the payload hash does not match the transactions")
	}
	r.activateNextProtocol()
	root, err := r.statusRoot()
	if err != nil {
		return err
	}
	switch {
	case !reflect.DeepEqual(e.QuorumRevocations, r.st.channel.QuorumRevocationsHash()):
		return bad("the hash of the quorum's bulk revocations does not match")
	case !slices.Equal(e.Continuations, r.st.channel.Continuations):
		return bad("the list of continuations does not match")
	case root != e.StatusRoot:
		return bad("the status root does not match")
	case e.First != r.first:
		return bad("the index of the first entry does not match")
	case e.ProtocolVersion != r.st.channel.ProtocolVersion || e.MemberSet != ledger.Sum(r.st.announced()):
		return bad("the protocol version or member set does not match")
	case len(r.st.channel.MemberSet) == 0:
		return bad("the channel has no genesis block")
	case e.Keys != nil:
		return bad("it uses a reserved field")
	}
	return nil
}
