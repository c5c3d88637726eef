package audittrail

import (
	"context"
	"crypto/hmac"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/reason"
)

const (
	ledgerTimeout = 30 * time.Second // for one round of reading and anchoring
	anchorWait    = 3 * time.Second  // how long an admin's request or a stop waits for its anchor
	refusedPause  = time.Minute      // after the ledger has refused an anchor
	purgeMargin   = 24 * time.Hour   // lets an export that is in progress finish
	purgeInterval = 10 * time.Second
)

// KeeperConfig configures a Keeper.
type KeeperConfig struct {
	Ledger Ledger
	// Name is the trail's name on the ledger. A database belongs to the first name with which it is used.
	Name string
	// Interval is how long a record may wait for its anchor.
	Interval time.Duration
	// Retention is how long records are kept, from MinRetention to MaxRetention.
	Retention time.Duration
	// Shared says that the database can be replaced while the service runs. Keeper.Admit then queries it on every call.
	Shared bool
	// Frozen says that the ledger takes no anchors. The Keeper then only compares the database with it.
	Frozen bool
	// OnRestore, which may be nil, runs in the transaction that marks the database as restored.
	OnRestore func(context.Context, *store.Tx) error
}

// A Keeper anchors a trail on the ledger, applies its retention, and notices a restored database. Every instance of a
// service has one. It is safe for concurrent use.
type Keeper struct {
	cfg         KeeperConfig
	trail       *Trail
	reads       *store.Statements
	writer      *store.Writer
	inspections *store.Batcher[struct{}, state]
	rounds      *store.Batcher[struct{}, struct{}]

	anchoring sync.Mutex // held during a round; it guards the next two fields
	refusal   error      // the ledger's last refusal of an anchor
	refused   time.Time

	mu      sync.Mutex
	changed chan struct{} // closed when view changes
	view    view
	next    time.Time // when a round is due
	failing bool
	settled bool // whether a round has ended
}

// NewKeeper returns the only Keeper of a trail. It needs only the database. The caller starts Run, and calls Close
// after the last record.
func NewKeeper(ctx context.Context, t *Trail, cfg KeeperConfig) (*Keeper, error) {
	var name string
	err := t.cfg.DB.QueryRowContext(ctx,
		`UPDATE audit_state SET trail = CASE WHEN trail = '' THEN $1 ELSE trail END RETURNING trail`,
		cfg.Name).Scan(&name)
	if err != nil {
		return nil, fmt.Errorf("opening the audit trail: %w", err)
	}
	if name != cfg.Name {
		return nil, fmt.Errorf("the database has the audit trail %s, but the setting audit.trail is %s", name, cfg.Name)
	}
	k := &Keeper{
		cfg:     cfg,
		trail:   t,
		reads:   store.NewStatements(t.cfg.DB),
		writer:  store.NewWriter(t.cfg.DB),
		changed: make(chan struct{}),
	}
	k.inspections = store.NewBatcher(once(k.inspect))
	k.rounds = store.NewBatcher(once(func(ctx context.Context) (struct{}, error) {
		return struct{}{}, k.round(ctx, false)
	}))
	return k, nil
}

// once makes all items of a store.Batcher share one call of f.
func once[Out any](f func(context.Context) (Out, error)) func(context.Context, []struct{}) ([]Out, error) {
	return func(ctx context.Context, waiting []struct{}) ([]Out, error) {
		out, err := f(ctx)
		if err != nil {
			return nil, err
		}
		all := make([]Out, len(waiting))
		for i := range all {
			all[i] = out
		}
		return all, nil
	}
}

