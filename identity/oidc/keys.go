package oidc

import (
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/quorate-pki/quorate/daemon/store"
)

// KeyIDPrefix starts the id of every token key. The rest is the key's thumbprint (RFC 7638).
const KeyIDPrefix = "oidc-"

// cookieKeyName names the key of the cookies among the secrets.
const cookieKeyName = "oidc-cookie"

const (
	keyLifetime = 30 * 24 * time.Hour // how long a generation of token keys signs
	keyOverlap  = 24 * time.Hour      // how long it is also published before and after that
)

// A generation is one token key for each algorithm.
type generation struct {
	number     int64
	activeFrom time.Time
	keys       []jose.JSONWebKey
}

// A keyRing has the published keys. The keys that sign come first.
type keyRing struct {
	private, public []jose.JSONWebKey
	oldest          int64     // the number of its oldest generation
	cookie          []byte    // authenticates the sessions that browsers hold
	until           time.Time // when the newest generation should stop signing
}

// newKeyRing returns the ring for generations in ascending order, and the number of the oldest one that it uses.
func newKeyRing(generations []generation, now time.Time) (ring *keyRing, oldest int64) {
	active := 0
	for i, g := range generations {
		if !now.Before(g.activeFrom) {
			active = i
		}
	}
	published := slices.Clone(generations[active:])
	oldest = generations[active].number
	if active > 0 && now.Before(generations[active].activeFrom.Add(keyOverlap)) {
		published = append(published, generations[active-1])
		oldest = generations[active-1].number
	}
	ring = &keyRing{oldest: oldest, until: generations[len(generations)-1].activeFrom.Add(keyLifetime)}
	for _, g := range published {
		for _, key := range g.keys {
			ring.private = append(ring.private, key)
			ring.public = append(ring.public, key.Public())
		}
	}
	return ring, oldest
}

// signer returns the active key of an algorithm.
func (r *keyRing) signer(alg jose.SignatureAlgorithm) jose.JSONWebKey {
	return r.private[slices.IndexFunc(r.private, func(k jose.JSONWebKey) bool { return k.Algorithm == string(alg) })]
}

// tokenKeys keeps, rotates and publishes the keys of tokens and cookies. It owns the table oidc_keys.
type tokenKeys struct {
	cfg    *Config
	reader *store.Statements
	writer *store.Writer

	loaded atomic.Pointer[keyRing]
	checks *store.Batcher[struct{}, struct{}] // runs noticeReplacement
}

// ring returns the keys that were loaded last.
func (tk *tokenKeys) ring() *keyRing { return tk.loaded.Load() }

// load reads the token keys. It adds a generation when one is due, and deletes those that are no longer published.
func (tk *tokenKeys) load(ctx context.Context) error {
	now := tk.cfg.Now()
	generations, err := tk.readGenerations(ctx)
	if err != nil {
		return err
	}
	if n := len(generations); n == 0 || now.Sub(generations[n-1].activeFrom) >= keyLifetime-keyOverlap {
		number := int64(1)
		activeFrom := now
		if n > 0 {
			number = generations[n-1].number + 1
			activeFrom = now.Add(keyOverlap)
		}
		if err := tk.addGeneration(ctx, number, activeFrom); err != nil {
			return err
		}
		if generations, err = tk.readGenerations(ctx); err != nil {
			return err
		}
	}
	ring, oldest := newKeyRing(generations, now)
	if ring.cookie, err = tk.cfg.Secrets.Key(ctx, cookieKeyName); err != nil {
		return err
	}
	tk.loaded.Store(ring)
	if oldest > generations[0].number {
		_, err = tk.writer.Exec(ctx, `DELETE FROM oidc_keys WHERE generation < $1`, oldest)
	}
	return err
}

func (tk *tokenKeys) readGenerations(ctx context.Context) (generations []generation, err error) {
	rows, err := tk.cfg.DB.QueryContext(ctx, `SELECT generation, active_from, jwks FROM oidc_keys ORDER BY generation`)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	for rows.Next() {
		var number, activeFrom int64
		var encoded []byte
		var set jose.JSONWebKeySet
		if err := rows.Scan(&number, &activeFrom, &encoded); err != nil {
			return nil, err
		}
		if encoded, err = tk.cfg.Secrets.Decrypt("oidc_keys.jwks", number, encoded); err != nil {
			return nil, err
		}
		if err := json.Unmarshal(encoded, &set); err != nil {
			return nil, err
		}
		for _, key := range set.Keys {
			if private, ok := key.Key.(*rsa.PrivateKey); ok {
				private.Precompute() // Otherwise every signature repeats this work.
			}
		}
		generations = append(generations, generation{number, time.UnixMilli(activeFrom), set.Keys})
	}
	return generations, rows.Err()
}

