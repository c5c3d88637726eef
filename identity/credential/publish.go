package credential

import (
	"bytes"
	"cmp"
	"context"
	"crypto/ecdsa"
	"errors"
	"io"
	"net/http"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/identity/registry"
	"github.com/quorate-pki/quorate/internal/daemon"
	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/internal/store"
	"github.com/quorate-pki/quorate/reason"
)

const (
	pollInterval   = 2 * time.Second // between checks for new revocations
	purgeInterval  = time.Hour       // between deletions of expired entries
	publishTimeout = 10 * time.Second
	tokenLifetime  = time.Hour // of a status list token
)

// A tally summarises the revoked entries, so that a change shows without reading them all.
type tally struct{ count, sum int64 }

// A snapshot is the status list as the database had it at one time.
type snapshot struct {
	key        *ecdsa.PrivateKey
	revoked    tally
	compressed string
	anchor     anchor // without a version
}

// Run publishes revocations and frees the entries of expired credentials, until ctx ends. It polls the database, because
// suspensions, erasures and other instances revoke credentials there.
func (i *Issuer) Run(ctx context.Context) {
	var purged time.Time
	daemon.Every(ctx, i.cfg.Logger, "publish the status list", pollInterval, func(ctx context.Context) error {
		if now := i.cfg.Now(); now.Sub(purged) >= purgeInterval {
			// The extra day keeps a revocation in the list for verifiers whose clocks are behind.
			if _, err := i.cfg.DB.ExecContext(ctx, `DELETE FROM credentials WHERE expires < $1`, now.Add(-oneDay).UnixMilli()); err != nil {
				return err
			}
			purged = now
		}
		return i.publish(ctx)
	})
}

// Quotas says how many entries of the status list are in use. It returns nil if the database fails.
func (i *Issuer) Quotas(ctx context.Context) []daemon.Quota {
	q := daemon.Quota{Kind: "status_list", Limit: uint64(i.cfg.ListSize)}
	if i.cfg.DB.QueryRowContext(ctx, `SELECT count(*) FROM credentials`).Scan(&q.Used) != nil {
		return nil
	}
	return []daemon.Quota{q}
}

// publish makes the ledger name the issuer's key and the database's status list. It sends no request if the ledger does
// already, or if the issuer has no key.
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
		old, ledgerErr := i.readAnchor()
		s, err := i.refresh(ctx)
		switch {
		case err != nil || s == nil:
			return err
		case ledgerErr != nil:
			return ledgerErr
		case old.sameAs(s.anchor):
			return nil
		}
		err = registry.One(i.cfg.Ledger.Call(ctx, registry.Call{Contract: Contract, Command: "publish", Arguments: map[string]any{
			"version": old.Version + 1, "key": s.anchor.Key, "url": s.anchor.URL, "digest": s.anchor.Digest}}))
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

// anchored reports whether the ledger has the snapshot's key.
func (i *Issuer) anchored(s *snapshot) bool {
	a, err := i.readAnchor()
	return err == nil && bytes.Equal(a.Key, s.anchor.Key)
}

func (a anchor) sameAs(b anchor) bool {
	return bytes.Equal(a.Key, b.Key) && a.URL == b.URL && bytes.Equal(a.Digest, b.Digest)
}

// refresh brings the current snapshot up to date with the database. It returns nil if the issuer has no key.
func (i *Issuer) refresh(ctx context.Context) (*snapshot, error) {
	key, err := i.readKey(ctx)
	if key == nil {
		return nil, err
	}
	var revoked tally
	err = i.cfg.DB.QueryRowContext(ctx, `SELECT count(*), CAST(coalesce(sum(status_index), 0) AS BIGINT) FROM credentials
		WHERE did IS NULL`).Scan(&revoked.count, &revoked.sum)
	if err != nil {
		return nil, err
	}
	if s := i.current.Load(); s != nil && s.revoked == revoked && s.key.Equal(key) {
		return s, nil
	}
	list, revoked, err := i.readList(ctx)
	if err != nil {
		return nil, err
	}
	point, err := key.PublicKey.Bytes()
	if err != nil {
		return nil, err
	}
	s := &snapshot{key: key, revoked: revoked, compressed: list.compress(),
		anchor: anchor{Key: point, URL: i.cfg.StatusURL, Digest: list.digest()}}
	i.current.Store(s)
	return s, nil
}

func (i *Issuer) readList(ctx context.Context) (list statusList, revoked tally, err error) {
	// Entries beyond the configured size are left from a time when it was larger.
	var last int64
	if err := i.cfg.DB.QueryRowContext(ctx, `SELECT coalesce(max(status_index), 0) FROM credentials`).Scan(&last); err != nil {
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
		revoked.count, revoked.sum = revoked.count+1, revoked.sum+index
	}
	return list, revoked, nil
}

// ServeHTTP answers with the status list as a signed token. It publishes pending revocations first.
func (i *Issuer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	token, err := i.tokens.Do(r.Context(), struct{}{})
	if err != nil {
		refusal, _ := errors.AsType[*reason.Error](err)
		problem.Write(w, cmp.Or(refusal, reason.New(reason.ServiceFailed, "the status list is unavailable")))
		return
	}
	w.Header().Set("Content-Type", "application/"+statusListJWT)
	w.Header().Set("Cache-Control", "no-cache")
	_, _ = io.WriteString(w, token) // The client may be gone.
}

// signToken returns the same token for each waiting request. Anyone can ask, so requests share the work.
func (i *Issuer) signToken(ctx context.Context, requests []struct{}) ([]string, error) {
	// Run logs a failure. Clients that rely on the token's signature need the list also while the ledger is unreachable.
	err := i.publish(ctx)
	s := i.current.Load()
	switch {
	case s == nil && err == nil:
		return nil, reason.New(reason.NotFound, "the operator has issued no credentials")
	case s == nil:
		return nil, errors.New("the status list has not been read")
	}
	now := i.cfg.Now()
	claims := statusToken{Subject: i.cfg.StatusURL, IssuedAt: now.Unix(), Expiry: now.Add(tokenLifetime).Unix()}
	claims.StatusList.Bits, claims.StatusList.List = 1, s.compressed
	token, err := signJWT(s.key, statusListJWT, claims)
	return slices.Repeat([]string{token}, len(requests)), err
}
