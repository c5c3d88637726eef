// Package uniting submits what an organisation has on its own ledger to another ledger, under the same rules as
// anybody. Package joining calls it when "quorate unite" is in the stage copy.
//
// [Survey] tells the owner what would happen. The copy itself is [Statuses], [Devices] and [Compare], in that order.
// Each of them reads the old ledger's final state, and not its history. Each can be repeated after a crash.
//
// Each lot becomes an ordinary batch on the new ledger. Its nonce derives from the old batch's id, so a recall can find
// it by that id (batch.Resolve).
package uniting

import (
	"context"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/reason"
)

// Config describes the copy. The old ledger accepts no transactions any more.
type Config struct {
	Old      record.Reader
	New      *client.Client
	From, To ledger.OrgID // the organisation's ids on the two ledgers
	// Admins has as many admin keys as the organisation requires.
	Admins []ledger.Signer
	// Keys has the keys of CAs, which must sign again, and the service key if there is a service.
	Keys []ledger.Signer
	// Successor returns the key that replaces a line key. It returns the same key after a crash.
	//
	// For the zero hash, it returns the temporary key. That key publishes the devices that have no line key with a
	// successor, and may publish in all namespaces. The caller deletes it when uniting is over.
	Successor func(old ledger.Hash) (key ledger.Signer, spki []byte, err error)
	// Dir receives the files ID.batch and ID.receipts for each lot, where ID is the lot's id on the old ledger. The
	// certificates that were in no lot get the files unbatched-KEY.batch and unbatched-KEY.receipts.
	Dir string
	// Left receives everything that stays behind and that the old ledger would still admit, with the reason. Left and
	// Progress are never called concurrently.
	Left func(what, why string)
	// Progress receives the number of devices that are done, and their total.
	Progress func(done, total int)
	Now      func() time.Time
}

// publications calls visit for each publication of the organisation on the old ledger, in log order.
func (cfg *Config) publications(ctx context.Context, visit func(*record.Publication, ledger.Status) error) error {
	return publications(ctx, cfg.Old, cfg.From, 0, visit)
}

// key returns the element of cfg.Keys that has an id, or nil.
func (cfg *Config) key(id ledger.Hash) ledger.Signer {
	for _, k := range cfg.Keys {
		if k.KeyID() == id {
			return k
		}
	}
	return nil
}

// expired reports whether a certificate has expired. No ledger would publish it again.
func (cfg *Config) expired(p *record.Publication) bool {
	return p.NotAfter < ledger.MillisOf(cfg.Now())
}

// operate sends one transaction to the new ledger, and returns its result codes. It fails if an operation was refused
// for a cause that passes, because uniting must then be repeated instead of leaving something behind.
func (cfg *Config) operate(
	ctx context.Context, bodies [][]byte, mode ledger.Mode, signers ...ledger.Signer,
) ([]reason.Code, error) {
	if len(bodies) == 0 {
		return nil, nil
	}
	result, err := cfg.New.Operate(ctx, bodies, mode, cfg.Now(), signers...)
	if err != nil {
		return nil, err
	}
	codes := make([]reason.Code, len(bodies))
	for i, v := range result.Verdicts {
		if err := temporary(v.Code); err != nil {
			return nil, err
		}
		codes[i] = v.Code
	}
	return codes, nil
}

// temporary returns an error if a refusal concerns the organisation or a key, and not the operation that got it.
func temporary(code reason.Code) error {
	switch code {
	case reason.QuotaDay, reason.QuotaTotal:
		return reason.New(code, "ask the members for a larger quota, and then run the command again")
	case reason.OrganisationState, reason.AllowanceUsed, reason.NotAuthorised, reason.LineKeyNotActive,
		reason.ServiceKeyRevoked:
		return reason.New(code, "")
	}
	return nil
}

// done reports whether an operation has taken effect, now or earlier. A transaction of a run that has crashed can
// become final after the next run has looked at the ledger.
func done(code reason.Code) bool {
	switch code {
	case reason.Accepted, reason.AlreadyRevoked, reason.AlreadySuspended, reason.AlreadyActivated,
		reason.LifecycleChanged, reason.CARegistered:
		return true
	}
	return false
}

// refusedWith returns the reason that [Config.Left] gets for a refusal.
func refusedWith(code reason.Code) string { return "the new ledger refuses it with " + code.String() }

// inFlight is the number of transactions that inParts has in progress.
const inFlight = 4

// inParts groups the values that produce adds into parts of the given size, and calls send for several parts at once.
func inParts[T any](
	ctx context.Context, size int, produce func(add func(T)) error, send func(context.Context, []T) error,
) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(inFlight)
	start := func(part []T) {
		g.Go(func() error { return send(ctx, part) })
	}
	var part []T
	err := produce(func(v T) {
		part = append(part, v)
		if len(part) == size {
			start(part)
			part = nil
		}
	})
	if err == nil && len(part) > 0 {
		start(part)
	}
	// The parts in flight must end even if produce has failed.
	if sendErr := g.Wait(); sendErr != nil {
		return sendErr
	}
	return err
}
