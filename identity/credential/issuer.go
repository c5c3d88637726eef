package credential

import (
	"cmp"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"database/sql"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/big"
	"slices"
	"sync/atomic"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/quorate-pki/quorate/identity/person"
	"github.com/quorate-pki/quorate/identity/registry"
	"github.com/quorate-pki/quorate/internal/store"
	"github.com/quorate-pki/quorate/internal/store/secrets"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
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
	DB      *sql.DB         // from servicedb.Open; it must be the database of Persons
	Secrets *secrets.Store  // for DB
	Ledger  registry.Ledger // its local copy must include Contract
	Persons *person.Service
	ID      string // from IssuerID
	// StatusURL is the public URL at which the Issuer's handler is mounted.
	StatusURL string
	// ValidityDays is the lifetime of a credential from the start of the UTC day of issue. It is 1 to 366, or 0 for
	// DefaultValidityDays.
	ValidityDays int
	// ListSize is the number of entries in the status list, which should be at least twice the number of unexpired
	// credentials. It is at most MaxListSize, or 0 for DefaultListSize.
	ListSize int64
	Logger   *slog.Logger     // may be nil
	Now      func() time.Time // the default is time.Now
}

// An Issuer issues and revokes the credentials of one operator's subscribers. As an http.Handler, it serves the status
// list. It is safe for concurrent use, and several instances may share a database.
//
// The issuer generates its key and publishes it on the ledger when it issues its first credential.
type Issuer struct {
	cfg        Config
	publishing chan struct{} // holds a token while publish runs
	tokens     *store.Batcher[struct{}, string]
	current    atomic.Pointer[snapshot]
}

// NewIssuer returns an issuer. The caller should also start Run.
func NewIssuer(cfg Config) (*Issuer, error) {
	cfg.ValidityDays = cmp.Or(cfg.ValidityDays, DefaultValidityDays)
	cfg.ListSize = cmp.Or(cfg.ListSize, DefaultListSize)
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	switch {
	case cfg.ValidityDays < 1 || cfg.ValidityDays > 366:
		return nil, fmt.Errorf("the validity is %d days; want 1 to 366", cfg.ValidityDays)
	case cfg.ListSize < 1 || cfg.ListSize > MaxListSize:
		return nil, fmt.Errorf("the size of the status list is %d; want 1 to %d", cfg.ListSize, MaxListSize)
	}
	i := &Issuer{cfg: cfg, publishing: make(chan struct{}, 1)}
	i.tokens = store.NewBatcher(i.signToken)
	return i, nil
}

// A Batch has one credential for each key of a request, in order.
type Batch struct {
	Credentials []string  `json:"credentials,omitempty"`
	Claims      []string  `json:"claims"` // the names of the claims in each credential
	Expiry      time.Time `json:"expiry"`
}

// Issue returns a credential for each of 1 to MaxBatch distinct P-256 public keys of an active person. The credentials
// share only the issuer and the dates, which all credentials of that day share.
//
// Without names, they carry all of the person's claims. The name phone_number adds the number. A name such as age_over_21
// is computed from the claim birthdate, which is the default for age_over_18.
func (i *Issuer) Issue(ctx context.Context, did string, keys []jose.JSONWebKey, names []string) (*Batch, error) {
	if err := checkHolderKeys(keys); err != nil {
		return nil, err
	}
	p, err := i.cfg.Persons.Get(ctx, did)
	if err != nil {
		return nil, err
	}
	if p.Status != login.Active {
		return nil, reason.New(reason.PersonSuspended, "")
	}
	today := i.cfg.Now().UTC().Truncate(oneDay)
	claims, err := selectClaims(&p.Record, names, today)
	if err != nil {
		return nil, err
	}
	key, err := i.publishedKey(ctx)
	if err != nil {
		return nil, err
	}
	batch := &Batch{Claims: slices.Sorted(maps.Keys(claims)), Expiry: today.AddDate(0, 0, i.cfg.ValidityDays)}
	indexes, err := i.reserve(ctx, did, len(keys), batch.Expiry)
	if err != nil {
		return nil, err
	}
	for n, holder := range keys {
		body := payload{Issuer: i.cfg.ID, Type: Type, IssuedAt: today.Unix(), Expiry: batch.Expiry.Unix(), Algorithm: hashAlgorithm}
		body.Confirmation.Key = &jose.JSONWebKey{Key: holder.Key} // Other members, such as kid, could link the batch.
		body.Status.List = &statusReference{Index: indexes[n], URI: i.cfg.StatusURL}
		var disclosures string
		if disclosures, body.Digests, err = conceal(claims); err != nil {
			return nil, err
		}
		token, err := signJWT(key, credentialJWT, body)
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
			return reason.New(reason.BadCredentialRequest, "key %d repeats an earlier key, which would link the credentials", n+1)
		}
	}
	return nil
}

