package credential

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"fmt"
	"slices"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/daemon/store/secrets"
)

const (
	keyLifetime = 30 * oneDay // how long a key signs credentials
	keyNotice   = 7 * oneDay  // how long it is published before that, so that offline verifiers learn it in time
	pointSize   = 65          // of an uncompressed P-256 point
	keyColumn   = "credential_keys.private_key"
)

// A signingKey is a row of credential_keys.
type signingKey struct {
	generation int64
	activeFrom time.Time // a UTC midnight, so that a key says no more about a credential than its date does
	private    *ecdsa.PrivateKey
	point      []byte
}

// keyID returns the kid of a key. It starts with the operator's short name, under which the ledger has the key.
func keyID(operator string, point []byte) string { return operator + ":" + digest(string(point))[:22] }

func (i *Issuer) jwk(k signingKey) jose.JSONWebKey {
	return jose.JSONWebKey{
		Key:       k.private,
		KeyID:     keyID(i.cfg.Ledger.Operator(), k.point),
		Algorithm: string(jose.ES256),
		Use:       "sig",
	}
}

// activeKey returns the key that signs now. The keys are in order of generation, and there is at least one.
func activeKey(keys []signingKey, now time.Time) signingKey {
	for _, k := range slices.Backward(keys) {
		if !now.Before(k.activeFrom) {
			return k
		}
	}
	return keys[0]
}

// publishedKey returns the active key once it is on the ledger. It generates a key if there is none.
func (i *Issuer) publishedKey(ctx context.Context, now time.Time) (signingKey, error) {
	keys, err := i.readKeys(ctx)
	if err != nil {
		return signingKey{}, err
	}
	if len(keys) == 0 {
		if err := addKey(ctx, i.cfg.DB, i.cfg.Secrets, 1, now); err != nil {
			return signingKey{}, err
		}
		keys, err = i.readKeys(ctx)
		if err != nil {
			return signingKey{}, err
		}
	}
	key := activeKey(keys, now)
	if a, err := i.readAnchor(); err == nil && a.key(i.cfg.Ledger.Operator(), i.jwk(key).KeyID) != nil {
		return key, nil
	}
	if err := i.publish(ctx); err != nil {
		return key, fmt.Errorf("publishing the issuer's key: %w", err)
	}
	return key, nil
}

// rotate adds the next key when it is due, and deletes the earlier keys whose credentials have expired.
func (i *Issuer) rotate(ctx context.Context, now time.Time) error {
	keys, err := i.readKeys(ctx)
	if err != nil {
		return err
	}
	if len(keys) == 0 {
		return nil
	}
	if newest := keys[len(keys)-1]; now.Sub(newest.activeFrom) >= keyLifetime-keyNotice {
		if err := addKey(ctx, i.cfg.DB, i.cfg.Secrets, newest.generation+1, now.Add(keyNotice)); err != nil {
			return err
		}
	}
	// The extra day allows for clocks that are behind, here and at verifiers.
	yesterday := now.Add(-oneDay)
	_, err = i.cfg.DB.ExecContext(ctx, `DELETE FROM credential_keys WHERE generation < $1 AND needed_until < $2`,
		activeKey(keys, yesterday).generation, yesterday.UnixMilli())
	return err
}

// Expiries returns the time by which the issuer's key should have been replaced.
func (i *Issuer) Expiries(context.Context) []daemon.Expiry {
	s := i.current.Load()
	if s == nil {
		return nil
	}
	return []daemon.Expiry{
		{Kind: "credential_key", At: s.keys[len(s.keys)-1].activeFrom.Add(keyLifetime), Automatic: true},
	}
}

// ReplaceKey replaces all of the issuer's keys, here and on the ledger. That includes keys that only the ledger has,
// because the thief of a service key can publish its own. All earlier credentials become invalid. Connected wallets can
// fetch new ones.
func (i *Issuer) ReplaceKey(ctx context.Context) error {
	keys, err := i.readKeys(ctx)
	if err != nil {
		return err
	}
	next := int64(2) // Another instance may be adding the generation in between.
	if len(keys) > 0 {
		next += keys[len(keys)-1].generation
	} else {
		published, err := i.readAnchor()
		if err != nil {
			return err
		}
		if published.Version == 0 {
			return nil
		}
	}
	if err := addKey(ctx, i.cfg.DB, i.cfg.Secrets, next, i.cfg.Now()); err != nil {
		return err
	}
	_, err = i.cfg.DB.ExecContext(ctx, `DELETE FROM credential_keys WHERE generation < $1`, next)
	// Publishing removes a thief's keys from the ledger, so it happens even if the old keys could not be deleted.
	publishErr := i.publish(ctx)
	if err != nil {
		return err
	}
	return publishErr
}

// AfterRestore disconnects all wallets and replaces the keys, which ends every credential. A restored database does not
// know which tokens were used since its backup, nor which credentials were issued or revoked.
func AfterRestore(ctx context.Context, tx *store.Tx, vault *secrets.Store, now time.Time) error {
	tx.Change(`DELETE FROM credential_wallets`)
	tx.Change(`UPDATE credentials SET did = NULL`)
	if !tx.Change(`DELETE FROM credential_keys`) {
		return nil
	}
	return addKey(ctx, tx, vault, 1, now)
}

// addKey generates a key that signs from the start of a day, unless another instance was faster.
func addKey(ctx context.Context, db store.Querier, vault *secrets.Store, generation int64, day time.Time) error {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return err
	}
	scalar, err := key.Bytes()
	if err != nil {
		return err
	}
	if scalar, err = vault.Encrypt(ctx, db, keyColumn, generation, scalar); err != nil {
		return err
	}
	_, err = store.Collect(ctx, db, store.Single[int64],
		`INSERT INTO credential_keys (generation, active_from, private_key) VALUES ($1, $2, $3)
		ON CONFLICT DO NOTHING RETURNING generation`, generation, day.Truncate(oneDay).UnixMilli(), scalar)
	return err
}

// readKeys returns the issuer's keys in order of generation.
func (i *Issuer) readKeys(ctx context.Context) (keys []signingKey, err error) {
	type row struct {
		signingKey
		scalar []byte
	}
	rows, err := store.Collect(ctx, i.cfg.DB,
		func(r *row) []any { return []any{&r.generation, store.Millis(&r.activeFrom), &r.scalar} },
		`SELECT generation, active_from, private_key FROM credential_keys ORDER BY generation`)
	if err != nil {
		return nil, err
	}
	for _, r := range rows {
		if r.scalar, err = i.cfg.Secrets.Decrypt(keyColumn, r.generation, r.scalar); err != nil {
			return nil, err
		}
		if r.private, err = ecdsa.ParseRawPrivateKey(elliptic.P256(), r.scalar); err != nil {
			return nil, err
		}
		r.point, _ = r.private.PublicKey.Bytes() // The key is valid.
		keys = append(keys, r.signingKey)
	}
	return keys, nil
}
