package audittrail

import (
	"context"
	"fmt"
	"time"

	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/reason"
)

// firstCheckWait is how long a request waits for the comparison with the ledger that follows a start.
const firstCheckWait = 3 * time.Second

// A Period is the time of which a restore has lost the changes.
type Period struct {
	From time.Time `json:"from,omitzero"` // zero if the database has no records at all
	To   time.Time `json:"to"`
}

func (p Period) String() string {
	from := "the first start"
	if !p.From.IsZero() {
		from = p.From.UTC().Format(time.RFC3339)
	}
	return fmt.Sprintf("from %s to %s", from, p.To.UTC().Format(time.RFC3339))
}

// periodOf returns the period between two times in Unix milliseconds, of which the first may be 0.
func periodOf(from, to int64) Period {
	p := Period{To: time.UnixMilli(to).UTC()}
	if from > 0 {
		p.From = time.UnixMilli(from).UTC()
	}
	return p
}

// A state is one reading of the database. The migration describes the first four fields.
type state struct {
	anchor, accepted, lostFrom, lostTo int64

	total, newest int64 // the number of records that were ever written, and the time of the last
}

// A view is what an instance knows. A restore shows in two ways: the database lacks what the ledger has, or it lacks
// what this instance has seen in it.
type view struct {
	compared bool   // whether the database was compared with the ledger since the start
	latest   Anchor // the newest one that this instance has read
	own      Anchor // the newest one that is known to cover this process's chain
	state    state  // the last reading
	// lostTo is the time of the newest record that this instance knows to be lost, or 0. Only an acceptance on the
	// ledger clears it, so a change to the database cannot.
	lostTo int64
}

func (v *view) restored() bool { return v.lostTo > 0 || v.state.lostTo > 0 }

func (v *view) period() Period {
	if v.state.lostTo == 0 {
		return periodOf(v.state.newest, v.lostTo)
	}
	return periodOf(v.state.lostFrom, max(v.lostTo, v.state.lostTo))
}

// err returns why the database must not be used, or nil.
func (v *view) err() error {
	switch {
	case v.restored():
		return reason.New(reason.DatabaseRestored,
			"the changes %s, and possibly later ones, are missing; see docs/guides/backups.md",
			v.period())
	case !v.compared:
		return reason.New(reason.LedgerUnavailable,
			"the service has not compared its database with the ledger since it started; its log names the cause, and the repair for an expired trust policy")
	}
	return nil
}

func (k *Keeper) current() view {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.view
}

// update changes the view, and wakes those who wait for it.
func (k *Keeper) update(change func(*view)) view {
	k.mu.Lock()
	defer k.mu.Unlock()
	old := k.view
	change(&k.view)
	v := &k.view
	if v.state.lostTo > 0 && old.state.lostTo == 0 {
		k.trail.cfg.Logger.Error("refusing to serve until an admin accepts the restore", "error", v.err())
	}
	if v.restored() != old.restored() || v.compared != old.compared {
		close(k.changed)
		k.changed = make(chan struct{})
	}
	return *v
}

// inspect reads the database's state, compares it with the last reading, and marks the database if it has lost records.
// Only Keeper.inspections calls it, so the readings are in order.
func (k *Keeper) inspect(ctx context.Context) (s state, _ error) {
	ctx, cancel := context.WithTimeout(ctx, sqlTimeout)
	defer cancel()
	own := k.trail.newest()
	intact := false
	err := k.reads.QueryRowContext(ctx, `SELECT anchor, accepted, lost_from, lost_to, total, newest,
		EXISTS (SELECT 1 FROM audit_chains WHERE id = $1 AND (size > $2 OR size = $2 AND hash = $3)) FROM audit_state,
		(SELECT CAST(COALESCE(SUM(size), 0) AS BIGINT) AS total, COALESCE(MAX(time), 0) AS newest
		FROM audit_chains) AS chains`,
		own.Chain, own.Sequence, own.Hash[:]).Scan(&s.anchor, &s.accepted, &s.lostFrom, &s.lostTo, &s.total,
		&s.newest, &intact)
	if err != nil {
		return s, err
	}
	broken := own.Sequence > 0 && !intact
	v := k.update(func(v *view) {
		// Without anchors, as on a channel that lacks the contract, nobody could accept a restore.
		if anchored := max(v.latest.Number, v.state.anchor) > 0; anchored && (broken || s.total < v.state.total) {
			v.lostTo = max(v.lostTo, v.state.newest, own.Time.UnixMilli())
		}
		v.state = s
	})
	if broken {
		k.trail.abandon()
	}
	// If the database knows of a newer acceptance, the next round clears this instance's view.
	if v.lostTo <= s.lostTo || s.accepted > v.latest.Number {
		return s, nil
	}
	if err := store.Transact(ctx, k.trail.cfg.DB, func(tx *store.Tx) error { return k.mark(ctx, tx, v) }); err != nil {
		return s, err
	}
	return k.inspect(ctx)
}

