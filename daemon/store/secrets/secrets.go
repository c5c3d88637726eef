// Package secrets encrypts the secrets in a service's database under a key that is in a file.
//
// A value is encrypted with AES-256-GCM and bound to its column and row, so that someone who can only write to the
// database can neither forge a value nor move it. It starts with the id of its key. The file may have several keys, and
// the database says which of them encrypts new values, so that all instances change to a new key together.
package secrets

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/reason"
)

// columns maps each encrypted column, as TABLE.COLUMN, to the column that identifies its row. An encrypted column has
// the type BYTEA and may be NULL. Encrypt refuses a column that is not listed here, because rotation would miss it.
func columns() map[string]string {
	return map[string]string{
		"secrets.secret": "name",

		"acme_bindings.secret":      "id",
		"enroll_credentials.secret": "id",

		"admins.list":                 "id",
		"credential_keys.private_key": "generation",
		"match_keys.seed":             "epoch",
		"match_membership.client_key": "id",
		"oidc_keys.jwks":              "generation",
		"oidc_subjects.secret":        "did",

		"scep_authorities.private_key": "serial",

		"webhook_events.body":    "id",
		"webhook_secrets.secret": "generation",
	}
}

// marker names the row of the table secrets whose key is the current one.
const marker = "current-key"

// Config configures a Store.
type Config struct {
	DB   *store.DB // from servicedb.Open
	File string    // from CreateFile; all instances that share DB need the same keys
}

// A Store encrypts and decrypts the secrets of one database. It is safe for concurrent use.
type Store struct {
	cfg  Config
	keys atomic.Pointer[[]key] // the file, as it was last read
}

// Open returns a store. It fails if the file lacks the database's current key. A new database gets the file's last key.
func Open(ctx context.Context, cfg Config) (*Store, error) {
	s := &Store{cfg: cfg}
	keys, err := s.reload()
	if err != nil {
		return nil, err
	}
	_, err = cfg.DB.ExecContext(ctx, `INSERT INTO secrets (name, secret) VALUES ($1, $2) ON CONFLICT DO NOTHING`,
		marker, keys[len(keys)-1].encrypt("secrets.secret", marker, nil))
	if err != nil {
		return nil, err
	}
	return s, s.Check(ctx)
}

// Verify is like Open, but changes nothing. If cfg.DB is nil, it checks only the file.
func Verify(ctx context.Context, cfg Config) error {
	s := &Store{cfg: cfg}
	if _, err := s.reload(); err != nil {
		return err
	}
	if cfg.DB == nil {
		return nil
	}
	return s.Check(ctx)
}

func (s *Store) reload() ([]key, error) {
	keys, err := readFile(s.cfg.File)
	if err != nil {
		return nil, err
	}
	s.keys.Store(&keys)
	return keys, nil
}

// Check reads the file again, and fails if it lacks the database's current key.
func (s *Store) Check(ctx context.Context) error {
	if _, err := s.reload(); err != nil {
		return err
	}
	_, err := s.current(ctx, s.cfg.DB)
	return err
}

// current returns the key that encrypts new values.
func (s *Store) current(ctx context.Context, q store.Querier) (key, error) {
	rows, err := store.Collect(ctx, q, store.Single[[]byte], `SELECT secret FROM secrets WHERE name = $1`, marker)
	if err != nil {
		return key{}, err
	}
	if len(rows) == 0 {
		return key{}, errors.New("the database no longer names its current key; restart the service")
	}
	return s.keyOf(rows[0])
}

// keyOf returns the key of an encrypted value. It reads the file again if it does not know the key.
func (s *Store) keyOf(value []byte) (key, error) {
	if len(value) < idSize {
		return key{}, errors.New("the value is not encrypted")
	}
	if k, ok := find(*s.keys.Load(), value); ok {
		return k, nil
	}
	keys, err := s.reload()
	if err != nil {
		return key{}, err
	}
	k, ok := find(keys, value)
	if !ok {
		return key{}, reason.New(reason.SecretKeyMissing, "the database has secrets under the key %x, which is not in %s",
			value[:idSize], s.cfg.File)
	}
	return k, nil
}

// Encrypt returns the value to store in a column, named as TABLE.COLUMN. row is the row's id, as a string or an
// integer. q is the database, or the caller's transaction if it has one.
func (s *Store) Encrypt(ctx context.Context, q store.Querier, column string, row any, secret []byte) ([]byte, error) {
	if columns()[column] == "" {
		return nil, fmt.Errorf("package secrets does not list the column %s", column)
	}
	k, err := s.current(ctx, q)
	if err != nil {
		return nil, fmt.Errorf("encrypting %s: %w", column, err)
	}
	return k.encrypt(column, row, secret), nil
}

// Decrypt reverses Encrypt. It does not use the database. Its error has no reason code, because no client is at fault.
func (s *Store) Decrypt(column string, row any, value []byte) (secret []byte, err error) {
	k, err := s.keyOf(value)
	if err != nil {
		return nil, fmt.Errorf("decrypting %s: %v", column, err)
	}
	secret, err = k.aead.Open(nil, nil, value[idSize:], binding(column, row))
	if err != nil {
		return nil, fmt.Errorf("decrypting %s: %v", column, err)
	}
	return secret, nil
}

// Key returns a random key of 32 bytes that all instances of a service share. The first caller creates it.
func (s *Store) Key(ctx context.Context, name string) ([]byte, error) {
	for {
		var value []byte
		found, err := store.Found(s.cfg.DB.QueryRowContext(ctx, `SELECT secret FROM secrets WHERE name = $1`, name),
			&value)
		if err != nil {
			return nil, fmt.Errorf("loading the secret %s: %w", name, err)
		}
		if found {
			return s.Decrypt("secrets.secret", name, value)
		}
		if err := s.createKey(ctx, name); err != nil {
			return nil, fmt.Errorf("loading the secret %s: %w", name, err)
		}
	}
}

// createKey stores a random key under a name, unless another instance has done so.
func (s *Store) createKey(ctx context.Context, name string) error {
	value, err := s.Encrypt(ctx, s.cfg.DB, "secrets.secret", name, randomKey())
	if err != nil {
		return err
	}
	_, err = s.cfg.DB.ExecContext(ctx,
		`INSERT INTO secrets (name, secret) VALUES ($1, $2) ON CONFLICT DO NOTHING`, name, value)
	return err
}

// DeleteKey makes the next call of Key create a new key.
func (s *Store) DeleteKey(ctx context.Context, name string) error {
	_, err := s.cfg.DB.ExecContext(ctx, `DELETE FROM secrets WHERE name = $1`, name)
	return err
}
