package credential

import (
	"cmp"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"fmt"
	"log/slog"
	"maps"
	"math/big"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/daemon/store/secrets"
	"github.com/quorate-pki/quorate/identity/numbers"
	"github.com/quorate-pki/quorate/identity/person"
	"github.com/quorate-pki/quorate/identity/registry"
	"github.com/quorate-pki/quorate/reason"
)

// MaxBatch is the largest number of credentials in one request.
const MaxBatch = 100

// Defaults of Config.
const (
	DefaultValidityDays = 7
	DefaultListSize     = 1 << 22
)

const oneDay = 24 * time.Hour

// Config configures an Issuer.
type Config struct {
	DB      *store.DB       // from servicedb.Open; it must be the database of Persons
	Secrets *secrets.Store  // for DB
	Ledger  registry.Ledger // its local copy must include Contract
	Persons *person.Service
	// URL is the origin at which the routes of Issuer.Mount are served. It is the credentials' iss.
	URL string
	// StatusOrigin serves the Issuer at StatusPath. The default is URL.
	StatusOrigin string
	Name         func() string // returns the operator's name, as wallets show it; may be nil
	// ValidityDays is the lifetime of a credential from the start of the UTC day of issue. It is 1 to 366, or 0 for
	// DefaultValidityDays.
	ValidityDays int
	// ListSize is the number of entries in the status list, which should be at least twice the number of unexpired
	// credentials. It is at most MaxListSize, or 0 for DefaultListSize.
	ListSize int64
	Trail    *audittrail.Trail // records each batch, for the actor of its context; may be nil
	Logger   *slog.Logger      // may be nil
	Now      func() time.Time  // the default is time.Now
}

// An Issuer issues and revokes the credentials of one operator's subscribers. As an http.Handler, it serves the status
// list. It is safe for concurrent use, and several instances may share a database.
//
// The issuer generates a key and publishes it on the ledger when it issues its first credential. Run rotates the key.
type Issuer struct {
	cfg        Config
	numbers    *numbers.Service
	publishing chan struct{} // holds a token while publish runs
	tokens     *store.Batcher[string, string]
	current    atomic.Pointer[snapshot]
}

// NewIssuer returns an issuer. The caller should also start Run.
func NewIssuer(cfg Config) (*Issuer, error) {
	cfg.ValidityDays = cmp.Or(cfg.ValidityDays, DefaultValidityDays)
	cfg.ListSize = cmp.Or(cfg.ListSize, DefaultListSize)
	cfg.StatusOrigin = cmp.Or(cfg.StatusOrigin, cfg.URL)
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	if cfg.Name == nil {
		cfg.Name = func() string { return cfg.Ledger.Operator() }
	}
	switch {
	case cfg.ValidityDays < 1 || cfg.ValidityDays > 366:
		return nil, fmt.Errorf("the validity is %d days; want 1 to 366", cfg.ValidityDays)
	case cfg.ListSize < 1 || cfg.ListSize > MaxListSize:
		return nil, fmt.Errorf("the size of the status list is %d; want 1 to %d", cfg.ListSize, MaxListSize)
	}
	i := &Issuer{cfg: cfg, publishing: make(chan struct{}, 1)}
	i.numbers = numbers.New(numbers.Config{DB: cfg.DB, Secrets: cfg.Secrets, Ledger: cfg.Ledger, Now: cfg.Now})
	i.tokens = store.NewBatcher(i.signToken)
	return i, nil
}

// A Batch has one credential for each key of a request, in order.
type Batch struct {
	Credentials []string  `json:"credentials,omitempty"`
	Claims      []string  `json:"claims"` // the names of the claims in each credential
	Expires     time.Time `json:"expires"`
}

