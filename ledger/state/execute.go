package state

import (
	"errors"
	"fmt"
	"slices"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
)

// ErrInvalidBlock means that a whole block has no effect, because it does not follow the state or breaks a rule that an
// honest proposer never breaks.
var ErrInvalidBlock = errors.New("the block has no effect")

// ErrNewerProtocol means that the channel uses a protocol version that this build does not know. The block is not at
// fault, but the node must be upgraded before it can execute or apply it.
var ErrNewerProtocol = errors.New("the channel's protocol version is newer than this build")

func newerProtocol(version uint64) error {
	return fmt.Errorf("%w: the channel uses protocol version %d, and this build knows up to version %d; install a newer build", ErrNewerProtocol, version, ledger.NewestProtocolVersion)
}

// Executed is the result of executing a block.
type Executed struct {
	State   *State
	Entries [][]byte      // the block's log entries; the epoch is last
	Hashes  []ledger.Hash // the Merkle leaf hashes of Entries
	Results []ledger.Result
	Refused []Refused // transactions that produced no log entry
}

// Refused identifies a transaction that produced no log entry, with the reason.
type Refused struct {
	ID  ledger.Hash
	Why *reason.Error
}

// CheckHeader checks that a header follows this state. o is the opening that its block carries, or nil. It does not
// verify the proposer's signature.
func (s *State) CheckHeader(h *ledger.Header, o *ledger.BlockOpening) error {
	c := &s.channel
	previous := s.channel.Time
	if err := s.CheckProtocolVersion(); err != nil {
		return err
	}
	if o != nil && o.Decoded.Reset != nil { // checkLog verifies it.
		previous = o.Decoded.Reset.To
	}
	switch {
	case h.Version != ledger.HeaderVersion:
		return fmt.Errorf("%w: header version %d", ErrInvalidBlock, h.Version)
	case s.Size() == 0 && (h.Height != 0 || h.View != 0 || h.Log != 0 || h.Channel != ledger.Hash{} ||
		h.Previous != ledger.Hash{} || o != nil):
		return fmt.Errorf("%w: %w", ErrInvalidBlock, reason.New(reason.BadGenesis, "not a genesis header"))
	case s.Size() == 0:
		return nil
	case h.Channel != c.Channel:
		return fmt.Errorf("%w: it belongs to another channel", ErrInvalidBlock)
	case h.Height != c.Height+1:
		return fmt.Errorf("%w: height %d does not follow height %d", ErrInvalidBlock, h.Height, c.Height)
	case h.Previous != c.Header:
		return fmt.Errorf("%w: height %d does not follow this node's block %d", ErrInvalidBlock, h.Height, c.Height)
	case h.View == 0 || h.View < c.View && o == nil: // views restart in a new log
		return fmt.Errorf("%w: view %d cannot follow view %d", ErrInvalidBlock, h.View, c.View)
	case h.Time <= previous:
		return fmt.Errorf("%w: its time %d is not after the log's time %d", ErrInvalidBlock, h.Time, previous)
	}
	if err := s.checkProposer(h); err != nil {
		return err
	}
	return s.checkLog(h, o)
}

// Execute validates a block's transactions, and returns the resulting log entries and state. The caller must have
// parsed the block with ledger.ParseBlock and verified the proposer's signature. An error other than ErrInvalidBlock or
// ErrNewerProtocol means that the store or facts failed.
func Execute(parent *State, b *ledger.Block, facts Facts) (*Executed, error) {
	return ExecuteSupervised(parent, b, facts, Supervision{})
}

// ExecuteSupervised is like Execute, but reports its progress and refuses transactions as watch says.
func ExecuteSupervised(parent *State, b *ledger.Block, facts Facts, watch Supervision) (*Executed, error) {
	if err := parent.CheckHeader(b.Header, b.Opening); err != nil {
		return nil, err
	}
	operations := 0
	for _, tx := range b.Txs {
		operations += len(tx.Bodies)
	}
	val := &validator{facts: facts, header: b.Header, fold: newApplier(parent.next(operations))}
	val.fold.header(b)
	if b.Header.Height == 0 {
		if err := val.genesis(b); err != nil {
			return nil, err
		}
	} else {
		if b.Opening != nil {
			entry := (&ledger.OpeningEntry{BlockOpening: *b.Opening}).Encode()
			val.fold.opening(b.Opening, entry)
			val.entries = append(val.entries, entry)
		}
		if err := val.fold.enactDue(); err != nil {
			return nil, err
		}
		for i, tx := range b.Txs {
			if err := watch.running(tx.ID); err != nil {
				return nil, err
			}
			if err := val.transaction(i, tx, slices.Contains(watch.Refuse, tx.ID)); err != nil {
				return nil, err
			}
		}
		if err := watch.running(ledger.Hash{}); err != nil {
			return nil, err
		}
	}
	if len(val.unlogged) > ledger.MaxUnlogged {
		return nil, fmt.Errorf("%w: too many transactions (%d) have no log entry", ErrInvalidBlock, len(val.unlogged))
	}
	return val.finish(b)
}