// mark tells the other instances, and later processes, that the database is restored. A later end of the period renews
// the mark, because the backup itself may have been made with one.
func (k *Keeper) mark(ctx context.Context, tx *store.Tx, v view) error {
	var from int64
	marked, err := tx.Row(`UPDATE audit_state SET lost_to = $1, lost_from = CASE WHEN lost_to > 0 THEN lost_from
		ELSE (SELECT COALESCE(MAX(time), 0) FROM audit_chains WHERE time <= $1) END
		WHERE lost_to < $1 AND accepted <= $2 RETURNING lost_from`, []any{v.lostTo, v.latest.Number}, &from)
	if err != nil {
		return err
	}
	if marked {
		k.trail.Record(tx, Event{Action: "restore.detect", Result: reason.Of(reason.DatabaseRestored).Slug,
			Detail: "missing " + periodOf(from, v.lostTo).String()})
		if k.cfg.OnRestore != nil {
			return k.cfg.OnRestore(ctx, tx)
		}
	}
	return nil
}

// compare reads the newest anchor and checks that the database has its records. The ledger is read first, so the
// database can only be ahead of it.
func (k *Keeper) compare(ctx context.Context) (Anchor, state, error) {
	a, err := k.cfg.Ledger.Latest(ctx)
	if err != nil {
		return a, state{}, fmt.Errorf("reading the newest anchor: %w", err)
	}
	k.saw(a)
	s, err := k.inspections.Do(ctx, struct{}{})
	if err != nil {
		return a, s, err
	}
	var lostTo int64
	if a.Number > s.anchor {
		lostTo, err = k.missing(ctx, a, s)
		if err != nil {
			return a, s, err
		}
		if lostTo == 0 {
			if err := k.note(ctx, a); err != nil {
				return a, s, err
			}
		}
	}
	k.update(func(v *view) {
		if a.Accepted > v.latest.Accepted {
			v.lostTo = 0
		}
		v.lostTo = max(v.lostTo, lostTo)
		if a.Number >= v.latest.Number {
			v.latest = a
		}
		v.compared = true
	})
	s, err = k.inspections.Do(ctx, struct{}{})
	return a, s, err
}

// missing returns the time of an anchor's newest record if the database lacks anything up to that anchor, or else 0.
// An instance stores each anchor before it makes the next, so only the newest one can be unknown to the database.
func (k *Keeper) missing(ctx context.Context, a Anchor, s state) (int64, error) {
	base := a.Previous
	var newest int64
	if a.RestoredTo != nil {
		base = *a.RestoredTo
	}
	complete := s.anchor >= base
	for _, h := range a.Heads {
		var size int64
		_, err := store.Found(k.reads.QueryRowContext(ctx, `SELECT size FROM audit_chains WHERE id = $1`, h.Chain),
			&size)
		if err != nil {
			return 0, err
		}
		complete = complete && size >= h.Size
		newest = max(newest, h.Time)
	}
	switch {
	case complete:
		return 0, nil
	case newest == 0:
		return a.Time * 1000, nil
	}
	return newest, nil
}

// Err returns nil if the database was current when it was last read. Otherwise it returns reason.DatabaseRestored, or
// reason.LedgerUnavailable before the first comparison with the ledger.
func (k *Keeper) Err() error {
	v := k.current()
	return v.err()
}

// Admit is like Err, for a request that is about to use the database. It waits briefly for the first comparison, and
// reads a shared database again. It admits an admin to a restored database once KeeperConfig.OnRestore has run.
func (k *Keeper) Admit(ctx context.Context, admin bool) error {
	if !k.current().compared {
		wait, cancel := context.WithTimeout(ctx, firstCheckWait)
		defer cancel()
		k.await(wait, func(v *view) bool { return v.compared })
	}
	if k.cfg.Shared || k.Err() != nil {
		if _, err := k.inspections.Do(ctx, struct{}{}); err != nil {
			return reason.New(reason.LedgerUnavailable, "the database does not answer")
		}
	}
	v := k.current()
	if admin && v.compared && v.state.lostTo >= v.lostTo {
		return nil
	}
	return v.err()
}

// Accept publishes that the changes of the returned period are lost, and lets all instances serve again. It fails with
// reason.RestoreNotPending if the database does not count as restored.
func (k *Keeper) Accept(ctx context.Context) (Period, error) {
	v := k.current()
	return v.period(), k.round(context.WithoutCancel(ctx), true)
}

// await returns when the view meets a condition, or when ctx ends.
func (k *Keeper) await(ctx context.Context, condition func(*view) bool) {
	for ctx.Err() == nil {
		k.mu.Lock()
		met := condition(&k.view)
		changed := k.changed
		k.mu.Unlock()
		if met {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

// Wait returns when the database may be used, or when ctx ends.
func (k *Keeper) Wait(ctx context.Context) {
	k.await(ctx, func(v *view) bool { return v.err() == nil })
}

// While runs background work only while the database may be used, so that it publishes nothing from an old backup. It
// cancels the work after a restore, and starts it again after the acceptance.
func (k *Keeper) While(ctx context.Context, work func(context.Context)) {
	for k.Wait(ctx); ctx.Err() == nil; k.Wait(ctx) {
		running, stop := context.WithCancel(ctx)
		go func() {
			k.await(running, (*view).restored)
			stop()
		}()
		work(running)
		finished := running.Err() == nil
		stop()
		if finished {
			return
		}
	}
}
