package state

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// Bodies returns the body of a refused operation by its SHA-256, or nil if it is unknown. The log does not contain the
// bodies of refused operations. The function must return only a body that matches the digest.
type Bodies func(digest ledger.Hash) []byte

// Revalidation is the result of revalidating a block's log entries.
type Revalidation struct {
	Transactions uint64                 // transactions checked for channel, expiry, replay, signers and signatures
	Operations   uint64                 // accepted operations revalidated, with their effects compared byte by byte
	Refusals     uint64                 // refused operations revalidated, because their bodies are known
	Taken        map[reason.Code]uint64 // refused operations with unknown bodies, which were not checked
	Signers      uint64                 // signatures not verified, because their keys may be in an unknown body
	Unlogged     uint64                 // transactions without effect, of which the log has only a hash
	Differs      []Difference
}

// Add adds the counts and differences of another block to j.
func (j *Revalidation) Add(o *Revalidation) {
	j.Transactions += o.Transactions
	j.Operations += o.Operations
	j.Refusals += o.Refusals
	j.Signers += o.Signers
	j.Unlogged += o.Unlogged
	for c, n := range o.Taken {
		if j.Taken == nil {
			j.Taken = map[reason.Code]uint64{}
		}
		j.Taken[c] += n
	}
	j.Differs = append(j.Differs, o.Differs...)
}

// Difference describes a point at which the log differs from what the rules produce.
type Difference struct {
	Code      reason.Code // AgainstRules, RefusedAgainstRules, OtherEffects or HeaderUnsigned
	LogIndex  uint64      // log index of the operation, or else of its transaction or the epoch
	Operation *uint64     // position in the transaction; nil for a whole transaction or a header
	Op        ledger.Op   // the operation's type, if its body is known
	Logged    reason.Code // the result in the log
	Ruled     reason.Code // the result that the rules produce
	Detail    string
}

func (d Difference) String() string {
	describeDevice := fmt.Sprintf("log entry %d", d.LogIndex)
	if d.Operation != nil {
		describeDevice += fmt.Sprintf(", operation %d of its transaction", *d.Operation)
	}
	switch d.Code {
	case reason.AgainstRules:
		describeDevice += fmt.Sprintf(": the log accepts it, but the rules refuse it: %s", d.Ruled)
	case reason.RefusedAgainstRules:
		describeDevice += fmt.Sprintf(": the log says %s, but the rules say %s", d.Logged, d.Ruled)
	default:
		describeDevice += ": " + d.Code.String()
	}
	if d.Detail != "" {
		describeDevice += " (" + d.Detail + ")"
	}
	return describeDevice
}

// Revalidate applies the log entries of one block like Fold, and also revalidates the block with the code that Execute
// uses. It verifies what Fold assumes: signatures, authority, quotas, admission rules, votes and the header's
// signature. It validates each operation against the state that the log has produced so far. Where the rules and the
// log disagree, it records a Difference and continues with the log.
//
// The log does not contain the bodies of refused operations. Revalidate revalidates those that bodies returns, and only
// counts the others. bodies may be nil.
//
// Its errors are those of Fold. After an error, there is no usable result.
func Revalidate(parent *State, entries [][]byte, facts Facts, bodies Bodies) (*State, *Revalidation, error) {
	if bodies == nil {
		bodies = func(ledger.Hash) []byte { return nil }
	}
	again := &revalidator{facts: facts, bodies: bodies, out: Revalidation{Taken: map[reason.Code]uint64{}}}
	next, err := fold(parent, entries, again)
	if err != nil {
		return nil, nil, err
	}
	if parent.Size() == 0 {
		if err := again.genesis(parent, entries); err != nil {
			return nil, nil, err
		}
	}
	return next, &again.out, nil
}

// A revalidator validates each entry of a block just before fold applies it. A nil revalidator does nothing.
type revalidator struct {
	facts  Facts
	bodies Bodies
	out    Revalidation

	tx    *ledger.Parsed // the current transaction; unknown bodies are nil
	codes []reason.Code
	at    uint64 // log index of tx
	next  int    // position of the next operation to validate
	// covered is the number of operations that the declared weight covers. It may be too high if bodies are unknown.
	covered int
}

// before is called before an entry is applied. rest starts with that entry and ends before the epoch. Entries that do
// not parse are left for the reader to refuse.
func (a *revalidator) before(r *reader, rest [][]byte) error {
	if a == nil || r.head.Height == 0 {
		return nil
	}
	e, err := ledger.ParseEntry(rest[0])
	switch {
	case err != nil:
		return nil
	case e.Tx != nil:
		if err := a.refusedBefore(r, len(a.codes)); err != nil {
			return err
		}
		return a.transaction(r, e.Tx, rest[1:])
	case e.Op != nil && a.tx != nil && e.Op.Position < uint64(len(a.codes)):
		if err := a.refusedBefore(r, int(e.Op.Position)); err != nil {
			return err
		}
		a.next = int(e.Op.Position) + 1
		return a.accepted(r, e.Op, rest)
	}
	return nil
}