// A validator validates the transactions of one block and collects the results.
type validator struct {
	facts    Facts
	header   *ledger.Header
	fold     *applier
	prof     *profile.Profile // cached from the last publication, because most of a block uses one profile
	entries  [][]byte
	results  []ledger.Result
	unlogged []ledger.Unlogged
	refused  []Refused
	op       operation // the current operation; reusing it saves an allocation for each publication

	// These describe the last operation if it was a contract call.
	called *ledger.CallOutcome
	writes [][]byte
}

// finish appends the epoch entry and returns the block's result.
func (val *validator) finish(b *ledger.Block) (*Executed, error) {
	st := val.fold.st
	val.fold.activateNextProtocol()
	status, err := val.fold.statusRoot()
	if err != nil {
		return nil, err
	}
	epoch := &ledger.Epoch{
		Header:            b.Signed,
		First:             val.fold.first,
		StatusRoot:        status,
		ProtocolVersion:   st.channel.ProtocolVersion,
		MemberSet:         ledger.Sum(st.announced()),
		Unlogged:          val.unlogged,
		QuorumRevocations: st.channel.QuorumRevocationsHash(),
		Continuations:     st.channel.Continuations,
	}
	if epoch.Unlogged == nil {
		epoch.Unlogged = []ledger.Unlogged{}
	}
	raw := epoch.Encode()
	if err := val.fold.epoch(epoch, raw); err != nil {
		return nil, err
	}
	return &Executed{
		State:   st,
		Entries: append(val.entries, raw),
		Hashes:  val.fold.hashes,
		Results: val.results,
		Refused: val.refused,
	}, nil
}

// transaction validates and applies one transaction. It has no effect unless it is authenticated, unexpired and new.
// If crashes is set, its operations are refused without being read.
func (val *validator) transaction(position int, tx *ledger.Parsed, crashes bool) error {
	if crashes {
		tx = withoutBodies(tx)
	}
	refusal, _, err := val.fold.st.checkTransaction(tx, val.header.Time, val.facts)
	if err != nil {
		return err
	}
	if refusal == nil && !crashes {
		refusal, err = val.checkAllowance(tx)
		if err != nil {
			return err
		}
	}
	if refusal != nil {
		val.unlogged = append(val.unlogged, ledger.Unlogged{
			Position:  uint64(position),
			EntryHash: tlog.LeafHash(tx.Raw),
		})
		val.refused = append(val.refused, Refused{ID: tx.ID, Why: refusal})
		return nil
	}

	if err := val.fold.openBill(tx.Envelope); err != nil {
		return err
	}
	if err := val.fold.chargeWork(&tx.Tx); err != nil {
		return err
	}
	var verdicts []ledger.Verdict
	var entries [][]byte
	if crashes {
		verdicts = slices.Repeat([]ledger.Verdict{{Code: reason.Crashed}}, len(tx.Bodies))
	} else {
		verdicts, entries, err = val.operations(tx)
		if err != nil {
			return err
		}
	}

	base := val.fold.st.Size()
	txEntry := &ledger.TxEntry{Envelope: tx.Raw, Codes: codesOf(verdicts), Writes: writeCounts(verdicts)}
	raw := txEntry.Encode()
	val.fold.transaction(tx.Envelope, txEntry.Codes, raw)
	for _, l := range entries {
		val.fold.append(l)
	}
	val.entries = append(append(val.entries, raw), entries...)
	val.results = append(val.results, ledger.Result{
		ID:       tx.ID,
		LogIndex: base,
		Height:   val.header.Height,
		Verdicts: verdicts,
	})
	return nil
}

