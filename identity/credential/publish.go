package credential

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/identity/registry"
	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/internal/wallclock"
	"github.com/quorate-pki/quorate/reason"
)

const (
	pollInterval   = 2 * time.Second // between checks for new revocations
	purgeInterval  = time.Hour       // between deletions of expired entries
	publishTimeout = 10 * time.Second
	publishWork    = 20_000    // covers the largest number of keys
	tokenLifetime  = time.Hour // of a status list token
)

// A tally summarises the revoked entries, so that a change shows without reading them all.
type tally struct{ count, sum int64 }

// A snapshot is the status list as the database had it at one time.
type snapshot struct {
	keys       []signingKey
	revoked    tally
	compressed string
	anchor     anchor // without a version
}

// Run publishes revocations, rotates the key and deletes what has expired, until ctx ends. It polls the database,
// because suspensions, erasures and other instances revoke credentials there.
func (i *Issuer) Run(ctx context.Context) {
	var maintained time.Time
	daemon.Every(ctx, i.cfg.Logger, "publish the status list", pollInterval, func(ctx context.Context) (err error) {
		if now := i.cfg.Now(); wallclock.Age(maintained, now) >= purgeInterval {
			err = i.maintain(ctx, now)
			if err == nil {
				maintained = now
			}
		}
		// Revocations must be published even if the maintenance has failed.
		return errors.Join(err, i.publish(ctx))
	})
}

func (i *Issuer) maintain(ctx context.Context, now time.Time) error {
	// The extra day keeps a revocation in the list for verifiers whose clocks are behind.
	for _, rows := range []string{
		"credentials WHERE expires", "credential_wallets WHERE expires", "credential_counts WHERE day",
	} {
		if _, err := i.cfg.DB.ExecContext(ctx, `DELETE FROM `+rows+` < $1`, now.Add(-oneDay).UnixMilli()); err != nil {
			return err
		}
	}
	return i.rotate(ctx, now)
}

// Quotas says how many entries of the status list are in use. It returns nil if the database fails.
func (i *Issuer) Quotas(ctx context.Context) []daemon.Quota {
	q := daemon.Quota{Kind: "status_list", Limit: uint64(i.cfg.ListSize)}
	if i.cfg.DB.QueryRowContext(ctx, `SELECT count(*) FROM credentials`).Scan(&q.Used) != nil {
		return nil
	}
	return []daemon.Quota{q}
}

// publish makes the ledger name the issuer's keys and the database's status list. It sends no request if the ledger
// does already, or if the issuer has no key.
func (i *Issuer) publish(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, publishTimeout)
	defer cancel()
	select {
	case i.publishing <- struct{}{}:
		defer func() { <-i.publishing }()
	case <-ctx.Done():
		return ctx.Err()
	}
	for ctx.Err() == nil {
		// The version is read before the database. If another instance publishes a newer list in between, the contract
		// refuses this one.
		// The list is refreshed even without the ledger, because signToken still serves it.
		old, ledgerErr := i.readAnchor()
		s, err := i.refresh(ctx)
		switch {
		case err != nil:
			return err
		case s == nil:
			return nil
		case ledgerErr != nil:
			return ledgerErr
		case old.sameAs(s.anchor):
			return nil
		}
		err = registry.One(i.cfg.Ledger.Call(ctx, registry.Call{
			Contract: Contract,
			Command:  "publish",
			Work:     publishWork,
			Arguments: map[string]any{
				"version": old.Version + 1, "keys": s.anchor.Keys, "url": s.anchor.URL, "digest": s.anchor.Digest},
		}))
		if !registry.Refused(err, refusedChanged) {
			return err
		}
	}
	return ctx.Err()
}

func (i *Issuer) readAnchor() (anchor, error) {
	value, err := i.cfg.Ledger.Get(Contract, i.cfg.Ledger.Operator())
	if err != nil {
		return anchor{}, err
	}
	return decodeAnchor(value)
}

func (a anchor) sameAs(b anchor) bool {
	return bytes.Equal(a.Keys, b.Keys) && a.URL == b.URL && bytes.Equal(a.Digest, b.Digest)
}