// end is called before the reader checks the epoch.
func (a *revalidator) end(r *reader, e *ledger.Epoch) error {
	if a == nil || r.head.Height == 0 {
		return nil
	}
	a.out.Unlogged += uint64(len(e.Unlogged))
	a.overdueStatements(r)
	if err := a.refusedBefore(r, len(a.codes)); err != nil {
		return err
	}
	m, err := r.st.MembersAt(r.head.Height)
	if err != nil {
		return err
	}
	if _, key := m.ByBlockKey(r.head.Proposer); key == nil || !e.Header.VerifiedBy(key) {
		a.differs(Difference{
			Code:     reason.HeaderUnsigned,
			LogIndex: r.st.Size(),
			Detail:   fmt.Sprintf("height %d", r.head.Height),
		})
	}
	return nil
}

func (a *revalidator) differs(d Difference) { a.out.Differs = append(a.out.Differs, d) }

// transaction reassembles a transaction from its entry and the following entries, and validates it as a whole.
func (a *revalidator) transaction(r *reader, l *ledger.TxEntry, rest [][]byte) error {
	a.tx = nil
	a.codes = nil
	a.at = r.st.Size()
	a.next = 0
	env, err := ledger.ParseEnvelope(l.Envelope, ledger.ForLedger)
	if err != nil || len(l.Codes) != len(env.Tx.Bodies) {
		return nil // the reader reports the error
	}
	tx := &ledger.Parsed{Envelope: env, Bodies: make([][]byte, len(l.Codes))}
	for i, code := range l.Codes {
		// an operation that crashed the members must not run here
		if code != reason.Accepted && code != reason.Crashed {
			tx.Bodies[i] = a.bodies(env.Tx.Bodies[i])
		}
	}
	for _, raw := range rest {
		e, err := ledger.ParseEntry(raw)
		if err != nil {
			break
		}
		if e.Write != nil {
			continue
		}
		if e.Op == nil {
			break
		}
		if p := e.Op.Position; p < uint64(len(tx.Bodies)) && ledger.Sum(e.Op.Body) == env.Tx.Bodies[p] {
			tx.Bodies[p] = e.Op.Body
		}
	}
	a.tx = tx
	a.codes = l.Codes
	a.covered = tx.Covered()
	a.out.Transactions++
	refusal, open, err := r.st.checkTransaction(tx, r.head.Time, a.facts)
	if err != nil {
		return err
	}
	if refusal == nil && !crashed(l.Codes) {
		refusal, err = r.st.checkAllowance(tx, r.head.Time, true, func() ([]reason.Code, error) { return l.Codes, nil })
		if err != nil {
			return err
		}
	}
	a.out.Signers += uint64(len(open))
	if refusal != nil {
		a.differs(Difference{Code: reason.AgainstRules, LogIndex: a.at, Ruled: refusal.Code, Detail: refusal.Detail})
	}
	a.impossible(tx, l.Codes)
	if undone(tx, l.Codes) {
		return a.undone(r)
	}
	return nil
}

// impossible reports result codes that the rules cannot produce for any operation.
func (a *revalidator) impossible(tx *ledger.Parsed, codes []reason.Code) {
	refused := slices.ContainsFunc(codes, func(c reason.Code) bool { return !c.OK() && c != reason.NotApplied })
	for i, c := range codes {
		if c.Verdict() && (c != reason.NotApplied || refused && tx.Tx.Mode == ledger.AllOrNothing) {
			continue
		}
		position := uint64(i)
		a.differs(Difference{
			Code:      reason.RefusedAgainstRules,
			LogIndex:  a.at,
			Operation: &position,
			Logged:    c,
			Ruled:     c,
			Detail:    "no rule produces this result",
		})
	}
}

// undone reports whether an all-or-nothing transaction was rolled back. Its operations were then validated against
// intermediate states that the log does not contain.
func undone(tx *ledger.Parsed, codes []reason.Code) bool {
	return tx.Tx.Mode == ledger.AllOrNothing && slices.ContainsFunc(codes, func(c reason.Code) bool { return !c.OK() })
}

// undone revalidates a transaction that was rolled back, if all its bodies are known.
func (a *revalidator) undone(r *reader) error {
	a.next = len(a.codes)
	if slices.ContainsFunc(a.tx.Bodies, func(b []byte) bool { return b == nil }) {
		for _, c := range a.codes {
			a.out.Taken[c]++
		}
		return nil
	}
	val := a.newValidator(r, len(a.codes))
	verdicts, _, err := val.operations(a.tx)
	if err != nil {
		return err
	}
	for i, v := range verdicts {
		a.refusal(i, v.Code)
	}
	return nil
}