// reserve assigns n random entries of the status list to a person.
func (i *Issuer) reserve(ctx context.Context, did string, n int, expiry time.Time) (indexes []int64, err error) {
	err = store.Transact(ctx, i.cfg.DB, func(tx *store.Tx) error {
		// This locks the person's row. A concurrent suspension either comes first, or waits and revokes the new entries.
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
			ON CONFLICT DO NOTHING`, index.Int64(), did, expiry.UnixMilli())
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

// Revoke revokes all of a person's credentials and returns their number. With the error reason.WithdrawalPending, the
// revocation is stored and reaches the ledger later.
func (i *Issuer) Revoke(ctx context.Context, did string) (int64, error) {
	if _, err := i.cfg.Persons.Get(ctx, did); isCode(err, reason.UnknownPerson) { // No other failure stops a revocation.
		return 0, err
	}
	n, err := store.Affected(i.cfg.DB.ExecContext(ctx, `UPDATE credentials SET did = NULL WHERE did = $1`, did))
	if err != nil {
		return 0, err
	}
	if err := i.publish(ctx); err != nil {
		return n, reason.New(reason.WithdrawalPending, "%v", err)
	}
	return n, nil
}

// publishedKey returns the issuer's key once it is on the ledger. It generates the key if there is none.
func (i *Issuer) publishedKey(ctx context.Context) (*ecdsa.PrivateKey, error) {
	key, err := i.readKey(ctx) // Another instance may have replaced it.
	if s := i.current.Load(); key != nil && s != nil && s.key.Equal(key) && i.anchored(s) {
		return key, nil
	}
	if err == nil {
		err = i.storeNewKey(ctx, `INSERT INTO credential_key (id, private_key) VALUES (1, $1) ON CONFLICT DO NOTHING`)
	}
	if err != nil {
		return nil, err
	}
	if err := i.publish(ctx); err != nil {
		return nil, fmt.Errorf("publishing the issuer's key: %w", err)
	}
	return i.current.Load().key, nil
}

// ReplaceKey replaces the issuer's key, if it has one, here and on the ledger. All earlier credentials become invalid.
func (i *Issuer) ReplaceKey(ctx context.Context) error {
	if err := i.storeNewKey(ctx, `UPDATE credential_key SET private_key = $1`); err != nil {
		return err
	}
	return i.publish(ctx)
}

// storeNewKey runs a statement whose argument is a new, encrypted key.
func (i *Issuer) storeNewKey(ctx context.Context, statement string) error {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return err
	}
	scalar, err := key.Bytes()
	if err != nil {
		return err
	}
	if scalar, err = i.cfg.Secrets.Encrypt(ctx, i.cfg.DB, "credential_key.private_key", 1, scalar); err != nil {
		return err
	}
	_, err = i.cfg.DB.ExecContext(ctx, statement, scalar)
	return err
}

// readKey returns the issuer's key, or nil if it has none yet.
func (i *Issuer) readKey(ctx context.Context) (*ecdsa.PrivateKey, error) {
	var scalar []byte
	err := i.cfg.DB.QueryRowContext(ctx, `SELECT private_key FROM credential_key`).Scan(&scalar)
	if errors.Is(err, sql.ErrNoRows) {
		return nil, nil
	}
	if err == nil {
		scalar, err = i.cfg.Secrets.Decrypt("credential_key.private_key", 1, scalar)
	}
	if err != nil {
		return nil, err
	}
	return ecdsa.ParseRawPrivateKey(elliptic.P256(), scalar)
}

func isCode(err error, code reason.Code) bool {
	c, ok := reason.CodeOf(err)
	return ok && c == code
}