// Run does the background work until ctx ends. It writes to the ledger only if there are new records.
func (k *Keeper) Run(ctx context.Context) {
	log := k.trail.cfg.Logger
	var wg sync.WaitGroup
	purge := store.JumpGuard{
		DB:       k.trail.cfg.DB,
		Name:     "audit",
		Interval: purgeInterval,
		Time:     k.purgeTime,
		Purge:    k.Purge,
	}
	wg.Go(func() { daemon.Every(ctx, log, "purge the audit trail", purgeInterval, purge.Run) })
	wg.Go(func() {
		daemon.Every(ctx, log, "check the database for a restore", time.Second, func(ctx context.Context) error {
			_, err := k.inspections.Do(ctx, struct{}{})
			return err
		})
	})
	daemon.Every(ctx, log, "anchor the audit trail", time.Second, func(ctx context.Context) error {
		k.mu.Lock()
		wait := k.next.Sub(k.trail.cfg.Now())
		// The clock may have been set back.
		due := k.failing || k.view.err() != nil || wait <= 0 || wait > k.cfg.Interval
		k.mu.Unlock()
		if !due {
			return nil
		}
		return k.Anchor(ctx)
	})
	wg.Wait()
}

// Anchor compares the database with the ledger, and anchors all records unless the database was restored.
func (k *Keeper) Anchor(ctx context.Context) error {
	_, err := k.rounds.Do(ctx, struct{}{})
	return err
}

// Hurry is like Anchor, but waits only a few seconds, and not at all while anchoring fails. Run finishes the work.
func (k *Keeper) Hurry(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, anchorWait)
	defer cancel()
	if k.Failing() || k.Anchor(ctx) != nil {
		k.mu.Lock()
		defer k.mu.Unlock()
		k.next = time.Time{}
	}
}

// Close anchors the remaining records, if the ledger answers soon.
func (k *Keeper) Close() error {
	if err := k.anchorRemaining(); err != nil {
		k.trail.cfg.Logger.Warn("cannot anchor the audit trail before stopping; the next instance will", "error", err)
	}
	k.rounds.Stop()
	k.inspections.Stop()
	return nil
}

// anchorRemaining anchors the records that have no anchor yet, unless the database has been restored.
func (k *Keeper) anchorRemaining() error {
	ctx, cancel := context.WithTimeout(context.Background(), anchorWait)
	defer cancel()
	heads, err := k.unanchored(ctx, k.current().latest)
	if err != nil {
		return err
	}
	if len(heads) == 0 || k.Err() != nil {
		return nil
	}
	return k.Anchor(ctx)
}

// Ready is like Err, but also fails until the first attempt to anchor has ended.
func (k *Keeper) Ready() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if err := k.view.err(); err != nil {
		return err
	}
	if k.settled {
		return nil
	}
	return errors.New("the service is anchoring its audit trail")
}

// Failing reports whether the last attempt to read or write the trail's anchor failed.
func (k *Keeper) Failing() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.failing
}

// round anchors until the ledger covers the trail. With accept, its first anchor accepts a restore.
func (k *Keeper) round(ctx context.Context, accept bool) error {
	k.anchoring.Lock()
	defer k.anchoring.Unlock()
	ctx, cancel := context.WithTimeout(ctx, ledgerTimeout)
	defer cancel()
	k.mu.Lock()
	k.next = k.trail.cfg.Now().Add(k.cfg.Interval)
	k.mu.Unlock()

	err := k.catchUp(ctx, accept)
	k.mu.Lock()
	defer k.mu.Unlock()
	if code, _ := reason.CodeOf(err); code != reason.RestoreNotPending {
		k.failing = err != nil
		k.settled = true
	}
	return err
}

// catchUp calls step until no more anchors are needed.
func (k *Keeper) catchUp(ctx context.Context, accept bool) error {
	for {
		more, err := k.step(ctx, accept)
		if code, _ := reason.CodeOf(err); code == notNewest { // Another instance was faster, or the node is behind.
			select {
			case <-ctx.Done():
				return err
			case <-time.After(200 * time.Millisecond):
				continue
			}
		}
		if err != nil {
			return err
		}
		if !more {
			return nil
		}
		accept = false
	}
}

