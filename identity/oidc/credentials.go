package oidc

import (
	"bytes"
	"cmp"
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"slices"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/identity/apps"
	"github.com/quorate-pki/quorate/reason"
)

// MaxOverlap is the longest time for which an app's old credentials stay valid.
const MaxOverlap = 30 * 24 * time.Hour

// A retiredCredential is an app's earlier secret or key set.
type retiredCredential struct {
	SecretHash []byte              `json:"secret_hash,omitempty"`
	JWKS       *jose.JSONWebKeySet `json:"jwks,omitempty"`
	Expires    time.Time           `json:"expires"`
}

// credentials returns what authenticates the app now: the hashes of its secrets, concatenated, and its public keys.
func (r *clientRecord) credentials(now time.Time) (hashes []byte, keys []jose.JSONWebKey) {
	for i, c := range slices.Concat([]retiredCredential{{SecretHash: r.SecretHash, JWKS: r.JWKS}}, r.Retired) {
		if i > 0 && !now.Before(c.Expires) {
			continue
		}
		if hashes = append(hashes, c.SecretHash...); c.JWKS != nil {
			keys = append(keys, c.JWKS.Keys...)
		}
	}
	return hashes, keys
}

// withAlgorithms returns the keys, followed by a copy for each algorithm that a key without "alg" can serve. The
// library finds the key of an assertion without "kid" only by that member, which is optional (RFC 7517, section 4.4).
// WebCrypto, for example, exports an EC key with neither.
func withAlgorithms(keys []jose.JSONWebKey) []jose.JSONWebKey {
	all := slices.Clone(keys)
	for _, key := range keys {
		if key.Algorithm != "" {
			continue
		}
		var algorithms []jose.SignatureAlgorithm
		switch key.Key.(type) {
		case *ecdsa.PublicKey:
			algorithms = []jose.SignatureAlgorithm{jose.ES256}
		case *rsa.PublicKey:
			algorithms = []jose.SignatureAlgorithm{jose.RS256, jose.PS256}
		}
		for _, algorithm := range algorithms {
			key.Algorithm = string(algorithm)
			all = append(all, key)
		}
	}
	return all
}

// matchesAny reports whether a secret has one of the hashes that clientRecord.credentials returned.
func matchesAny(hashes []byte, secret string) bool {
	return slices.ContainsFunc(slices.Collect(slices.Chunk(hashes, sha256.Size)),
		func(h []byte) bool { return matches(h, secret) })
}

// newSecret gives a server app without keys a new secret, and returns it. Any other app has none.
func (r *clientRecord) newSecret() (secret string) {
	if r.SecretHash = nil; r.JWKS == nil && !r.public() {
		secret = rand.Text() + rand.Text()
		r.SecretHash = digest(secret)
	}
	return secret
}

// A Rotation replaces the credentials of a server app.
type Rotation struct {
	ID   string              `json:"client_id"`
	JWKS *jose.JSONWebKeySet `json:"jwks,omitempty"` // the new public keys; without them, the app gets a new secret
	// Overlap is how many seconds all earlier credentials stay valid at most. Zero ends them at once.
	Overlap uint32 `json:"overlap_seconds"`
}

// rotate implements Provider.RotateApp.
func (rg *registrar) rotate(ctx context.Context, rotation Rotation) (*Client, error) {
	var secret string
	record, err := rg.changeClient(ctx, rotation.ID, func(r *clientRecord) (err error) {
		secret, err = r.rotate(rotation, rg.cfg.Now())
		return err
	})
	if err != nil {
		return nil, err
	}
	// The ledger comes second and may fail, because a leaked secret must end even while the nodes are down.
	brief, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	if err := apps.Rotate(brief, rg.cfg.Ledger, rotation.ID, record.Rotations); err != nil {
		rg.cfg.Logger.Warn("the ledger lacks the rotation of an app, so a restore could undo it until a retry succeeds",
			"app", rotation.ID, "error", err)
	}
	return rg.describeClient(ctx, rotation.ID, record, secret)
}

// recordRotations writes to the ledger the rotations that it lacks, because the nodes were down when they happened.
func (rg *registrar) recordRotations(ctx context.Context) error {
	ids, failed := store.Collect(ctx, rg.cfg.DB, store.Single[string], `SELECT id FROM oidc_clients`)
	for _, id := range ids {
		record, err := rg.clients.registered(ctx, id)
		if err == nil {
			var app *apps.App
			if app, err = apps.Lookup(rg.cfg.Ledger, id); err == nil && app.Rotations < record.Rotations {
				err = apps.Rotate(ctx, rg.cfg.Ledger, id, record.Rotations)
			}
		}
		if !is(err, reason.UnknownApp) {
			failed = cmp.Or(failed, err)
		}
	}
	return failed
}

func (r *clientRecord) rotate(rotation Rotation, now time.Time) (secret string, err error) {
	overlap := time.Duration(rotation.Overlap) * time.Second
	r.Retired = append(r.Retired, retiredCredential{r.SecretHash, r.JWKS, now.Add(overlap)})
	for i, old := range r.Retired {
		r.Retired[i].Expires = now.Add(min(old.Expires.Sub(now), overlap))
	}
	r.Retired = slices.DeleteFunc(r.Retired, func(c retiredCredential) bool { return !now.Before(c.Expires) })
	r.JWKS, r.Rotations = rotation.JWKS, r.Rotations+1
	switch {
	case r.public():
		return "", reason.New(reason.BadApp, "a %s app has no secret and no keys", r.Kind)
	case overlap > MaxOverlap:
		return "", reason.New(reason.BadApp, "the overlap can be at most 30 days")
	case len(r.Retired) > maxClientItems:
		return "", reason.New(reason.BadApp, "%d earlier credentials are still valid; rotate without an overlap",
			maxClientItems)
	}
	if err := r.normalise(); err != nil {
		return "", err
	}
	// The library tries only the first key that has an assertion's kid.
	_, keys := r.credentials(now)
	seen := map[string][]byte{}
	for _, key := range keys {
		thumbprint, _ := key.Thumbprint(crypto.SHA256) // The keys are valid.
		if other, ok := seen[key.KeyID]; ok && !bytes.Equal(other, thumbprint) {
			return "", reason.New(reason.BadApp, "two keys would have the kid %.64q; give the new key another kid",
				key.KeyID)
		}
		seen[key.KeyID] = thumbprint
	}
	return r.newSecret(), nil
}