// newValidator returns a validator on a fork of the current state. Its writes are discarded.
func (a *revalidator) newValidator(r *reader, operations int) *validator {
	attempt := r.applier.fork(operations)
	attempt.tx = a.tx.Envelope
	return &validator{facts: a.facts, header: r.head, fold: attempt}
}

// accepted revalidates an operation that the log accepted, and compares the resulting entries with the start of rest.
func (a *revalidator) accepted(r *reader, l *ledger.OpEntry, rest [][]byte) error {
	position := l.Position
	at := r.st.Size()
	if a.tx.Bodies[position] == nil {
		return nil // the body is not the signed one, which the reader reports
	}
	a.out.Operations++
	val := a.newValidator(r, 1)
	entry, refused, err := a.operation(val, int(position), at)
	if err != nil {
		return err
	}
	d := Difference{
		LogIndex:  at,
		Operation: &position,
		Op:        opOf(l.Body),
		Detail:    "its effects differ from those that the rules produce",
	}
	switch {
	case refused != nil:
		d.Code = reason.AgainstRules
		d.Ruled = refused.code
		d.Detail = ""
	case !bytes.Equal(entry, rest[0]),
		!slices.EqualFunc(val.writes, rest[1:min(len(rest), 1+len(val.writes))], bytes.Equal):
		d.Code = reason.OtherEffects
	default:
		return nil
	}
	a.differs(d)
	return nil
}

// operation validates the operation at a position, whose body is known, as if its entry had the log index at.
func (a *revalidator) operation(val *validator, position int, at uint64) ([]byte, *outcome, error) {
	if position >= a.covered {
		return nil, &outcome{code: reason.WeightExceeded}, nil
	}
	return val.operation(a.tx, position, a.at, at)
}

// checkable reports whether the known bodies suffice to revalidate the refusal at a position. Whether the weight was
// exceeded also depends on the bodies before it.
func (a *revalidator) checkable(position int) bool {
	needed := a.tx.Bodies[position : position+1]
	if a.codes[position] == reason.WeightExceeded {
		needed = a.tx.Bodies[:position+1]
	}
	return !slices.ContainsFunc(needed, func(body []byte) bool { return body == nil })
}

// refusedBefore revalidates the remaining operations before a position. They have no log entry, so they were refused.
func (a *revalidator) refusedBefore(r *reader, position int) error {
	for ; a.next < position; a.next++ {
		if !a.checkable(a.next) {
			a.out.Taken[a.codes[a.next]]++
			continue
		}
		// Validate the operation at the log index that it would have had if it had been accepted.
		_, refused, err := a.operation(a.newValidator(r, 1), a.next, r.st.Size())
		if err != nil {
			return err
		}
		ruled := reason.Accepted
		if refused != nil {
			ruled = refused.code
		}
		a.refusal(a.next, ruled)
	}
	return nil
}

// refusal compares the logged result of a refused operation with the result that the rules produce.
func (a *revalidator) refusal(i int, ruled reason.Code) {
	a.out.Refusals++
	if ruled == a.codes[i] {
		return
	}
	position := uint64(i)
	a.differs(Difference{
		Code:      reason.RefusedAgainstRules,
		LogIndex:  a.at,
		Operation: &position,
		Op:        opOf(a.tx.Bodies[i]),
		Logged:    a.codes[i],
		Ruled:     ruled,
	})
}

func opOf(body []byte) ledger.Op {
	op, _, _ := ledger.ParseBody(body)
	return op
}

// genesis revalidates the first block of the channel, all of which is in the log.
func (a *revalidator) genesis(empty *State, entries [][]byte) error {
	var tx *ledger.Parsed
	var epoch *ledger.Epoch
	for _, raw := range entries {
		e, err := ledger.ParseEntry(raw)
		switch {
		case err != nil:
			return fmt.Errorf("%w: %w", ErrBadEntries, err)
		case e.Tx != nil:
			env, err := ledger.ParseEnvelope(e.Tx.Envelope, ledger.ForLedger)
			if err != nil {
				return fmt.Errorf("%w: %w", ErrBadEntries, err)
			}
			tx = &ledger.Parsed{Envelope: env}
		case e.Op != nil && tx != nil:
			tx.Bodies = append(tx.Bodies, e.Op.Body)
		case e.Epoch != nil:
			epoch = e.Epoch
		}
	}
	h, err := epoch.Header.Decode() // fold has checked that the epoch exists
	if err != nil {
		return fmt.Errorf("%w: %w", ErrBadEntries, err)
	}
	x, err := Execute(empty, &ledger.Block{
		Signed: epoch.Header,
		Header: h,
		Hash:   epoch.Header.Hash(),
		Txs:    []*ledger.Parsed{tx},
	}, a.facts)
	if err != nil {
		return err
	}
	if !slices.EqualFunc(x.Entries, entries, bytes.Equal) {
		return fmt.Errorf("%w: executing the genesis block produces different entries", ErrBadEntries)
	}
	a.out.Transactions = 1
	a.out.Operations = uint64(len(tx.Bodies))
	return nil
}
