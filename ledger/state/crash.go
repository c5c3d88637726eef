package state

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/reason"
)

// This file refuses transactions that crash the members' nodes, and quarantines their signers.
// docs/decisions/15-crashing-blocks.md explains the design.

// Supervision lets a node watch and restrict the execution of a block.
type Supervision struct {
	// Refuse lists transactions that must not run, by id. It must come from a statement that CheckCrashStatement has
	// accepted.
	Refuse []ledger.Hash
	// Running is called with each transaction's id before it runs, and with the zero id after the last one. An error
	// stops the execution. It may be nil.
	Running func(id ledger.Hash) error
}

func (s Supervision) running(id ledger.Hash) error {
	if s.Running == nil {
		return nil
	}
	return s.Running(id)
}

// A crashBook holds the crash records that validation needs.
type crashBook struct {
	awaited     map[ledger.Hash]record.Crash // refusals whose statement is not in the log yet, by transaction id
	quarantined map[string]record.Quarantine // by organisation id or key id; without the released ones
}

func newCrashBook() crashBook {
	return crashBook{map[ledger.Hash]record.Crash{}, map[string]record.Quarantine{}}
}

func (b crashBook) clone() crashBook {
	return crashBook{maps.Clone(b.awaited), maps.Clone(b.quarantined)}
}

func (b crashBook) setCrash(id ledger.Hash, r record.Crash) {
	b.awaited[id] = r
	if r.Statement != 0 {
		delete(b.awaited, id)
	}
}

func (b crashBook) setQuarantine(subject []byte, q record.Quarantine) {
	b.quarantined[string(subject)] = q
	if q.Released != 0 {
		delete(b.quarantined, string(subject))
	}
}

func (b crashBook) isQuarantined(subject []byte) bool {
	_, ok := b.quarantined[string(subject)]
	return ok
}

func (r *registry) loadCrashes(store Loader) error {
	book := r.crashes
	for rec, err := range store.Records(record.KindQuarantine, nil) {
		if err != nil {
			return fmt.Errorf("a quarantine record: %w", err)
		}
		var q record.Quarantine
		if err := ledger.Decode(rec.Value, &q); err != nil {
			return fmt.Errorf("a quarantine record: %w", err)
		}
		book.setQuarantine(rec.Key, q)
	}
	return load(store, record.KindCrash, len(ledger.Hash{}), func(k []byte, v *record.Crash) {
		book.setCrash(ledger.Hash(k), *v)
	})
}

// withoutBodies returns a copy of a transaction whose operations are all missing. A refused transaction is checked in
// this form, because parsing an operation may be what crashes the node.
func withoutBodies(tx *ledger.Parsed) *ledger.Parsed {
	return &ledger.Parsed{Envelope: tx.Envelope, Bodies: make([][]byte, len(tx.Bodies))}
}

// crashed reports whether the results of a transaction say that a statement refused it.
func crashed(codes []reason.Code) bool {
	return !slices.ContainsFunc(codes, func(c reason.Code) bool { return c != reason.Crashed })
}

// quarantine records the refusal of a transaction whose log entry comes next, and quarantines the organisations of its
// signers. That stops calls and proposals. If the transaction was neither, the keys are quarantined too. The
// signatures of unregistered keys were not verified, so nobody can be blamed for a transaction that has no others. All
// such transactions are then restricted.
func (f *applier) quarantine(env *ledger.Envelope) {
	r := f.cloneRegistry()
	at := f.st.Size()
	f.putCrash(env.ID, record.Crash{Height: f.head.Height, Block: f.headHash, LogIndex: at})
	if !r.hasRegisteredSigner(&env.Tx) {
		f.putQuarantine(unregisteredKeys(), record.Quarantine{LogIndex: at})
	}
	for _, id := range env.Tx.Signers {
		k := r.signer(id)
		if k == nil {
			continue
		}
		f.putQuarantine(k.Owner[:], record.Quarantine{LogIndex: at})
		if env.Tx.Work == 0 && k.Role != record.KeyRoleGovernance {
			f.putQuarantine(id[:], record.Quarantine{LogIndex: at})
		}
	}
}

// unregisteredKeys returns the subject of the quarantine that covers transactions without a registered signer.
func unregisteredKeys() []byte { return new(ledger.OrgID)[:] }

