package node

import (
	"context"
	"fmt"
	"iter"

	"github.com/quorate-pki/quorate/internal/share"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/contract"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/reason"
)

// Query runs a contract's query on the final state and returns its encoded result and the cursor of the next page. A
// *reason.Error is the contract's outcome.
func (n *Node) Query(ctx context.Context, q contract.Query) (result []byte, next string, err error) {
	err = n.turns.queries.Do(ctx, share.ClientOf(ctx), func() error {
		return n.onFinal(ctx, func(s snapshot) (err error) {
			result, next, err = state.Query(s.state, s, q, n.now(s.state), n.facts)
			return err
		})
	})
	return result, next, err
}

// Declaration returns the commands and queries of a deployed contract.
func (n *Node) Declaration(ctx context.Context, name string) (*contract.Declaration, error) {
	v, err := n.viewFor(ctx)
	if err != nil {
		return nil, err
	}
	defer v.release()
	return state.Declaration(v.state, snapshot{ctx, v}, name, n.facts)
}

// DryRun implements ledger.Submitter. A member uses its newest executed state, and a replica its final state.
func (n *Node) DryRun(ctx context.Context, submission []byte) (verdicts []ledger.Verdict, err error) {
	if n.cfg.Replica == nil {
		// The block that the loop is executing may be final at the member that the client asked before.
		if err := n.awaitLoop(ctx); err != nil {
			return nil, err
		}
	}
	err = n.turns.dryRuns.Do(ctx, share.ClientOf(ctx), func() error {
		tx, err := parseSubmission(submission, ledger.ForDryRun)
		if err != nil {
			return err
		}
		if err := checkBulkRevocations(tx); err != nil {
			return err
		}
		return n.onNewest(ctx, func(s *state.State) (err error) {
			verdicts, err = state.Try(s, tx, n.now(s), n.stateFacts())
			return err
		})
	})
	return verdicts, err
}

// onNewest runs f, which may run contract code, on the newest state that the node has.
func (n *Node) onNewest(ctx context.Context, f func(*state.State) error) error {
	if n.cfg.Replica != nil {
		return n.onFinal(ctx, func(s snapshot) error { return f(s.state.On(s)) })
	}
	t, err := n.acquireTip()
	if err != nil {
		return err
	}
	defer t.release()
	n.lastAttempt.RLock()
	defer n.lastAttempt.RUnlock()
	return f(t.headState(ctx))
}

// onFinal runs f, which may run contract code, on a snapshot of the final state.
func (n *Node) onFinal(ctx context.Context, f func(snapshot) error) error {
	v, err := n.viewFor(ctx)
	if err != nil {
		return err
	}
	defer v.release()
	if refusal := n.checkCurrent(v.head); refusal != nil { // The results do not say how old they are.
		return refusal
	}
	n.lastAttempt.RLock()
	defer n.lastAttempt.RUnlock()
	return f(snapshot{ctx, v})
}

// snapshot adapts a view to state.Scanner. Its reads fail once the context has ended, which stops the contract.
type snapshot struct {
	ctx context.Context
	*view
}

// Get implements state.Scanner.
func (s snapshot) Get(key []byte) ([]byte, error) {
	if err := s.ctx.Err(); err != nil {
		return nil, err
	}
	return s.record(record.Kind(key[0]), key[1:])
}

// Scan implements state.Scanner.
func (s snapshot) Scan(kind record.Kind, prefix, after []byte) iter.Seq2[record.Record, error] {
	return func(yield func(record.Record, error) bool) {
		for rec, err := range records(s.snap, kind, prefix, after) {
			if err == nil {
				err = s.ctx.Err()
			}
			if !yield(rec, err) {
				return
			}
		}
	}
}

// checkCalls rejects a transaction with a work limit that would enter the urgent lane, where it would delay
// revocations.
func checkCalls(tx *ledger.Parsed) error {
	if tx.Tx.Work > 0 && (ledger.Revokes(tx) || urgent(tx)) {
		return reason.New(reason.Malformed, "a transaction with a work limit cannot revoke or only change statuses; send those separately")
	}
	return nil
}

// work returns the work that a transaction declares.
func (p *parseCache) work(raw []byte) uint64 {
	tx, err := p.submission(raw)
	if err != nil {
		return 0
	}
	return tx.Tx.TotalWork()
}

// weight returns a transaction's signature weight.
func (p *parseCache) weight(raw []byte) uint64 {
	tx, err := p.submission(raw)
	if err != nil {
		return 0
	}
	return tx.Weight()
}

// Contract implements state.Facts.
func (f *factCache) Contract(name string, hash ledger.Hash, source func() ([]byte, error)) (contract.Contract, error) {
	return f.contracts.Load(name, hash, source)
}

// CheckContract implements state.Facts.
func (f *factCache) CheckContract(source []byte) (contract.Contract, error) {
	return f.contracts.Compile(source)
}

// warmCall verifies the detached signatures of a call in advance, if its work limit pays for them.
func (f *factCache) warmCall(tx *ledger.Tx, args any) {
	c, ok := args.(*ledger.Call)
	if !ok || c.Signed == nil || c.SignatureWork() > tx.Work {
		return
	}
	message := c.Message(tx.Channel)
	for _, s := range c.Signed.Signatures {
		f.Transaction(s.SPKI, s.Over(message))
	}
}

// addOutcomes completes the recorded verdicts of accepted calls from their entries.
func (n *Node) addOutcomes(v *view, tx *ledger.TxEntry, verdicts []ledger.Verdict) error {
	env, err := ledger.ParseEnvelope(tx.Envelope, ledger.ForLedger)
	if err != nil || env.Tx.Work == 0 {
		return err
	}
	for i, verdict := range verdicts {
		if verdict.Code != reason.Accepted {
			continue
		}
		raw, err := n.entry(v, verdict.LogIndex)
		if err != nil {
			return err
		}
		e, err := ledger.ParseEntry(raw)
		if err != nil {
			return fmt.Errorf("parsing log entry %d: %w", verdict.LogIndex, err)
		}
		if e.Op != nil && e.Op.Effects.Call != nil {
			c := e.Op.Effects.Call
			verdicts[i].Call = &ledger.CallOutcome{Work: c.Work, Writes: c.Writes, Result: c.Result}
		}
	}
	return nil
}