// addGeneration generates keys and stores them, unless another instance was faster.
func (tk *tokenKeys) addGeneration(ctx context.Context, number int64, activeFrom time.Time) error {
	rsaKey, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		return err
	}
	ecKey, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return err
	}
	keys := []jose.JSONWebKey{{Key: rsaKey, Algorithm: string(jose.RS256)}, {Key: ecKey, Algorithm: string(jose.ES256)}}
	for i := range keys {
		thumbprint, err := keys[i].Thumbprint(crypto.SHA256)
		if err != nil {
			return err
		}
		keys[i].KeyID = KeyIDPrefix + base64.RawURLEncoding.EncodeToString(thumbprint)
		keys[i].Use = "sig"
	}
	encoded, err := json.Marshal(jose.JSONWebKeySet{Keys: keys})
	if err != nil {
		return err
	}
	if encoded, err = tk.cfg.Secrets.Encrypt(ctx, tk.reader, "oidc_keys.jwks", number, encoded); err != nil {
		return err
	}
	_, err = tk.writer.Exec(ctx,
		`INSERT INTO oidc_keys (generation, active_from, jwks) VALUES ($1, $2, $3) ON CONFLICT DO NOTHING`,
		number, activeFrom.UnixMilli(), encoded)
	return err
}

// replace implements Provider.ReplaceKeys.
func (tk *tokenKeys) replace(ctx context.Context) error {
	var next int64
	if err := tk.reader.QueryRowContext(ctx,
		`SELECT coalesce(max(generation), 0) + 1 FROM oidc_keys`).Scan(&next); err != nil {
		return fmt.Errorf("replacing the token keys: %w", err)
	}
	if err := tk.cfg.Secrets.DeleteKey(ctx, cookieKeyName); err != nil {
		return err
	}
	if err := tk.addGeneration(ctx, next, tk.cfg.Now()); err != nil {
		return err
	}
	if _, err := tk.writer.Exec(ctx, `DELETE FROM oidc_keys WHERE generation < $1`, next); err != nil {
		return fmt.Errorf("replacing the token keys: %w", err)
	}
	if err := tk.load(ctx); err != nil {
		return err
	}
	return tk.publish(ctx)
}

// refresh makes sure that the ring has no key that another instance has replaced.
func (tk *tokenKeys) refresh(ctx context.Context) error {
	_, err := tk.checks.Do(ctx, struct{}{})
	return err
}

// noticeReplacement loads the keys again if one of them has left the database. Concurrent requests share one check.
func (tk *tokenKeys) noticeReplacement(ctx context.Context, requests []struct{}) ([]struct{}, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	var oldest int64
	err := tk.reader.QueryRowContext(ctx, `SELECT coalesce(min(generation), 0) FROM oidc_keys`).Scan(&oldest)
	if err != nil {
		return nil, err
	}
	if oldest <= tk.ring().oldest {
		return requests, nil
	}
	return requests, tk.load(ctx)
}

// publish puts the keys on the ledger. It repeats that if another instance has replaced them in the meantime.
func (tk *tokenKeys) publish(ctx context.Context) error {
	for {
		ring := tk.ring()
		err := tk.cfg.Directory.Sync(ctx, Operator{
			Name:   tk.cfg.Ledger.Operator(),
			Issuer: tk.cfg.Issuer,
			Keys:   ring.public,
		})
		if err != nil {
			return err
		}
		if err := tk.refresh(ctx); err != nil {
			return err
		}
		if tk.ring().oldest == ring.oldest {
			return nil
		}
	}
}

// A hint is an ID token that an app has sent back.
type hint struct {
	Issuer   string `json:"iss"`
	Subject  string `json:"sub"`
	ClientID string `json:"aud"`
	AuthTime int64  `json:"auth_time"` // only ID tokens have it

	SessionID string `json:"sid"` // empty after a login without a browser
}

// idTokenHint verifies one of the provider's ID tokens, or returns nil. The token may have expired.
func (tk *tokenKeys) idTokenHint(token string) *hint {
	var h hint
	parsed, err := jwt.ParseSigned(token, []jose.SignatureAlgorithm{jose.RS256, jose.ES256})
	if err != nil || parsed.Claims(jose.JSONWebKeySet{Keys: tk.ring().public}, &h) != nil ||
		h.Issuer != tk.cfg.Issuer || h.AuthTime == 0 {
		return nil
	}
	return &h
}