// refresh brings the current snapshot up to date with the database. It returns nil if the issuer has no key.
func (i *Issuer) refresh(ctx context.Context) (*snapshot, error) {
	keys, err := i.readKeys(ctx)
	if err != nil {
		return nil, err
	}
	if len(keys) == 0 {
		return nil, nil
	}
	var points []byte
	for _, k := range keys {
		points = append(points, k.point...)
	}
	var revoked tally
	err = i.cfg.DB.QueryRowContext(ctx, `SELECT count(*), CAST(coalesce(sum(status_index), 0) AS BIGINT)
		FROM credentials
		WHERE did IS NULL`).Scan(&revoked.count, &revoked.sum)
	if err != nil {
		return nil, err
	}
	sameKey := func(a, b signingKey) bool { return bytes.Equal(a.point, b.point) && a.activeFrom.Equal(b.activeFrom) }
	if s := i.current.Load(); s != nil && s.revoked == revoked && slices.EqualFunc(s.keys, keys, sameKey) {
		return s, nil
	}
	list, revoked, err := i.readList(ctx)
	if err != nil {
		return nil, err
	}
	s := &snapshot{keys: keys, revoked: revoked, compressed: list.compress(),
		anchor: anchor{Keys: points, URL: i.cfg.StatusOrigin + StatusPath, Digest: list.digest()}}
	i.current.Store(s)
	return s, nil
}

func (i *Issuer) readList(ctx context.Context) (list statusList, revoked tally, err error) {
	// Entries beyond the configured size are left from a time when it was larger.
	var last int64
	if err := i.cfg.DB.QueryRowContext(ctx,
		`SELECT coalesce(max(status_index), 0) FROM credentials`).Scan(&last); err != nil {
		return nil, revoked, err
	}
	last = max(last, i.cfg.ListSize-1)
	indexes, err := store.Collect(ctx, i.cfg.DB, store.Single[int64],
		`SELECT status_index FROM credentials WHERE did IS NULL AND status_index <= $1`, last)
	if err != nil {
		return nil, revoked, err
	}
	list = make(statusList, last/8+1)
	for _, index := range indexes {
		list[index/8] |= 1 << (index % 8)
		revoked.count++
		revoked.sum += index
	}
	return list, revoked, nil
}

// statusURL returns the address of the status list in the credentials of a key. That key signs the list there, because
// some verifiers check both with one key.
func (i *Issuer) statusURL(k signingKey) string {
	return fmt.Sprint(i.cfg.StatusOrigin, StatusPath, "?key=", k.generation)
}

// ServeHTTP answers with the status list as a signed token. It publishes pending revocations first.
func (i *Issuer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	token, err := i.tokens.Do(r.Context(), r.URL.Query().Get("key"))
	if err != nil {
		refusal, ok := errors.AsType[*reason.Error](err)
		if !ok {
			refusal = reason.New(reason.ServiceFailed, "the status list is unavailable")
		}
		problem.Write(w, refusal)
		return
	}
	w.Header().Set("Content-Type", "application/"+statusListJWT)
	w.Header().Set("Cache-Control", "no-cache")
	w.Header().Set("Access-Control-Allow-Origin", "*")
	_, _ = io.WriteString(w, token) // The client may be gone.
}

// signToken returns a token for each waiting request, which names the generation of a key. The default is the active
// key. Anyone can ask, so requests share the work.
func (i *Issuer) signToken(ctx context.Context, requests []string) (tokens []string, err error) {
	// Run logs a failure. Clients that rely on the token's signature need the list also while the ledger is
	// unreachable.
	err = i.publish(ctx)
	s := i.current.Load()
	switch {
	case s == nil && err == nil:
		return nil, reason.New(reason.NotFound, "the operator has issued no credentials")
	case s == nil:
		return nil, errors.New("the status list has not been read")
	}
	now := i.cfg.Now()
	signed := map[int64]string{}
	for _, generation := range requests {
		key := activeKey(s.keys, now)
		n := slices.IndexFunc(s.keys, func(k signingKey) bool { return fmt.Sprint(k.generation) == generation })
		if n >= 0 {
			key = s.keys[n]
		}
		if signed[key.generation] == "" {
			claims := statusToken{
				Subject:  i.statusURL(key),
				IssuedAt: now.Unix(),
				Expires:  now.Add(tokenLifetime).Unix(),
			}
			claims.StatusList.Bits = 1
			claims.StatusList.List = s.compressed
			if signed[key.generation], err = signJWT(i.jwk(key), statusListJWT, claims); err != nil {
				return nil, err
			}
		}
		tokens = append(tokens, signed[key.generation])
	}
	return tokens, nil
}