// operations validates a transaction's operations in order, each against the state that the previous ones left. It
// applies the accepted ones at their future log indexes, which follow the transaction's own entry.
func (val *validator) operations(tx *ledger.Parsed) ([]ledger.Verdict, [][]byte, error) {
	whole := val.fold
	whole.tx = tx.Envelope
	if tx.Tx.Mode == ledger.AllOrNothing {
		val.fold = whole.fork(len(tx.Bodies))
	}
	verdicts := make([]ledger.Verdict, len(tx.Bodies))
	entries := make([][]byte, 0, len(tx.Bodies))
	base := whole.st.Size()
	failed := false
	covered := tx.Covered()
	for i := range tx.Bodies {
		if i >= covered {
			verdicts[i].Code = reason.WeightExceeded
			failed = true
			continue
		}
		at := base + 1 + uint64(len(entries))
		entry, refusal, err := val.operation(tx, i, base, at)
		if err != nil {
			return nil, nil, err
		}
		if refusal != nil {
			verdicts[i] = ledger.Verdict{Code: refusal.code, LogIndex: refusal.logIndex, Call: val.called}
			failed = failed || !refusal.code.OK()
			continue
		}
		verdicts[i] = ledger.Verdict{Code: reason.Accepted, LogIndex: at, Call: val.called}
		entries = append(append(entries, entry), val.writes...)
	}
	if tx.Tx.Mode == ledger.AllOrNothing {
		if failed {
			for i := range verdicts {
				if verdicts[i].Code.OK() {
					verdicts[i] = ledger.Verdict{Code: reason.NotApplied}
				}
			}
			entries = nil
		} else {
			whole.adopt(val.fold)
		}
		val.fold = whole
	}
	return verdicts, entries, nil
}

// An outcome is any result of an operation other than acceptance.
type outcome struct {
	code     reason.Code
	logIndex uint64 // for already-published, the log index of the earlier publication
}

func refuse(err *reason.Error) *outcome { return &outcome{code: err.Code} }

// refuseError converts an error with a reason code to an outcome. An error without a code becomes bad-body.
func refuseError(err error) *outcome {
	code, ok := reason.CodeOf(err)
	if !ok {
		code = reason.BadBody
	}
	return &outcome{code: code}
}

// CheckTransaction returns the reason why a transaction would produce no log entry in a block with the given time, or
// nil. An error means that the store failed.
func CheckTransaction(s *State, tx *ledger.Parsed, now ledger.Millis, facts Facts) (*reason.Error, error) {
	if onlyReady(tx) { // On an idle channel, the block of this transaction is the one that enacts its admission.
		var err error
		if s, err = s.afterDue(now); err != nil {
			return nil, err
		}
	}
	if refusal, _, err := s.checkTransaction(tx, now, facts); refusal != nil || err != nil {
		return refusal, err
	}
	return s.checkAllowance(tx, now, true, s.dryRunner(tx, now, facts))
}

// checkTransaction is like CheckTransaction, but ignores the allowance and allows missing (nil) bodies. It skips each
// signer that a missing body might have authenticated, and returns those signers in open.
func (s *State) checkTransaction(
	tx *ledger.Parsed, now ledger.Millis, facts Facts,
) (refusal *reason.Error, open []ledger.Hash, err error) {
	switch {
	case tx.Tx.Channel != s.channel.Channel:
		return reason.New(reason.WrongChannel, "%x", tx.Tx.Channel), nil, nil
	case s.neverExpires(tx):
	case tx.Tx.Expires <= now:
		return reason.New(reason.Expired, "at %s", tx.Tx.Expires.Time().Format("2006-01-02T15:04:05.000Z")), nil, nil
	case tx.Tx.Expires > now+ledger.MaxExpiryAhead:
		return reason.New(reason.ExpiryTooFar, "at %s",
			tx.Tx.Expires.Time().Format("2006-01-02T15:04:05.000Z")), nil, nil
	}
	done, err := s.Applied(tx.ID)
	if err != nil {
		return nil, nil, err
	}
	if done != nil {
		return reason.New(reason.Replayed, "in log entry %d", done.LogIndex), nil, nil
	}
	for _, sig := range tx.Signatures {
		spki, refusal, err := s.signerKey(tx, sig.KeyID, now, facts)
		if refusal != nil || err != nil {
			return refusal, nil, err
		}
		if spki == nil {
			if s.missingBodyMayAuthenticate(tx, sig.KeyID) {
				open = append(open, sig.KeyID)
				continue
			}
			return reason.New(reason.NotAuthenticated, "key %x", sig.KeyID), nil, nil
		}
		if !facts.Transaction(spki, sig) {
			return reason.New(reason.BadSignature, "by key %x", sig.KeyID), nil, nil
		}
	}
	if refusal, err := s.checkCandidate(tx, now); refusal != nil || err != nil {
		return refusal, nil, err
	}
	if refusal, err := s.checkPayer(&tx.Tx, tx.Bodies, now); refusal != nil || err != nil {
		return refusal, nil, err
	}
	if refusal, err := s.checkManifest(tx, now, facts); refusal != nil || err != nil {
		return refusal, nil, err
	}
	return checkBulkRevocationLimit(tx), open, nil
}

