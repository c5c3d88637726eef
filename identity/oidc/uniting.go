package oidc

// This file copies an operator's apps and pairwise secrets to another ledger. It needs no Provider, because an operator
// that has switched login off still has both.

import (
	"context"
	"fmt"
	"time"

	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/daemon/store/secrets"
	"github.com/quorate-pki/quorate/identity/apps"
	"github.com/quorate-pki/quorate/identity/apps/site"
	"github.com/quorate-pki/quorate/identity/person"
	"github.com/quorate-pki/quorate/identity/registry"
	"github.com/quorate-pki/quorate/reason"
)

// CopyApps registers the apps in a database on another ledger, as their old ledger has them. It can be repeated.
func CopyApps(ctx context.Context, db *store.DB, from, to registry.Ledger) error {
	for after := ""; ; {
		ids, err := store.Collect(ctx, db, store.Single[string],
			`SELECT id FROM oidc_clients WHERE id > $1 ORDER BY id LIMIT 1000`, after)
		if err != nil {
			return fmt.Errorf("listing the apps: %w", err)
		}
		if len(ids) == 0 {
			return nil
		}
		for _, id := range ids {
			if err := copyApp(ctx, from, to, id); err != nil {
				return fmt.Errorf("registering the app %s: %w", id, err)
			}
		}
		after = ids[len(ids)-1]
	}
}

// copyApp registers one app on another ledger, with the count of its rotations.
func copyApp(ctx context.Context, from, to registry.Ledger, id string) error {
	app, err := apps.Lookup(from, id)
	if is(err, reason.UnknownApp) { // It was removed, or never registered.
		return nil
	}
	if err != nil {
		return err
	}
	if err := apps.Register(ctx, to, *app); err != nil {
		return err
	}
	if app.Rotations == 0 {
		return nil
	}
	// Without the count, a restored row would bring a replaced secret back.
	return apps.Rotate(ctx, to, app.ID, app.Rotations)
}

// Switch ends all logins in the database of a stopped service, and then runs [person.Switch] so that every sub stays.
// The logins must end because their consents are not on the new ledger. The apps get their notices once the service
// runs again. Switch can be repeated.
func Switch(ctx context.Context, db *store.DB, vault *secrets.Store, consortium string, now func() time.Time) error {
	lq := &logoutQueue{cfg: &Config{Now: now}, sessions: &sessions{now: now}}
	for more := true; more; {
		err := store.Transact(ctx, db, func(tx *store.Tx) error {
			page, err := store.Collect(ctx, tx, scanSession, selectSessions+`did IS NOT NULL ORDER BY did LIMIT 1000`,
				now().UnixMilli())
			if err != nil {
				return err
			}
			lq.end(tx, page, false)
			more = len(page) > 0
			if !more {
				EndSessions(tx) // No app knows of the remaining ones as a person's login.
				site.CheckAgain(tx)
			}
			return nil
		})
		if err != nil {
			return fmt.Errorf("ending the logins: %w", err)
		}
	}
	return person.Switch(ctx, db, consortium, func(tx *store.Tx, old, did string) {
		tx.Fail(renameSubject(tx, vault, old, did))
	})
}

// renameSubject encrypts a person's pairwise secret for their new DID, if they have one.
func renameSubject(tx *store.Tx, vault *secrets.Store, old, did string) error {
	var secret []byte
	found, err := tx.Row(`SELECT secret FROM oidc_subjects WHERE did = $1`, []any{old}, &secret)
	if err != nil {
		return err
	}
	if !found {
		return nil
	}
	if secret, err = vault.Decrypt("oidc_subjects.secret", old, secret); err != nil {
		return fmt.Errorf("%s: %w", old, err)
	}
	secret, err = vault.Encrypt(tx.Context(), tx, "oidc_subjects.secret", did, secret)
	if err != nil {
		return err
	}
	tx.Change(`UPDATE oidc_subjects SET did = $2, secret = $3 WHERE did = $1`, old, did, secret)
	return nil
}