// Issue returns a credential for each of 1 to MaxBatch distinct P-256 public keys of an active person. The credentials
// share only the issuer and the dates, which all credentials of that day share.
//
// Without names, they carry all of the person's claims. The name phone_number adds the number. A name such as
// age_over_21 is computed from the claim birthdate, which is the default for age_over_18.
func (i *Issuer) Issue(ctx context.Context, did string, keys []jose.JSONWebKey, names []string) (*Batch, error) {
	if err := checkHolderKeys(keys); err != nil {
		return nil, err
	}
	p, err := i.holder(ctx, did, "")
	if err != nil {
		return nil, err
	}
	today := i.cfg.Now().UTC().Truncate(oneDay)
	claims, err := selectClaims(&p.Record, names, today)
	if err != nil {
		return nil, err
	}
	if claims["phone_number"] != nil {
		if _, err := i.numbers.CheckOwn(ctx, did, p.Phone); err != nil {
			return nil, err
		}
	}
	key, err := i.publishedKey(ctx, today)
	if err != nil {
		return nil, err
	}
	batch := &Batch{Claims: slices.Sorted(maps.Keys(claims)), Expires: today.AddDate(0, 0, i.cfg.ValidityDays)}
	indexes, err := i.reserve(ctx, did, len(keys), batch.Expires)
	if err != nil {
		return nil, fmt.Errorf("recording the credentials: %w", err)
	}
	_, err = i.cfg.DB.ExecContext(ctx,
		`UPDATE credential_keys SET needed_until = $2 WHERE generation = $1 AND needed_until < $2`,
		key.generation, batch.Expires.UnixMilli())
	if err != nil {
		return nil, fmt.Errorf("recording the credentials: %w", err)
	}
	err = i.cfg.Trail.Write(ctx, audittrail.Event{Action: "person.release", Target: "person:" + did,
		Detail: "via=credential claims=" + strings.Join(batch.Claims, ",")})
	if err != nil {
		return nil, fmt.Errorf("recording the credentials: %w", err)
	}

	for n, holder := range keys {
		body := payload{
			Issuer:    i.cfg.URL,
			Type:      Type,
			IssuedAt:  today.Unix(),
			Expires:   batch.Expires.Unix(),
			Algorithm: hashAlgorithm,
		}
		body.Confirmation.Key = &jose.JSONWebKey{Key: holder.Key} // Other members, such as kid, could link the batch.
		body.Status.List = &statusReference{Index: indexes[n], URI: i.statusURL(key)}
		var disclosures string
		if disclosures, body.Digests, err = conceal(claims); err != nil {
			return nil, err
		}
		token, err := signJWT(i.jwk(key), credentialJWT, body)
		if err != nil {
			return nil, err
		}
		batch.Credentials = append(batch.Credentials, token+separator+disclosures)
	}
	return batch, nil
}

func checkHolderKeys(keys []jose.JSONWebKey) error {
	if len(keys) < 1 || len(keys) > MaxBatch {
		return reason.New(reason.BadCredentialRequest, "a batch has 1 to %d keys, not %d", MaxBatch, len(keys))
	}
	for n, jwk := range keys {
		key, ok := jwk.Key.(*ecdsa.PublicKey)
		if !ok || key.Curve != elliptic.P256() {
			return reason.New(reason.BadCredentialRequest, "key %d is not a P-256 public key", n+1)
		}
		if slices.ContainsFunc(keys[:n], func(other jose.JSONWebKey) bool { return key.Equal(other.Key) }) {
			return reason.New(reason.BadCredentialRequest,
				"key %d repeats an earlier key, which would link the credentials", n+1)
		}
	}
	return nil
}

// reserve assigns n random entries of the status list to a person.
func (i *Issuer) reserve(ctx context.Context, did string, n int, expires time.Time) (indexes []int64, err error) {
	err = store.Transact(ctx, i.cfg.DB, func(tx *store.Tx) error {
		// This locks the person's row. A concurrent suspension either comes first, or waits and revokes the new
		// entries.
		active, err := tx.Exec(`UPDATE persons SET suspended = 0 WHERE did = $1 AND suspended = 0`, did)
		if err != nil {
			return err
		}
		if active == 0 {
			return reason.New(reason.PersonSuspended, "")
		}
		for attempts := 200 + 20*n; len(indexes) < n; attempts-- {
			if attempts == 0 {
				return reason.New(reason.StatusListFull, "it has %d entries", i.cfg.ListSize)
			}
			index, err := rand.Int(rand.Reader, big.NewInt(i.cfg.ListSize))
			if err != nil {
				return err
			}
			added, err := tx.Exec(`INSERT INTO credentials (status_index, did, expires) VALUES ($1, $2, $3)
			ON CONFLICT DO NOTHING`, index.Int64(), did, expires.UnixMilli())
			if err != nil {
				return err
			}
			if added == 1 {
				indexes = append(indexes, index.Int64())
			}
		}
		return nil
	})
	return indexes, err
}

// Revoke disconnects a person's wallets, revokes all their credentials and returns the number of those. With the error
// reason.WithdrawalPending, the revocation is stored and reaches the ledger later.
func (i *Issuer) Revoke(ctx context.Context, did string) (int64, error) {
	// No other failure stops a revocation.
	if _, err := i.cfg.Persons.Get(ctx, did); isCode(err, reason.UnknownPerson) {
		return 0, err
	}
	if _, err := i.cfg.DB.ExecContext(ctx, `DELETE FROM credential_wallets WHERE did = $1`, did); err != nil {
		return 0, fmt.Errorf("revoking the credentials: %w", err)
	}
	n, err := store.Affected(i.cfg.DB.ExecContext(ctx, `UPDATE credentials SET did = NULL WHERE did = $1`, did))
	if err != nil {
		return 0, fmt.Errorf("revoking the credentials: %w", err)
	}
	if err := i.publish(ctx); err != nil {
		return n, reason.New(reason.WithdrawalPending, "%v", err)
	}
	return n, nil
}

func isCode(err error, code reason.Code) bool {
	c, ok := reason.CodeOf(err)
	return ok && c == code
}