func (r *registry) hasRegisteredSigner(tx *ledger.Tx) bool {
	return slices.ContainsFunc(tx.Signers, func(id ledger.Hash) bool { return r.signer(id) != nil })
}

// putCrash writes a crash record. The caller must have called cloneRegistry.
func (f *applier) putCrash(id ledger.Hash, r record.Crash) {
	f.st.registry.crashes.setCrash(id, r)
	f.st.records.put(record.KindCrash, id[:], r)
}

// putQuarantine writes a quarantine record. The caller must have called cloneRegistry.
func (f *applier) putQuarantine(subject []byte, q record.Quarantine) {
	f.st.registry.crashes.setQuarantine(subject, q)
	f.st.records.put(record.KindQuarantine, subject, q)
}

// checkQuarantine refuses an operation that one of its signers may not make during a quarantine. Revocations are always
// allowed.
//
// A refused transaction's operations were never read, so a work limit does not show that they were calls. A quarantined
// organisation therefore cannot declare work at all. If it repeats the crash without a work limit, its key is
// quarantined, and that restricts all its line keys and admin keys, because it may have a thousand of them.
func (r *registry) checkQuarantine(tx *ledger.Tx, body []byte, args any) *reason.Error {
	if len(r.crashes.quarantined) == 0 || ledger.IsRevocation(body) {
		return nil
	}
	if r.crashes.isQuarantined(unregisteredKeys()) && !r.hasRegisteredSigner(tx) {
		return reason.New(reason.Quarantined, "a registered key must also sign")
	}
	for _, id := range tx.Signers {
		k := r.keys[id]
		if k == nil || !r.crashes.isQuarantined(k.Owner[:]) {
			continue
		}
		if tx.Work > 0 || mayRunCode(args) || k.Role != record.KeyRoleGovernance && r.hasQuarantinedKey(k.Owner) {
			return reason.New(reason.Quarantined, "key %x", id)
		}
	}
	return nil
}

// hasQuarantinedKey reports whether one of an organisation's keys is quarantined.
func (r *registry) hasQuarantinedKey(org ledger.OrgID) bool {
	for subject := range r.crashes.quarantined {
		if len(subject) == len(ledger.Hash{}) && r.keys[ledger.Hash([]byte(subject))].Owner == org {
			return true
		}
	}
	return false
}

// mayRunCode reports whether an operation is a call or a proposal. A proposal that only ends quarantines does not
// count, or the members could all be locked out.
func mayRunCode(args any) bool {
	switch a := args.(type) {
	case *ledger.Call:
		return true
	case *ledger.Propose:
		return slices.ContainsFunc(a.Bodies, func(raw []byte) bool {
			op, _, _ := ledger.ParseBody(raw)
			return op != ledger.OpRelease
		})
	}
	return false
}

// releaseKind needs no delay. A release only restores what the organisation had, and an innocent one should not wait.
func releaseKind(*State, *ledger.Release) kind { return kind{quorum, neutral} }

// enactRelease ends the quarantine of an organisation and of its keys.
func enactRelease(e *enactment, a *ledger.Release) (*reason.Error, error) {
	r := e.st.registry
	if !r.crashes.isQuarantined(a.Organisation[:]) {
		return reason.New(reason.NothingChanges, "organisation %s is not quarantined", a.Organisation), nil
	}
	for subject, q := range r.crashes.quarantined {
		id := []byte(subject)
		if subject == string(a.Organisation[:]) ||
			len(id) == len(ledger.Hash{}) && r.keys[ledger.Hash(id)].Owner == a.Organisation {
			q.Released = e.by.decision
			e.putQuarantine(id, q)
		}
	}
	return nil, nil
}

// checkStatementSigners checks that the signers are the governance keys of a quorum, and returns the members' numbers.
func checkStatementSigners(r *registry, signers []ledger.Hash) ([]uint64, *reason.Error) {
	by, m, ok := r.voters(signers)
	if !ok {
		return nil, reason.New(reason.NotAMember, "only governance keys can sign a statement")
	}
	if n := r.countMembers(signers); n < m.Quorum {
		return nil, reason.New(reason.NotAuthorised, "a statement needs the governance keys of %d members, but has %d",
			m.Quorum, n)
	}
	return by, nil
}

