package oidc

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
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
		hashes = append(hashes, c.SecretHash...)
		if c.JWKS != nil {
			keys = append(keys, c.JWKS.Keys...)
		}
	}
	return hashes, keys
}

// algorithmsOf returns the algorithms with which a key may sign client assertions. The members "use" and "alg" restrict
// them, but are optional (RFC 7517, sections 4.2 and 4.4).
func algorithmsOf(key jose.JSONWebKey) []jose.SignatureAlgorithm {
	if key.Use != "" && key.Use != "sig" {
		return nil
	}
	var algorithms []jose.SignatureAlgorithm
	switch public := key.Key.(type) {
	case *ecdsa.PublicKey:
		if public.Curve == elliptic.P256() {
			algorithms = []jose.SignatureAlgorithm{jose.ES256}
		}
	case *rsa.PublicKey:
		if public.N.BitLen() >= 2048 { // RFC 7518, section 3.3
			algorithms = []jose.SignatureAlgorithm{jose.RS256, jose.PS256}
		}
	}
	return slices.DeleteFunc(algorithms, func(a jose.SignatureAlgorithm) bool {
		return key.Algorithm != "" && key.Algorithm != string(a)
	})
}

// checkSigningKeys checks that a key set, if there is one, has signing keys, and that each can authenticate the app. It
// skips encryption keys, because some apps export both kinds in one file.
func checkSigningKeys(set *jose.JSONWebKeySet) error {
	if set == nil {
		return nil
	}
	found := false
	for i, key := range set.Keys {
		if key.Use == "enc" {
			continue
		}
		if len(algorithmsOf(key)) == 0 {
			return reason.New(reason.BadApp, "key %d of the key set cannot authenticate the app; use P-256 with ES256, or RSA of at least 2048 bits with RS256 or PS256", i+1)
		}
		found = true
	}
	if !found {
		return reason.New(reason.BadApp, "the key set has only encryption keys; add a signing key")
	}
	return nil
}

// signerOf returns a list with the one key that has signed a client assertion, or an empty list. The library would try
// only the first key with the assertion's "kid" or "alg", which may be the wrong one during a rotation.
func signerOf(assertion string, keys []jose.JSONWebKey) []jose.JSONWebKey {
	signed, err := jose.ParseSignedCompact(assertion, []jose.SignatureAlgorithm{jose.ES256, jose.RS256, jose.PS256})
	if err != nil {
		return nil
	}
	header := signed.Signatures[0].Header
	for _, key := range keys {
		if header.KeyID != "" && header.KeyID != key.KeyID {
			continue
		}
		if !slices.Contains(algorithmsOf(key), jose.SignatureAlgorithm(header.Algorithm)) {
			continue
		}
		if _, err := signed.Verify(key.Key); err == nil {
			key.Algorithm = header.Algorithm
			return []jose.JSONWebKey{key}
		}
	}
	return nil
}

// matchesAny reports whether a secret has one of the hashes that clientRecord.credentials returned.
func matchesAny(hashes []byte, secret string) bool {
	return slices.ContainsFunc(slices.Collect(slices.Chunk(hashes, sha256.Size)),
		func(h []byte) bool { return matches(h, secret) })
}

// newSecret gives a server app without keys a new secret, and returns it. Any other app has none.
func (r *clientRecord) newSecret() (secret string) {
	r.SecretHash = nil
	if r.JWKS == nil && !r.public() {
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
	ids, err := store.Collect(ctx, rg.cfg.DB, store.Single[string], `SELECT id FROM oidc_clients`)
	if err != nil {
		return err
	}
	var failed error // The first failure is reported, and does not hold up the other apps.
	for _, id := range ids {
		err := rg.recordRotation(ctx, id)
		if failed == nil && !is(err, reason.UnknownApp) {
			failed = err
		}
	}
	return failed
}

// recordRotation brings the ledger's count of one app's rotations up to date.
func (rg *registrar) recordRotation(ctx context.Context, id string) error {
	record, err := rg.clients.registered(ctx, id)
	if err != nil {
		return err
	}
	app, err := apps.Lookup(rg.cfg.Ledger, id)
	if err != nil {
		return err
	}
	if app.Rotations >= record.Rotations {
		return nil
	}
	return apps.Rotate(ctx, rg.cfg.Ledger, id, record.Rotations)
}

func (r *clientRecord) rotate(rotation Rotation, now time.Time) (secret string, err error) {
	overlap := time.Duration(rotation.Overlap) * time.Second
	r.Retired = append(r.Retired, retiredCredential{r.SecretHash, r.JWKS, now.Add(overlap)})
	for i, old := range r.Retired {
		r.Retired[i].Expires = now.Add(min(old.Expires.Sub(now), overlap))
	}
	r.Retired = slices.DeleteFunc(r.Retired, func(c retiredCredential) bool { return !now.Before(c.Expires) })
	r.JWKS = rotation.JWKS
	r.Rotations++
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
	return r.newSecret(), nil
}
