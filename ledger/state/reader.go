package state

import (
	"bytes"
	"fmt"
	"reflect"
	"slices"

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

// entry checks and applies the next entry, which must not be an epoch or an opening.
func (r *reader) entry(raw []byte) error {
	at := r.st.Size()
	bad := func(err error) error { return fmt.Errorf("%w: entry %d: %w", ErrBadEntries, at, err) }
	e, err := ledger.ParseEntry(raw)
	if err != nil {
		return bad(err)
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
		x, err := r.expected(e.Op)
		if err != nil {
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
	r.tx, r.txAt = env, r.st.Size()
	r.envelopes = append(r.envelopes, tlog.LeafHash(env.Raw))
	return nil
}

// expected checks that l is the next accepted operation of the current transaction, and parses it.
func (r *reader) expected(l *ledger.OpEntry) (*Examined, error) {
	if len(r.accepted) == 0 || l.Tx != r.txAt || l.Position != r.accepted[0] {
		return nil, fmt.Errorf("operation %d of entry %d is out of place", l.Position, l.Tx)
	}
	r.accepted = r.accepted[1:]
	if ledger.Sum(l.Body) != r.tx.Tx.Bodies[l.Position] {
		return nil, fmt.Errorf("not the operation that was signed")
	}
	if l.Effects.Time != r.head.Time {
		return nil, fmt.Errorf("its time differs from the block's")
	}
	x := Examine(l.Body)
	if x.Err != nil {
		return nil, x.Err
	}
	rekey, _ := x.Args.(*ledger.Rekey)
	publishes := x.Op == ledger.OpPublish || rekey != nil && rekey.Rework != nil
	if l.Effects.Batch != nil && !publishes && x.Op != ledger.OpBatch && x.Op != ledger.OpRework {
		return nil, fmt.Errorf("an operation that cannot be part of a batch")
	}
	if l.Effects.Unproven && !publishes {
		return nil, fmt.Errorf("an operation that cannot publish an unproven key")
	}
	if l.Effects.Advance != nil && x.Op != ledger.OpPublish && x.Op != ledger.OpIssue {
		return nil, fmt.Errorf("an operation that cannot start with a status in advance")
	}
	return x, nil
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
