package person

import (
	"context"
	"fmt"

	"github.com/quorate-pki/quorate/daemon/store"
)

// A departure is a row of person_departures.
type departure struct {
	did     string
	version int64
}

// departures completes the portings to other operators.
type departures struct {
	cfg         *Config
	records     *recordReader
	withdrawals *withdrawalQueue
	notifier    *notifier
	suspender   *suspender
}

// settle deletes the data of the released subscribers whom another operator has taken over, and queues the
// withdrawal of their consents and pseudonyms. It does nothing while the local copy of the ledger is too old.
func (ds *departures) settle(ctx context.Context) error {
	list, err := store.Collect(ctx, ds.cfg.DB, func(d *departure) []any { return []any{&d.did, &d.version} },
		`SELECT did, version FROM person_departures`)
	if err != nil {
		return err
	}
	for _, d := range list {
		entry, err := ds.records.entry(d.did)
		if err != nil || entry.Version <= uint64(d.version) {
			continue
		}
		gone := entry.Operator != ds.cfg.Ledger.Operator()
		if err := ds.finish(ctx, d, gone); err != nil {
			return fmt.Errorf("deleting a ported subscriber: %w", err)
		}
	}
	return nil
}

// finish runs settleOne in a transaction. If the person is gone, it then removes their rows from the database's files.
func (ds *departures) finish(ctx context.Context, d departure, gone bool) error {
	notice, err := ds.notifier.departureNotice(ctx, d.did)
	if err != nil {
		return err
	}
	err = ds.withdrawals.queue(ctx, func(tx *store.Tx) ([]withdrawal, error) {
		return ds.settleOne(ctx, tx, d, gone, notice)
	})
	if err != nil {
		return err
	}
	if !gone {
		return nil
	}
	return store.Scrub(ctx, ds.cfg.DB)
}

// settleOne ends a departure. If the person is not gone, a change of their record has cancelled the release.
func (ds *departures) settleOne(
	ctx context.Context, tx *store.Tx, d departure, gone bool, notice func(*store.Tx),
) ([]withdrawal, error) {
	first, err := store.Changed(tx.ExecContext(ctx, `DELETE FROM person_departures WHERE did = $1 AND version = $2`,
		d.did, d.version))
	if err != nil {
		return nil, err
	}
	if !first || !gone {
		return nil, nil
	}
	notice(tx)
	ds.suspender.signOut(tx, Ending{DID: d.did})
	// If the number is in this operator's ranges, package numbers needs to know with whom it has left.
	_, err = tx.ExecContext(ctx, `INSERT INTO ported_numbers (phone, did) SELECT phone, did FROM persons
		WHERE did = $1 AND phone IS NOT NULL
		ON CONFLICT (phone) DO UPDATE SET did = excluded.did, holder = '', recipient = '', expires = 0, signature = NULL
		WHERE ported_numbers.did <> excluded.did`, d.did)
	if err != nil {
		return nil, err
	}
	// The person becomes a visitor. Their pairwise secret must survive, or this operator's apps would see another sub.
	if _, err := tx.ExecContext(ctx, `UPDATE oidc_subjects SET person = NULL WHERE did = $1`, d.did); err != nil {
		return nil, err
	}
	list, err := remove(ctx, tx, d.did)
	if err != nil {
		return nil, err
	}
	return list[1:], nil // The DID stays active.
}
