package state

import (
	"errors"
	"fmt"
	"slices"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/internal/reason"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// ErrInvalidBlock means that a block as a whole can have no effect: it does not follow this state, or breaks a
// rule that no honest proposer breaks. Any other error means that the store failed.
var ErrInvalidBlock = errors.New("the block has no effect")

// ErrNewerRules means that the channel is judged by rules that this build does not know: install a newer one. Nothing
// is wrong with the block, and this node must neither judge it nor fold it.
var ErrNewerRules = errors.New("the channel's rules are newer than this build")

func newerRules(version uint64) error {
	return fmt.Errorf("%w: protocol version %d, and this build knows up to version %d; install a newer build", ErrNewerRules, version, ledger.NewestRules)
}

// Executed is the effect of a block.
type Executed struct {
	State   *State
	Leaves  [][]byte      // of this block, the epoch last
	Hashes  []ledger.Hash // of the leaves
	Results []ledger.Result
	Refused []Refused // transactions that left no leaf, and why; not part of the log
}

// Refused is a transaction without effect.
type Refused struct {
	ID  ledger.Hash
	Why *reason.Error
}

// CheckHeader demands that a header, with the opening that its block carries or nil, follows this state. It says
// nothing about the proposer's signature.
func (s *State) CheckHeader(h *ledger.Header, o *ledger.BlockOpening) error {
	c := &s.channel
	if err := s.KnownRules(); err != nil {
		return err
	}
	switch {
	case h.Version != ledger.HeaderVersion:
		return fmt.Errorf("%w: header version %d", ErrInvalidBlock, h.Version)
	case s.Size() == 0 && (h.Height != 0 || h.View != 0 || h.Log != 0 || h.Channel != ledger.Hash{} || h.Previous != ledger.Hash{} || o != nil):
		return fmt.Errorf("%w: %w", ErrInvalidBlock, reason.New(reason.BadGenesis, "not a genesis header"))
	case s.Size() == 0:
		return nil
	case h.Channel != c.Channel:
		return fmt.Errorf("%w: of another channel", ErrInvalidBlock)
	case h.Height != c.Height+1:
		return fmt.Errorf("%w: height %d after %d", ErrInvalidBlock, h.Height, c.Height)
	case h.Previous != c.Header:
		return fmt.Errorf("%w: height %d does not follow this node's block %d", ErrInvalidBlock, h.Height, c.Height)
	case h.View == 0 || h.View < c.View && o == nil: // the orderer of a new log counts anew
		return fmt.Errorf("%w: view %d after %d", ErrInvalidBlock, h.View, c.View)
	case h.Time <= c.Time:
		return fmt.Errorf("%w: time %d not after %d", ErrInvalidBlock, h.Time, c.Time)
	}
	if m, _ := s.registry.newestSet().ByBlockKey(h.Proposer); m != nil && s.registry.suspended(m.Number) {
		return fmt.Errorf("%w: %w", ErrInvalidBlock, reason.New(reason.MemberSuspended, "%q proposes height %d", m.Name, h.Height))
	}
	return s.checkLog(h, o)
}

// Execute judges a block and folds what it leaves. The block's form was checked by ledger.ParseBlock, the
// proposer's signature by the node before the orderer stored it.
func Execute(parent *State, b *ledger.Block, facts Facts) (*Executed, error) {
	if err := parent.CheckHeader(b.Header, b.Opening); err != nil {
		return nil, err
	}
	operations := 0
	for _, tx := range b.Txs {
		operations += len(tx.Bodies)
	}
	j := &judge{facts: facts, header: b.Header, fold: newFolder(parent.next(operations))}
	j.fold.header(b)
	if b.Header.Height == 0 {
		if err := j.genesis(b); err != nil {
			return nil, err
		}
	} else {
		if b.Opening != nil {
			leaf := (&ledger.OpeningLeaf{BlockOpening: *b.Opening}).Encode()
			j.fold.opening(b.Opening, leaf)
			j.leaves = append(j.leaves, leaf)
		}
		if err := j.fold.enactDue(); err != nil {
			return nil, err
		}
		for i, tx := range b.Txs {
			if err := j.transaction(i, tx); err != nil {
				return nil, err
			}
		}
	}
	if len(j.leafless) > ledger.MaxLeafless {
		return nil, fmt.Errorf("%w: %d transactions leave no leaf", ErrInvalidBlock, len(j.leafless))
	}
	return j.finish(b)
}

// judge carries a block's judgement.
type judge struct {
	facts    Facts
	header   *ledger.Header
	fold     *folder
	prof     *profile.Profile // of the newest publication: nearly all of a block have one, and each asker's is built anew
	leaves   [][]byte
	results  []ledger.Result
	leafless []ledger.Leafless
	refused  []Refused

	// These describe the last operation if it was a contract call.
	called *ledger.CallOutcome
	writes [][]byte
}

// finish adds the epoch.
func (j *judge) finish(b *ledger.Block) (*Executed, error) {
	st := j.fold.st
	j.fold.settle()
	status, err := j.fold.statusRoot()
	if err != nil {
		return nil, err
	}
	epoch := &ledger.Epoch{Header: b.Signed, First: j.fold.first, StatusRoot: status, Rules: st.channel.Rules,
		MemberSet: ledger.Sum(st.announced()), Leafless: j.leafless}
	if epoch.Leafless == nil {
		epoch.Leafless = []ledger.Leafless{}
	}
	raw := epoch.Encode()
	if err := j.fold.epoch(epoch, raw); err != nil {
		return nil, err
	}
	return &Executed{State: st, Leaves: append(j.leaves, raw), Hashes: j.fold.hashes, Results: j.results, Refused: j.refused}, nil
}

// transaction judges one transaction: without effect unless authenticated, unexpired and new.
func (j *judge) transaction(position int, tx *ledger.Parsed) error {
	refusal, err := CheckTransaction(j.fold.st, tx, j.header.Time, j.facts)
	if err != nil {
		return err
	}
	if refusal != nil {
		j.leafless = append(j.leafless, ledger.Leafless{Position: uint64(position), Leaf: tlog.LeafHash(tx.Raw)})
		j.refused = append(j.refused, Refused{ID: tx.ID, Why: refusal})
		return nil
	}
	if err := j.fold.chargeWork(&tx.Tx); err != nil {
		return err
	}
	verdicts, leaves, err := j.operations(tx)
	if err != nil {
		return err
	}
	base := j.fold.st.Size()
	txLeaf := &ledger.TxLeaf{Envelope: tx.Raw, Writes: writeCounts(verdicts)}
	for _, v := range verdicts {
		txLeaf.Codes = append(txLeaf.Codes, v.Code)
	}
	raw := txLeaf.Encode()
	j.fold.transaction(tx.Envelope, txLeaf.Codes, raw)
	for _, l := range leaves {
		j.fold.append(l)
	}
	j.leaves = append(append(j.leaves, raw), leaves...)
	j.results = append(j.results, ledger.Result{ID: tx.ID, Leaf: base, Height: j.header.Height, Verdicts: verdicts})
	return nil
}

// operations judges a transaction's operations in order, each on what the ones before it did, and folds the
// accepted ones at the leaf indexes they will have: the transaction's own leaf comes first.
func (j *judge) operations(tx *ledger.Parsed) ([]ledger.Verdict, [][]byte, error) {
	whole := j.fold
	whole.tx = tx.Envelope
	if tx.Tx.Mode == ledger.AllOrNothing {
		j.fold = whole.fork(len(tx.Bodies))
	}
	verdicts, leaves := make([]ledger.Verdict, len(tx.Bodies)), make([][]byte, 0, len(tx.Bodies))
	base, failed := whole.st.Size(), false
	for i, body := range tx.Bodies {
		at := base + 1 + uint64(len(leaves))
		leaf, refusal, err := j.operation(tx, i, body, base, at)
		if err != nil {
			return nil, nil, err
		}
		if refusal != nil {
			verdicts[i] = ledger.Verdict{Code: refusal.code, Leaf: refusal.leaf, Call: j.called}
			failed = failed || !refusal.code.OK()
			continue
		}
		verdicts[i] = ledger.Verdict{Code: reason.Accepted, Leaf: at, Call: j.called}
		leaves = append(append(leaves, leaf), j.writes...)
	}
	if tx.Tx.Mode == ledger.AllOrNothing {
		if failed {
			for i := range verdicts {
				if verdicts[i].Code.OK() {
					verdicts[i] = ledger.Verdict{Code: reason.NotApplied}
				}
			}
			leaves = nil
		} else {
			whole.adopt(j.fold)
		}
		j.fold = whole
	}
	return verdicts, leaves, nil
}

// outcome is a verdict other than accepted.
type outcome struct {
	code reason.Code
	leaf uint64 // of the old publication, for already-published
}

func refuse(err *reason.Error) *outcome { return &outcome{code: err.Code} }

// refuseError is for packages whose every error carries a code.
func refuseError(err error) *outcome {
	code, ok := reason.CodeOf(err)
	if !ok {
		code = reason.BadBody
	}
	return &outcome{code: code}
}

// operation judges one operation and folds it when it is accepted.
func (j *judge) operation(tx *ledger.Parsed, position int, body []byte, txLeaf, at uint64) ([]byte, *outcome, error) {
	j.called, j.writes = nil, nil
	x := j.facts.Operation(tx.Tx.Bodies[position], body)
	if x.Err != nil {
		return nil, refuseError(x.Err), nil
	}
	leaf := &ledger.OpLeaf{Tx: txLeaf, Position: uint64(position), Body: body}
	leaf.Effects.Time, leaf.Effects.Rules = j.header.Time, j.fold.st.channel.Rules
	var no *outcome
	var err error
	switch a := x.Args.(type) {
	case *ledger.Call:
		return j.call(tx, x, leaf, at)
	case *ledger.Appoint:
		no, err = j.appoint(tx, a, &leaf.Effects)
	case *ledger.Source:
		no = j.source(tx, &leaf.Effects)
	case *ledger.Manifest:
		no = j.manifest(a, position, &leaf.Effects)
	case *ledger.Publish:
		no, err = j.publish(j.endorsed(tx, &leaf.Effects), a, x, at, &leaf.Effects)
	case *ledger.Issue:
		no, err = j.issue(tx, a, x, &leaf.Effects)
	case *ledger.StatusChange:
		no, err = j.statusChange(tx, a, &leaf.Effects)
	case ledger.LifeStep:
		no, err = j.lifeStep(tx, a, x, at, &leaf.Effects)
	default:
		no, err = j.governed(tx, x, at, uint16(position), &leaf.Effects)
	}
	if no != nil || err != nil {
		return nil, no, err
	}
	operators, err := j.fold.withOperators(leaf, x, at)
	if err != nil {
		return nil, nil, err
	}
	leaf.Effects.Runs = append(leaf.Effects.Runs, operators...)
	if x.Op == ledger.OpIssue && len(operators) > 1 {
		leaf.Effects.Authority = ledger.ByLineKey // it replaces a certificate
	}
	leaf.Effects.Cuts = j.fold.cuts
	if _, vote := x.Args.(*ledger.Vote); vote && len(j.fold.cuts) > 0 {
		leaf.Effects.Authority = ledger.ByQuorum
	}
	return leaf.Encode(), nil, nil
}

// governed judges what members and organisations' admins decide.
func (j *judge) governed(tx *ledger.Parsed, x *Examined, at uint64, position uint16, e *ledger.Effects) (*outcome, error) {
	switch a := x.Args.(type) {
	case *ledger.Finding:
		return j.finding(a, e)
	case *ledger.Propose:
		return j.propose(tx, a, at, e)
	case *ledger.Vote:
		return j.vote(tx, a, at, e)
	case *ledger.Withdraw:
		return j.withdraw(tx, a, e)
	case *ledger.LineKey:
		return j.registerLine(tx, a, e)
	case *ledger.Namespace:
		return j.judgeDelegation(tx, a, position, e)
	case *ledger.OrganisationChange:
		return j.judgeAdmins(tx, a, e)
	case *ledger.NamespaceChange:
		return j.judgeTakeBack(tx, a, e)
	case *ledger.CutOff:
		return j.judgeCutOff(tx, a, e)
	case *ledger.Channel:
		return j.restateChannel(tx, a, e), nil
	case *ledger.CA:
		return j.registerCA(tx, a, e)
	case *ledger.Consortium:
		return refuse(reason.New(reason.NotGenesis, "")), nil
	}
	return refuse(reason.New(reason.NotGenesis, "%T goes into a proposal", x.Args)), nil
}

// CheckTransaction says why a transaction would leave no leaf in a block of this time, or nil. The error is the
// store's.
func CheckTransaction(s *State, tx *ledger.Parsed, now ledger.Millis, facts Facts) (*reason.Error, error) {
	no, _, err := s.checkTransaction(tx, now, facts)
	return no, err
}

// checkTransaction is CheckTransaction also where bodies are missing, which are nil then: a signer whom one of those
// may have authenticated is passed over and named in open. Whoever has the whole transaction has none.
func (s *State) checkTransaction(tx *ledger.Parsed, now ledger.Millis, facts Facts) (no *reason.Error, open []ledger.Hash, err error) {
	switch {
	case tx.Tx.Channel != s.channel.Channel:
		return reason.New(reason.WrongChannel, "%x", tx.Tx.Channel), nil, nil
	case tx.Tx.Expiry <= now:
		return reason.New(reason.Expired, "at %s", tx.Tx.Expiry.Time().Format("2006-01-02T15:04:05.000Z")), nil, nil
	case tx.Tx.Expiry > now+ledger.MaxExpiryAhead:
		return reason.New(reason.ExpiryTooFar, "at %s", tx.Tx.Expiry.Time().Format("2006-01-02T15:04:05.000Z")), nil, nil
	}
	if done, err := s.Applied(tx.ID); err != nil {
		return nil, nil, err
	} else if done != nil {
		return reason.New(reason.Replayed, "in leaf %d", done.Leaf), nil, nil
	}
	for _, sig := range tx.Signatures {
		spki, no, err := s.signerKey(tx, sig.KeyID, now, facts)
		if no != nil || err != nil {
			return no, nil, err
		}
		if spki == nil {
			if s.mayBeOwn(tx, sig.KeyID) {
				open = append(open, sig.KeyID)
				continue
			}
			return reason.New(reason.NotAuthenticated, "key %x", sig.KeyID), nil, nil
		}
		if !facts.Transaction(spki, sig) {
			return reason.New(reason.BadSignature, "by key %x", sig.KeyID), nil, nil
		}
	}
	if no, err := s.checkPayer(&tx.Tx, now); no != nil || err != nil {
		return no, nil, err
	}
	if no, err := s.checkManifest(tx, now, facts); no != nil || err != nil {
		return no, nil, err
	}
	return fewCutOffs(tx), open, nil
}

// fewCutOffs refuses a transaction of more cut-offs than a block has time for, or that undoes some: each costs what it
// revokes, and no count of them would remain. It is refused as a whole, without a leaf: who judges the log again does
// not have the bodies of operations that were refused one by one, and could not count them.
func fewCutOffs(tx *ledger.Parsed) *reason.Error {
	if n := ledger.CutOffs(tx.Bodies); n > ledger.MaxCutOffs {
		return reason.New(reason.TooLarge, "%d cut-offs, at most %d", n, ledger.MaxCutOffs)
	}
	if ledger.UndoesCutOffs(tx) {
		return reason.New(reason.Reserved, "a cut-off or a vote with other operations, all or nothing")
	}
	return nil
}

// maxSelfSigned is the most operations of a transaction that a certificate's own key signs.
const maxSelfSigned = 16

// signerKey finds the SPKI of an authenticated signer: a registered key, a member's block key under findings, the key
// of a published certificate whose SPKI one of the operations carries, or the key of a certificate that a registered CA
// issued, which one of the operations publishes; why the CA does not authenticate it is said. Nil: not authenticated.
func (s *State) signerKey(tx *ledger.Parsed, id ledger.Hash, now ledger.Millis, facts Facts) ([]byte, *reason.Error, error) {
	if k := s.registry.signer(id); k != nil {
		if _, in := s.registry.newestSet().governance[id]; k.Role == ledger.KeyRoleGovernance && !in {
			return nil, nil, nil // of a member that left, or has another key now
		}
		return k.SPKI, nil, nil
	}
	if spki := s.reporter(tx, id); spki != nil {
		return spki, nil, nil
	}
	// A few operations only: a key that nobody registered must not have a thousand bodies read, or logged, before
	// anybody knows whether it is known at all.
	if len(tx.Bodies) > maxSelfSigned {
		return nil, nil, nil
	}
	var why *reason.Error
	for i, body := range tx.Bodies {
		_, args, err := ledger.ParseBody(body)
		if err != nil {
			continue // refused in its turn; it authenticates nobody
		}
		if spki := ownKey(args); len(spki) > 0 && ledger.Sum(spki) == id {
			r, err := s.KeyRecord(id)
			if err != nil {
				return nil, nil, err
			}
			if r == nil { // the key of an operator certificate may only revoke
				if k, err := s.attestedKey(id); err != nil || k == nil || !ledger.IsRevocation(body) {
					return nil, nil, err
				}
			}
			return spki, nil, nil
		}
		if p, ok := args.(*ledger.Publish); ok && p.CA != nil {
			switch x := facts.Operation(tx.Tx.Bodies[i], body); {
			case x.Certificate == nil:
				why = reasonOf(x.NoParse) // and so has no key
			case x.SPKI == id:
				return x.Certificate.SPKI, s.newcomer(p, x, tx.Tx.Signers, now, facts), nil
			}
		}
	}
	return nil, why, nil
}

// mayBeOwn reports whether a missing body of a transaction could authenticate a signer that nothing else does. That
// may be any unregistered key, because the body may have been a refused certificate that a CA issued.
func (s *State) mayBeOwn(tx *ledger.Parsed, id ledger.Hash) bool {
	missing := slices.ContainsFunc(tx.Bodies, func(b []byte) bool { return b == nil })
	return missing && len(tx.Bodies) <= maxSelfSigned && !s.Registered(id)
}

// ownKey is the SPKI that an operation carries because the key of a published certificate itself signs it.
func ownKey(args any) []byte {
	switch a := args.(type) {
	case *ledger.StatusChange:
		return a.SPKI
	case *ledger.Rekey:
		return a.SPKI
	}
	return nil
}

// Try says what the verdicts on a transaction would be in a block of this time. It changes nothing. A
// *reason.Error is why the transaction would leave no leaf; another error is the store's.
func Try(s *State, tx *ledger.Parsed, now ledger.Millis, facts Facts) ([]ledger.Verdict, error) {
	verdicts, _, err := try(s, tx, now, facts)
	return verdicts, err
}

// Revocations are what a transaction would revoke in a block of this time: the leaves that its operations name, in no
// order, and its cut-offs, of which each may revoke millions: none of those is read. A key that it bars is among the
// cut-offs, too, by ledger.ScopeKey: more may be published over it before the block. What its votes
// decide is not among them, nor what it publishes itself: in the leaves that it would have, others' may come. Its errors
// are Try's.
func Revocations(s *State, tx *ledger.Parsed, now ledger.Millis, facts Facts) (revoked []uint64, cuts []ledger.CutOff, err error) {
	_, leaves, err := try(s, tx, now, facts)
	if err != nil {
		return nil, nil, err
	}
	for _, raw := range leaves {
		e, err := ledger.ParseEntry(raw)
		if err != nil {
			return nil, nil, err
		}
		if e.Op == nil {
			continue
		}
		_, args, err := ledger.ParseBody(e.Op.Body)
		if err != nil {
			return nil, nil, err
		}
		switch a := args.(type) {
		case *ledger.CutOff:
			cuts = append(cuts, *a)
			continue
		case *ledger.Vote:
			continue
		case *ledger.StatusChange:
			if bars(a) && e.Op.Effects.Profile != ledger.OperatorProfile {
				cuts = append(cuts, ledger.CutOff{Scope: ledger.ScopeKey, Target: a.Target[:], Reason: a.Reason})
			}
		}
		for _, r := range e.Op.Effects.Runs {
			for leaf := r.First; r.Status == ledger.Revoked && leaf < min(r.First+r.Count, s.Size()); leaf++ {
				revoked = append(revoked, leaf)
			}
		}
	}
	return revoked, cuts, nil
}

// try also gives the leaves of the operations, without what a cut-off revokes: that takes long to read, and no verdict
// depends on it.
func try(s *State, tx *ledger.Parsed, now ledger.Millis, facts Facts) ([]ledger.Verdict, [][]byte, error) {
	no, err := CheckTransaction(s, tx, now, facts)
	if err != nil {
		return nil, nil, err
	}
	if no != nil {
		return nil, nil, no
	}
	c := s.channel
	j := &judge{facts: facts, fold: newFolder(s.next(1)), header: &ledger.Header{Version: ledger.HeaderVersion, Channel: c.Channel, Log: c.Log,
		Height: c.Height + 1, View: c.View, Previous: c.Header, Time: now}}
	j.fold.head, j.fold.tried = j.header, true
	if err := j.fold.enactDue(); err != nil {
		return nil, nil, err
	}
	return j.operations(tx)
}
