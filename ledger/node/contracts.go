package node

import (
	"context"
	"runtime"
	"sync"
	"time"

	"github.com/quorate-pki/quorate/internal/share"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/contract"
	"github.com/quorate-pki/quorate/ledger/node/final"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/reason"
)

// contracts runs queries and dry runs for the clients of a member or a replica. It is safe for concurrent use.
type contracts struct {
	cfg    *Config
	store  *final.Store
	facts  *factCache
	maxLag time.Duration // the age from which the final state is refused; 0 means never

	dryRuns *share.Turns // a quarter of the processors, because no quota pays for dry runs
	queries *share.Turns // half of the processors
	running sync.RWMutex // read-locked while contract code runs
}

func newContracts(cfg *Config, store *final.Store, facts *factCache, maxLag time.Duration) *contracts {
	quarter := max(1, runtime.GOMAXPROCS(0)/4)
	return &contracts{cfg: cfg, store: store, facts: facts, maxLag: maxLag,
		dryRuns: share.NewTurns(quarter, quarter), queries: share.NewTurns(2*quarter, 2*quarter)}
}

// Query runs a contract's query on the final state and returns its encoded result and the cursor of the next page. A
// *reason.Error is the contract's outcome.
func (c *contracts) Query(ctx context.Context, q contract.Query) (result []byte, next string, err error) {
	err = c.queries.Do(ctx, share.ClientOf(ctx), func() error {
		return c.onFinal(ctx, func(v *final.View) (err error) {
			c.running.RLock()
			defer c.running.RUnlock()
			result, next, err = state.Query(v.State, v.Scanner(ctx), q, c.cfg.blockTime(v.State), c.facts)
			return err
		})
	})
	return result, next, err
}

// Declaration returns the commands and queries of a deployed contract.
func (c *contracts) Declaration(ctx context.Context, name string) (*contract.Declaration, error) {
	v, err := c.store.AcquireFor(ctx)
	if err != nil {
		return nil, err
	}
	defer v.Release()
	return state.Declaration(v.State, v.Scanner(ctx), name, c.facts)
}

// dryRun tries a transaction on the state that onNewest passes to its argument.
func (c *contracts) dryRun(ctx context.Context, submission []byte,
	onNewest func(func(*state.State) error) error) (verdicts []ledger.Verdict, err error) {
	err = c.dryRuns.Do(ctx, share.ClientOf(ctx), func() error {
		tx, err := ledger.ParseSubmission(submission, ledger.ForDryRun)
		if err != nil {
			return err
		}
		return onNewest(func(s *state.State) (err error) {
			c.running.RLock()
			defer c.running.RUnlock()
			if verdicts, err = state.Try(s, tx, c.cfg.blockTime(s), c.facts.forState()); err != nil {
				return err
			}
			return checkCertificates(tx) // only after Try has authenticated the sender
		})
	})
	return verdicts, err
}

// onFinal runs f on a view of the final state.
func (c *contracts) onFinal(ctx context.Context, f func(*final.View) error) error {
	v, err := c.store.AcquireFor(ctx)
	if err != nil {
		return err
	}
	defer v.Release()
	if refusal := c.checkCurrent(v.Head); refusal != nil { // The results do not say how old they are.
		return refusal
	}
	return f(v)
}

// checkCurrent refuses an old head at a replica. A clock that is far behind cannot tell, so it counts as old too.
func (c *contracts) checkCurrent(head ledger.Head) *reason.Error {
	if c.maxLag == 0 || c.cfg.Now().Sub(head.Time).Abs() <= c.maxLag {
		return nil
	}
	return reason.New(reason.Busy, "this replica's newest checkpoint is from %s, and its clock says %s",
		head.Time.Format(time.RFC3339), c.cfg.Now().UTC().Format(time.RFC3339))
}
