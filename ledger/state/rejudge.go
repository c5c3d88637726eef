package state

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/quorate-pki/quorate/internal/reason"
	"github.com/quorate-pki/quorate/ledger"
)

// Bodies finds an operation's body by its SHA-256, for operations that were refused: their bodies are not on the log.
// Nil when it is not known. The caller has checked the digest.
type Bodies func(digest ledger.Hash) []byte

// Judgement is what judging a block's leaves again came to.
type Judgement struct {
	Transactions uint64                 // judged: channel, expiry, replay, signers, signatures
	Operations   uint64                 // accepted ones, each judged as a member judges it, its effects compared byte by byte
	Refusals     uint64                 // refused ones whose bodies are known, judged too
	Taken        map[reason.Code]uint64 // refused ones whose bodies are not known: taken as the log has them
	Signers      uint64                 // signatures that only a body that is not known can authenticate: not verified
	Leafless     uint64                 // transactions without a leaf: without effect, and nothing of them is on the log but a hash
	Differs      []Difference
}

// Add adds the numbers of another block, and its differences.
func (j *Judgement) Add(o *Judgement) {
	j.Transactions, j.Operations, j.Refusals = j.Transactions+o.Transactions, j.Operations+o.Operations, j.Refusals+o.Refusals
	j.Signers, j.Leafless = j.Signers+o.Signers, j.Leafless+o.Leafless
	for c, n := range o.Taken {
		if j.Taken == nil {
			j.Taken = map[reason.Code]uint64{}
		}
		j.Taken[c] += n
	}
	j.Differs = append(j.Differs, o.Differs...)
}

// Difference is where the log is not what the rules make of it.
type Difference struct {
	Code      reason.Code // AgainstRules, RefusedAgainstRules, OtherEffects or HeaderUnsigned
	Leaf      uint64      // of the operation; of the transaction when that is meant, or nothing is on the log but that; of the epoch
	Operation *uint64     // position in its transaction; nil when the transaction or the header is meant
	Op        ledger.Op   // of the operation, when its body is known
	Logged    reason.Code // verdict on the log
	Ruled     reason.Code // verdict of the rules
	Detail    string
}

func (d Difference) String() string {
	where := fmt.Sprintf("leaf %d", d.Leaf)
	if d.Operation != nil {
		where += fmt.Sprintf(", operation %d of its transaction", *d.Operation)
	}
	switch d.Code {
	case reason.AgainstRules:
		where += fmt.Sprintf(": accepted, and the rules refuse it: %s", d.Ruled)
	case reason.RefusedAgainstRules:
		where += fmt.Sprintf(": the log says %s, the rules %s", d.Logged, d.Ruled)
	default:
		where += ": " + d.Code.String()
	}
	if d.Detail != "" {
		where += " (" + d.Detail + ")"
	}
	return where
}

// Rejudge folds the leaves of one block, as Fold does, and judges the block again by the rules in force at its height:
// by the code that a member judges with, operation by operation, each on what the log made of those before it. Where
// the rules say otherwise than the log, it says so and goes on with the log. It verifies what Fold takes on trust:
// signatures, authority, quotas, members' rules, votes, the header's.
//
// Bodies of refused operations are not on the log. What bodies finds of them, which may be nil, is judged; the others
// are counted.
//
// An error is Fold's: then nothing was judged that could be relied on.
func Rejudge(parent *State, leaves [][]byte, facts Facts, bodies Bodies) (*State, *Judgement, error) {
	if bodies == nil {
		bodies = func(ledger.Hash) []byte { return nil }
	}
	again := &rejudge{facts: facts, bodies: bodies, out: Judgement{Taken: map[reason.Code]uint64{}}}
	next, err := fold(parent, leaves, again)
	if err == nil && parent.Size() == 0 {
		err = again.genesis(parent, leaves)
	}
	if err != nil {
		return nil, nil, err
	}
	return next, &again.out, nil
}

// rejudge looks on while a block is folded, and judges every leaf before it is. Nil looks at nothing.
type rejudge struct {
	facts  Facts
	bodies Bodies
	out    Judgement

	tx    *ledger.Parsed // whose operations follow; bodies that are not known are nil
	codes []reason.Code
	at    uint64 // leaf of tx
	next  int    // position of the operation that was not judged yet
}