// checkBulkRevocationLimit refuses a transaction that has too many bulk revocations or could roll some back. Each one
// costs time in proportion to what it revokes, and no limit would count one that was rolled back. The whole transaction
// is refused, because an auditor does not have the bodies of individually refused operations and could not count them.
func checkBulkRevocationLimit(tx *ledger.Parsed) *reason.Error {
	if n := ledger.CountBulkRevocations(tx.Bodies); n > ledger.MaxBulkRevocationsPerTx {
		return reason.New(reason.TooLarge, "%d bulk revocations exceed the limit of %d; submit the rest separately",
			n, ledger.MaxBulkRevocationsPerTx)
	}
	if ledger.UndoesBulkRevocations(tx) {
		return reason.New(reason.Reserved,
			"an all-or-nothing transaction cannot combine a bulk revocation or a vote with other operations")
	}
	return nil
}

// maxSelfSigned is the maximum number of operations in a transaction that an unregistered key signs.
const maxSelfSigned = 16

// signerKey returns the SPKI of a signer, or nil if the signer is not authenticated. These keys are authenticated:
//
//   - a registered key;
//   - a member's block key, if the transaction only relays proofs;
//   - the candidate's block key, if the transaction has only a ready operation;
//   - the key of a published certificate, if an operation carries its SPKI;
//   - the key of a certificate that an operation publishes, if a registered CA issued it. If that check fails,
//     signerKey returns the reason.
func (s *State) signerKey(
	tx *ledger.Parsed, id ledger.Hash, now ledger.Millis, facts Facts,
) ([]byte, *reason.Error, error) {
	if k := s.registry.signer(id); k != nil {
		if _, in := s.registry.newestSet().governance[id]; k.Role == record.KeyRoleGovernance && !in {
			return nil, nil, nil // the member has left or replaced this key
		}
		return k.SPKI, nil, nil
	}
	if spki := relayer(s.registry, tx, id); spki != nil {
		return spki, nil, nil
	}
	if spki := s.registry.candidateKey(tx); spki != nil {
		return spki, nil, nil
	}
	// An unknown key must not be able to make the node parse or log a large number of bodies.
	if len(tx.Bodies) > maxSelfSigned {
		return nil, nil, nil
	}
	var why *reason.Error
	var weight uint64
	for i, body := range tx.Bodies {
		if !ledger.MayAuthenticate(body) {
			continue
		}
		_, args, err := ledger.ParseBody(body)
		if err != nil {
			continue // it authenticates no signer, and is refused later
		}
		weight += ledger.WeightOf(args)
		if spki, target := ownKey(args); len(spki) > 0 && ledger.Sum(spki) == id {
			ok, err := s.maySign(id, target, body)
			if err != nil {
				return nil, nil, err
			}
			if !ok {
				return nil, nil, nil
			}
			return spki, nil, nil
		}
		if p, ok := args.(*ledger.Publish); ok && p.CA != nil {
			switch x := facts.Operation(tx.Tx.Bodies[i], body); {
			case weight > tx.Tx.Weight:
				return nil, weightExceeded(tx), nil
			case x.Certificate == nil:
				why = reasonOf(x.NoParse) // the certificate does not parse, so its key is unknown
			case x.SPKI == id:
				return x.Certificate.SPKI, authenticateNewKey(s.registry, p, x, tx.Tx.Signers, now, facts), nil
			}
		}
	}
	return nil, why, nil
}

// weightExceeded refuses a whole transaction whose authentication needs a signature that it has not declared.
func weightExceeded(tx *ledger.Parsed) *reason.Error {
	return reason.New(reason.WeightExceeded, "it declares only %d", tx.Tx.Weight)
}

// missingBodyMayAuthenticate reports whether a missing body of a transaction could authenticate an otherwise unknown
// signer. That may be any unregistered key, because the body may have been a refused CA-issued certificate.
func (s *State) missingBodyMayAuthenticate(tx *ledger.Parsed, id ledger.Hash) bool {
	missing := slices.ContainsFunc(tx.Bodies, func(b []byte) bool { return b == nil })
	return missing && len(tx.Bodies) <= maxSelfSigned && !s.Registered(id)
}

// ownKey returns the SPKI that an operation carries when the key of a published certificate signs it, and the
// operation's target.
func ownKey(args any) (spki []byte, target ledger.Hash) {
	switch a := args.(type) {
	case *ledger.StatusChange:
		return a.SPKI, a.Target
	case *ledger.Rekey:
		return a.SPKI, a.Target
	}
	return nil, target
}

// maySign reports whether an unregistered key may sign an operation that carries it. A proven identity may sign any. An
// unproven identity may sign those that name its record. Any other published key may only revoke.
func (s *State) maySign(key, target ledger.Hash, body []byte) (bool, error) {
	for _, id := range []ledger.Hash{key, target} {
		k, err := s.Key(id)
		if err != nil {
			return false, err
		}
		if k != nil && k.KeyID == key {
			return true, nil
		}
	}
	u, err := s.records.unprovenKey(key)
	if err != nil {
		return false, err
	}
	return len(u.Users) > 0 && ledger.IsRevocation(body), nil
}