// step adds at most one anchor, and reports whether more are needed.
func (k *Keeper) step(ctx context.Context, accept bool) (more bool, _ error) {
	latest, s, err := k.compare(ctx)
	if err != nil {
		return false, err
	}
	if k.cfg.Frozen {
		return false, nil
	}
	switch restored := k.Err() != nil; {
	case accept && !restored:
		return false, reason.New(reason.RestoreNotPending, "the database is not older than the ledger")
	case restored && !accept:
		return false, nil // An anchor would make the database look current.
	case accept:
		latest.Heads = nil // The database may lack their records.
	}
	heads, err := k.unanchored(ctx, latest)
	if err != nil {
		return false, err
	}
	if len(heads) == 0 && !accept {
		return false, nil
	}
	list := make([]any, len(heads))
	for i, h := range heads {
		list[i] = map[string]any{"chain": h.Chain, "from": h.From, "size": h.Size, "hash": h.Hash[:], "time": h.Time}
	}
	// The database has the higher number if the consortium has continued from an older copy of the log, or if the
	// organisation has united with this ledger.
	arguments := map[string]any{
		"trail":     k.cfg.Name,
		"previous":  latest.Number,
		"number":    min(max(latest.Number, s.anchor)+1, latest.Number+maxStep),
		"heads":     list,
		"retention": int64(k.cfg.Retention.Seconds()),
	}
	if accept {
		arguments["restored_to"] = s.anchor
	}
	if err := k.call(ctx, arguments); err != nil {
		return false, err
	}
	k.saw(Anchor{Heads: heads})
	lost := s.anchor > latest.Number
	if lost { // The chains of the lost anchors need new ones.
		_, err = k.writer.Exec(ctx, `UPDATE audit_chains SET anchored = size - 1 WHERE anchored >= size AND time >= $1`,
			time.Unix(latest.Time, 0).Add(-maxClockSkew).UnixMilli())
		if err != nil {
			return false, err
		}
	}
	if _, _, err := k.compare(ctx); err != nil {
		return false, err
	}
	return lost || len(heads) == maxHeads, nil
}

// call submits an anchor. The log records every refusal, so call does not repeat one soon.
func (k *Keeper) call(ctx context.Context, arguments map[string]any) error {
	now := k.trail.cfg.Now()
	if k.refusal != nil && now.Sub(k.refused).Abs() < refusedPause {
		return k.refusal
	}
	err := k.cfg.Ledger.Call(ctx, arguments)
	switch code, _ := reason.CodeOf(err); {
	case code == reason.UnknownContract, code == reason.CallNotAllowed, code == reason.ContractPaused,
		code > reason.ContractRefused && code <= reason.ContractRefused+255 && code != notNewest:
		k.refused = now
		k.refusal = err
	}
	return err
}

// unanchored returns the heads of the chains that have grown since their last anchor, newest first. Somebody who can
// write to the database can neither add a head nor hold back that of this process.
func (k *Keeper) unanchored(ctx context.Context, latest Anchor) (heads []Head, _ error) {
	type row struct {
		Head
		mac []byte
	}
	own := k.trail.newest()
	covered := k.current().own
	rows, err := store.Collect(ctx, k.reads,
		func(r *row) []any { return []any{&r.Chain, &r.From, &r.Size, &r.Hash, &r.Time, &r.mac} },
		`SELECT id, anchored, size, hash, time, mac FROM audit_chains WHERE size > anchored ORDER BY time DESC`)
	if err != nil {
		return nil, err
	}
	mine := own.head()
	for _, r := range rows {
		switch {
		case r.Chain == own.Chain:
			mine.From = min(mine.From, r.From)
		case hmac.Equal(r.mac, k.trail.mac(r.Head)):
			heads = append(heads, r.Head)
		default:
			k.trail.cfg.Logger.Error("refusing to anchor a chain of the audit trail that the service has not written",
				"chain", r.Chain)
		}
	}
	mine.From = max(mine.From, covered.size(own.Chain))
	heads = slices.Insert(heads, 0, mine)
	for i, h := range heads {
		heads[i].From = max(h.From, latest.size(h.Chain))
	}
	heads = slices.DeleteFunc(heads, func(h Head) bool { return h.From >= h.Size })
	return heads[:min(len(heads), maxHeads)], nil
}