// before is called before a leaf is folded; rest begins with it and ends before the epoch. What does not parse is left
// for the reader to refuse.
func (a *rejudge) before(r *reader, rest [][]byte) error {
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

// end is called before the epoch is held against its block.
func (a *rejudge) end(r *reader, e *ledger.Epoch) error {
	if a == nil || r.head.Height == 0 {
		return nil
	}
	a.out.Leafless += uint64(len(e.Leafless))
	if err := a.refusedBefore(r, len(a.codes)); err != nil {
		return err
	}
	m, err := r.st.MembersAt(r.head.Height)
	if err != nil {
		return err
	}
	if _, key := m.ByBlockKey(r.head.Proposer); key == nil || !e.Header.VerifiedBy(key) {
		a.differs(Difference{Code: reason.HeaderUnsigned, Leaf: r.st.Size(), Detail: fmt.Sprintf("height %d", r.head.Height)})
	}
	return nil
}

func (a *rejudge) differs(d Difference) { a.out.Differs = append(a.out.Differs, d) }

// transaction puts a transaction together from its leaf and those that follow, and judges it as a whole.
func (a *rejudge) transaction(r *reader, l *ledger.TxLeaf, rest [][]byte) error {
	a.tx, a.codes, a.at, a.next = nil, nil, r.st.Size(), 0
	env, err := ledger.ParseEnvelope(l.Envelope, ledger.ForLedger)
	if err != nil || len(l.Codes) != len(env.Tx.Bodies) {
		return nil // the reader says so
	}
	tx := &ledger.Parsed{Envelope: env, Bodies: make([][]byte, len(l.Codes))}
	for i, code := range l.Codes {
		if code != reason.Accepted {
			tx.Bodies[i] = a.bodies(env.Tx.Bodies[i])
		}
	}
	for _, raw := range rest {
		e, err := ledger.ParseEntry(raw)
		if err == nil && e.Write != nil {
			continue
		}
		if err != nil || e.Op == nil {
			break
		}
		if p := e.Op.Position; p < uint64(len(tx.Bodies)) && ledger.Sum(e.Op.Body) == env.Tx.Bodies[p] {
			tx.Bodies[p] = e.Op.Body
		}
	}
	a.tx, a.codes = tx, l.Codes
	a.out.Transactions++
	no, open, err := r.st.checkTransaction(tx, r.head.Time, a.facts)
	if err != nil {
		return err
	}
	a.out.Signers += uint64(len(open))
	if no != nil {
		a.differs(Difference{Code: reason.AgainstRules, Leaf: a.at, Ruled: no.Code, Detail: no.Detail})
	}
	a.impossible(tx, l.Codes)
	if undone(tx, l.Codes) {
		return a.undone(r)
	}
	return nil
}

// impossible finds verdicts that no rule gives, whatever the operation was.
func (a *rejudge) impossible(tx *ledger.Parsed, codes []reason.Code) {
	refused := slices.ContainsFunc(codes, func(c reason.Code) bool { return !c.OK() && c != reason.NotApplied })
	for i, c := range codes {
		if c.Verdict() && (c != reason.NotApplied || refused && tx.Tx.Mode == ledger.AllOrNothing) {
			continue
		}
		position := uint64(i)
		a.differs(Difference{Code: reason.RefusedAgainstRules, Leaf: a.at, Operation: &position, Logged: c, Ruled: c, Detail: "no rule gives this"})
	}
}

// undone reports whether all of a transaction was undone: then each operation was judged on what others did that the
// log does not have.
func undone(tx *ledger.Parsed, codes []reason.Code) bool {
	return tx.Tx.Mode == ledger.AllOrNothing && slices.ContainsFunc(codes, func(c reason.Code) bool { return !c.OK() })
}

// undone judges an all-or-nothing transaction that was undone, if every body of it is known.
func (a *rejudge) undone(r *reader) error {
	a.next = len(a.codes)
	if slices.ContainsFunc(a.tx.Bodies, func(b []byte) bool { return b == nil }) {
		for _, c := range a.codes {
			a.out.Taken[c]++
		}
		return nil
	}
	j := a.judge(r, len(a.codes))
	verdicts, _, err := j.operations(a.tx)
	if err != nil {
		return err
	}
	for i, v := range verdicts {
		a.refusal(i, v.Code)
	}
	return nil
}

// judge is a member's judge on what the log made so far; what it does is forgotten.
func (a *rejudge) judge(r *reader, operations int) *judge {
	attempt := r.folder.fork(operations)
	attempt.tx = a.tx.Envelope
	return &judge{facts: a.facts, header: r.head, fold: attempt}
}

// accepted judges an operation that the log has accepted, and compares the leaves that it would leave with the first
// of rest.
func (a *rejudge) accepted(r *reader, l *ledger.OpLeaf, rest [][]byte) error {
	position, at := l.Position, r.st.Size()
	if a.tx.Bodies[position] == nil {
		return nil // not what was signed, as the reader will say
	}
	a.out.Operations++
	j := a.judge(r, 1)
	leaf, no, err := j.operation(a.tx, int(position), l.Body, a.at, at)
	if err != nil {
		return err
	}
	d := Difference{Leaf: at, Operation: &position, Op: opOf(l.Body), Detail: "other effects than the rules give it"}
	switch {
	case no != nil:
		d.Code, d.Ruled, d.Detail = reason.AgainstRules, no.code, ""
	case !bytes.Equal(leaf, rest[0]), !slices.EqualFunc(j.writes, rest[1:min(len(rest), 1+len(j.writes))], bytes.Equal):
		d.Code = reason.OtherEffects
	default:
		return nil
	}
	a.differs(d)
	return nil
}

// refusedBefore judges the operations before a position that were not yet: the log has no leaf of them.
func (a *rejudge) refusedBefore(r *reader, position int) error {
	for ; a.next < position; a.next++ {
		body := a.tx.Bodies[a.next]
		if body == nil {
			a.out.Taken[a.codes[a.next]]++
			continue
		}
		// An operation that was accepted has the leaf that comes next; what the log has here is not that one.
		_, no, err := a.judge(r, 1).operation(a.tx, a.next, body, a.at, r.st.Size())
		if err != nil {
			return err
		}
		ruled := reason.Accepted
		if no != nil {
			ruled = no.code
		}
		a.refusal(a.next, ruled)
	}
	return nil
}

// refusal compares the verdict on an operation that left no leaf.
func (a *rejudge) refusal(i int, ruled reason.Code) {
	a.out.Refusals++
	if ruled == a.codes[i] {
		return
	}
	position := uint64(i)
	a.differs(Difference{Code: reason.RefusedAgainstRules, Leaf: a.at, Operation: &position, Op: opOf(a.tx.Bodies[i]), Logged: a.codes[i], Ruled: ruled})
}

func opOf(body []byte) ledger.Op {
	op, _, _ := ledger.ParseBody(body)
	return op
}

// genesis judges the block that starts the channel: all of it is on the log.
func (a *rejudge) genesis(empty *State, leaves [][]byte) error {
	var tx *ledger.Parsed
	var epoch *ledger.Epoch
	for _, raw := range leaves {
		e, err := ledger.ParseEntry(raw)
		switch {
		case err != nil:
			return fmt.Errorf("%w: %w", ErrBadLeaves, err)
		case e.Tx != nil:
			env, err := ledger.ParseEnvelope(e.Tx.Envelope, ledger.ForLedger)
			if err != nil {
				return fmt.Errorf("%w: %w", ErrBadLeaves, err)
			}
			tx = &ledger.Parsed{Envelope: env}
		case e.Op != nil && tx != nil:
			tx.Bodies = append(tx.Bodies, e.Op.Body)
		case e.Epoch != nil:
			epoch = e.Epoch
		}
	}
	h, err := epoch.Header.Decode() // there is one, and it decodes: the block was folded
	if err != nil {
		return fmt.Errorf("%w: %w", ErrBadLeaves, err)
	}
	x, err := Execute(empty, &ledger.Block{Signed: epoch.Header, Header: h, Hash: epoch.Header.Hash(), Txs: []*ledger.Parsed{tx}}, a.facts)
	if err != nil {
		return err
	}
	if !slices.EqualFunc(x.Leaves, leaves, bytes.Equal) {
		return fmt.Errorf("%w: the block that starts the channel leaves other leaves", ErrBadLeaves)
	}
	a.out.Transactions, a.out.Operations = 1, uint64(len(tx.Bodies))
	return nil
}