// CheckCrashStatement checks that a quorum has signed the statement in tx, and that it fits b, the block that follows
// this state. An error means that the store failed.
func (s *State) CheckCrashStatement(tx *ledger.Parsed, b *ledger.Block, facts Facts) (*reason.Error, error) {
	a := ledger.CrashStatementOf(tx)
	if a == nil || a.Block != b.Hash || a.Height != b.Header.Height || b.Header.Previous != s.channel.Header {
		return reason.New(reason.BadStatement, "it does not name block %x at height %d", b.Hash, b.Header.Height), nil
	}
	for _, id := range a.Transactions {
		if !slices.ContainsFunc(b.Txs, func(t *ledger.Parsed) bool { return t.ID == id }) {
			return reason.New(reason.BadStatement, "the block does not contain transaction %x", id), nil
		}
	}
	return s.CheckStatementSignatures(tx, facts)
}

// CheckStatementSignatures checks that a quorum of this channel has signed tx. It ignores the expiry: once some members
// have used a statement, the others must be able to use it too. An error means that the store failed.
func (s *State) CheckStatementSignatures(tx *ledger.Parsed, facts Facts) (*reason.Error, error) {
	if _, refusal := checkStatementSigners(s.registry, tx.Tx.Signers); refusal != nil {
		return refusal, nil
	}
	refusal, _, err := s.checkTransaction(tx, max(tx.Tx.Expires, 1)-1, facts)
	return refusal, err
}

// Awaits reports whether the log has a refusal that the statement justifies, and no statement for it yet.
func (s *State) Awaits(a *ledger.CrashStatement) bool {
	return slices.ContainsFunc(a.Transactions, func(id ledger.Hash) bool { return s.awaitsFor(id, a) })
}

func (s *State) awaitsFor(id ledger.Hash, a *ledger.CrashStatement) bool {
	r, ok := s.registry.crashes.awaited[id]
	return ok && r.Block == a.Block && r.Height == a.Height
}

// AwaitedCrashes returns the refusals whose statement is not in the log yet, oldest first.
func (s *State) AwaitedCrashes() []record.Crash {
	return slices.SortedFunc(maps.Values(s.registry.crashes.awaited), func(a, b record.Crash) int {
		return cmp.Compare(a.LogIndex, b.LogIndex)
	})
}

// neverExpires reports whether tx is a quorum's statement that the log awaits. It must get into the log however long
// the members took to resume.
func (s *State) neverExpires(tx *ledger.Parsed) bool {
	a := ledger.CrashStatementOf(tx)
	if a == nil || !s.Awaits(a) {
		return false
	}
	_, refusal := checkStatementSigners(s.registry, tx.Tx.Signers)
	return refusal == nil
}

// validateCrashStatement validates a statement that justifies an earlier refusal. It cannot cause one.
func validateCrashStatement(val *validator, op *operation, a *ledger.CrashStatement) (*outcome, error) {
	by, refusal := checkStatementSigners(val.fold.st.registry, op.tx.Tx.Signers)
	if refusal != nil {
		return refuse(refusal), nil
	}
	if len(op.tx.Bodies) > 1 || !val.fold.st.Awaits(a) {
		return refuse(reason.New(reason.BadStatement, "")), nil
	}
	op.Effects.Members = by
	return nil, nil
}

// applyCrashStatement applies a statement.
func applyCrashStatement(f *applier, op *operation, a *ledger.CrashStatement) error {
	by, refusal := checkStatementSigners(f.st.registry, f.tx.Tx.Signers)
	if refusal != nil || !slices.Equal(by, op.Effects.Members) || !f.st.Awaits(a) {
		return fmt.Errorf("%w: the statement lacks a quorum or matches no refusal", ErrBadEntries)
	}
	book := f.cloneRegistry().crashes
	for _, id := range a.Transactions {
		if f.st.awaitsFor(id, a) {
			r := book.awaited[id]
			r.Statement = op.at
			f.putCrash(id, r)
		}
	}
	return nil
}

// overdueStatements reports the refusals whose statement had to be in the log by the current block.
func (a *revalidator) overdueStatements(r *reader) {
	for _, c := range r.st.AwaitedCrashes() {
		if r.head.Height == c.Height+ledger.MaxStatementDelay {
			a.differs(Difference{
				Code:     reason.RefusedAgainstRules,
				LogIndex: c.LogIndex,
				Logged:   reason.Crashed,
				Ruled:    reason.BadStatement,
				Detail:   fmt.Sprintf("no statement of a quorum follows within %d blocks", ledger.MaxStatementDelay),
			})
		}
	}
}
