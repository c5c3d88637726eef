package oidc

import (
	"cmp"
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"fmt"

	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/identity/apps"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

// subjects derives the pairwise identifiers of people. The table oidc_subjects has their secrets.
type subjects struct {
	cfg    *Config
	reader *store.Statements
	writer *store.Writer
	hasher *hasher
}

// of returns the pairwise identifier of a person in an app's sector (OpenID Connect Core, section 8.1). Each person
// has a secret of their own, so that nobody can compute their identifiers after erasure.
//
// A person's first login derives that secret from a seed, which their home operator keeps until it erases them. They
// therefore get the same secret again after the restore of an older backup. If the app belongs to another operator, the
// result is the seed for that operator.
func (t *subjects) of(ctx context.Context, did string, local bool, seed, clientID string) (string, error) {
	sector := accountClient
	if clientID != accountClient {
		app, err := apps.Lookup(t.cfg.Ledger, clientID)
		if err != nil {
			return "", err
		}
		sector = app.Sector
		if app.Operator != t.cfg.Ledger.Operator() {
			sector = "operator " + app.Operator
		}
	}
	var secret []byte
	read := func() error {
		return t.reader.QueryRowContext(ctx, `SELECT secret FROM oidc_subjects WHERE did = $1`, did).Scan(&secret)
	}
	err := read()
	if errors.Is(err, sql.ErrNoRows) {
		secret = digest(t.hasher.sum("subject " + did + " " + cmp.Or(seed, rand.Text())))
		if secret, err = t.cfg.Secrets.Encrypt(ctx, t.reader, "oidc_subjects.secret", did, secret); err != nil {
			return "", err
		}
		_, err = t.writer.Exec(ctx,
			`INSERT INTO oidc_subjects (did, person, secret) VALUES ($1, $2, $3) ON CONFLICT DO NOTHING`,
			did, sql.NullString{String: did, Valid: local}, secret)
		if err != nil {
			return "", err
		}
		err = read()
	}
	if err != nil {
		return "", err
	}
	secret, err = t.cfg.Secrets.Decrypt("oidc_subjects.secret", did, secret)
	if err != nil {
		return "", err
	}
	return keyedHash(secret, sector), nil
}

// forgetErasedVisitors deletes the pairwise secrets and sessions of other operators' subscribers after their erasure.
func (t *subjects) forgetErasedVisitors(ctx context.Context) error {
	for after := ""; ; {
		dids, err := store.Collect(ctx, t.cfg.DB, store.Single[string],
			`SELECT did FROM oidc_subjects WHERE person IS NULL AND did > $1 ORDER BY did LIMIT 1000`, after)
		if err != nil {
			return err
		}
		if len(dids) == 0 {
			return nil
		}
		for _, did := range dids {
			entry, err := t.cfg.Persons.Entry(did)
			if is(err, reason.UnknownPerson) {
				continue
			}
			if err != nil {
				return fmt.Errorf("forgetting erased visitors: %w", err)
			}
			if entry.Status != login.Erased {
				continue
			}
			if _, err := t.writer.Exec(ctx, `DELETE FROM oidc_subjects WHERE did = $1`, did); err != nil {
				return fmt.Errorf("forgetting erased visitors: %w", err)
			}
		}
		after = dids[len(dids)-1]
	}
}