// saw remembers an anchor if it covers more of this process's chain than the earlier ones.
func (k *Keeper) saw(a Anchor) {
	chain := k.trail.newest().Chain
	k.update(func(v *view) {
		if a.size(chain) > v.own.size(chain) {
			v.own = a
		}
	})
}

// note stores an anchor whose records the database has. It can be repeated.
func (k *Keeper) note(ctx context.Context, a Anchor) error {
	return store.Transact(ctx, k.trail.cfg.DB, func(tx *store.Tx) error {
		if !tx.Change(`UPDATE audit_state SET anchor = $1 WHERE anchor < $1`, a.Number) {
			return nil
		}
		tx.Change(`UPDATE audit_state SET accepted = $1, lost_from = 0, lost_to = 0 WHERE accepted < $1`, a.Accepted)
		for _, h := range a.Heads {
			tx.Change(`UPDATE audit_chains SET anchored = $2 WHERE id = $1 AND anchored < $2`, h.Chain, h.Size)
			// A chain is purged from its beginning, so its records also wait for the promise before theirs.
			promises, err := store.Collect(ctx, tx, store.Single[int64],
				`SELECT keep_until FROM audit_anchors WHERE chain = $1 ORDER BY size DESC LIMIT 1`, h.Chain)
			if err != nil {
				return err
			}
			keepUntil := slices.Max(append(promises, a.KeepUntil*1000))
			tx.Change(`INSERT INTO audit_anchors (chain, size, time, keep_until) VALUES ($1, $2, $3, $4)
				ON CONFLICT DO NOTHING`,
				h.Chain, h.Size, a.Time*1000, keepUntil)
		}
		return nil
	})
}

// purgeTime returns a time that is no earlier than the one from which Purge counts.
func (k *Keeper) purgeTime() time.Time {
	now := k.trail.cfg.Now()
	if asOf := k.current().latest.AsOf; asOf.After(now) {
		return asOf
	}
	return now
}

// Purge deletes the records that are past both the configured retention and the one that their anchor promised. It
// counts from the ledger's time, so a clock that jumps ahead alone deletes nothing. Run calls it through a
// [store.JumpGuard], because the ledger's time may be wrong too.
func (k *Keeper) Purge(ctx context.Context) error {
	k.mu.Lock()
	now := k.view.latest.AsOf.Add(-purgeMargin)
	k.mu.Unlock()
	heads, err := store.Collect(ctx, k.reads, func(h *Head) []any { return []any{&h.Chain, &h.Size} },
		`SELECT chain, MAX(size) FROM audit_anchors WHERE keep_until < $1 AND time < $2 GROUP BY chain`,
		now.UnixMilli(), now.Add(-k.cfg.Retention).UnixMilli())
	if err != nil {
		return err
	}
	var failures []error
	for _, h := range heads { // One chain's failure must not keep the records of the others.
		failures = append(failures, k.purgeChain(ctx, h))
	}
	return errors.Join(failures...)
}

// purgeChain deletes a chain's records up to a head, and then their anchors.
func (k *Keeper) purgeChain(ctx context.Context, h Head) error {
	err := k.writer.Drain(ctx, `DELETE FROM audit_records WHERE chain = $1 AND sequence IN
		(SELECT sequence FROM audit_records WHERE chain = $1 AND sequence <= $2 ORDER BY sequence LIMIT 500)`,
		h.Chain, h.Size)
	if err != nil {
		return err
	}
	_, err = k.writer.Exec(ctx, `DELETE FROM audit_anchors WHERE chain = $1 AND size <= $2`, h.Chain, h.Size)
	return err
}
