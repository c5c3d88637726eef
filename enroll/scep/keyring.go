package scep

import (
	"context"
	"crypto"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/daemon/store/secrets"
	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/internal/wallclock"
)

const (
	// raValidity is the lifetime of an RA's certificate. A new RA takes over after half of it.
	raValidity = 90 * 24 * time.Hour
	raKeyBits  = 3072
	keyColumn  = "scep_authorities.private_key"
)

// An RA is a registration authority. It decrypts requests and signs responses, and cannot issue certificates.
type RA struct {
	Certificate *x509.Certificate
	Key         *rsa.PrivateKey
}

// A Signer is an issuing CA. An *authority.Authority is one.
type Signer interface {
	Chain() []*x509.Certificate
	SignRA(key crypto.PublicKey, validity time.Duration) (*x509.Certificate, error)
}

// KeyringConfig configures a Keyring. All fields are required.
type KeyringConfig struct {
	DB      *store.DB // from servicedb.Open
	Secrets *secrets.Store
	CA      func() Signer // returns the default issuing CA
	Now     func() time.Time
}

// A Keyring keeps the RAs in the database, so that any instance of a service can decrypt any request. It is safe for
// concurrent use.
type Keyring struct {
	cfg KeyringConfig

	mu sync.Mutex
	// kept after a failure, because anyone can cause another attempt and keys are slow to generate
	unused *rsa.PrivateKey
}

// NewKeyring returns a keyring. It creates no RA until one is needed.
func NewKeyring(cfg KeyringConfig) *Keyring { return &Keyring{cfg: cfg} }

// RAs implements [Config.RAs]. It creates an RA if the default CA has none in the first half of its lifetime. Two
// instances may both do that. Both RAs then work, and all instances hand out the same one afterwards.
func (k *Keyring) RAs(ctx context.Context) ([]RA, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	ca := k.cfg.CA()
	now := k.cfg.Now()
	ras, err := k.load(ctx, now)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(ras, func(ra RA) bool {
		firstHalf := wallclock.Term{Start: ra.Certificate.NotBefore, Length: raValidity / 2}
		return !firstHalf.Over(now) && ra.Certificate.CheckSignatureFrom(ca.Chain()[0]) == nil
	})
	if i >= 0 {
		ras[0], ras[i] = ras[i], ras[0]
		return ras, nil
	}
	ra, err := k.create(context.WithoutCancel(ctx), ca, now)
	if err != nil {
		return nil, fmt.Errorf("creating the SCEP RA: %w", err)
	}
	return append([]RA{ra}, ras...), nil
}

// load returns the RAs that have not expired, newest first.
func (k *Keyring) load(ctx context.Context, now time.Time) ([]RA, error) {
	type row struct {
		serial    string
		cert, key []byte
	}
	rows, err := store.Collect(ctx, k.cfg.DB, func(r *row) []any { return []any{&r.serial, &r.cert, &r.key} },
		`SELECT serial, certificate, private_key FROM scep_authorities WHERE not_after > $1
			ORDER BY not_after DESC, serial`,
		now.UnixMilli())
	if err != nil {
		return nil, fmt.Errorf("%w: %v", enroll.ErrUnavailable, err)
	}
	ras := make([]RA, len(rows))
	for i, r := range rows {
		ras[i], err = k.decode(r.serial, r.cert, r.key)
		if err != nil {
			return nil, fmt.Errorf("reading the SCEP RA %s: %w", r.serial, err)
		}
	}
	return ras, nil
}

// decode returns the RA of a row of scep_authorities.
func (k *Keyring) decode(serial string, certificate, encryptedKey []byte) (RA, error) {
	der, err := k.cfg.Secrets.Decrypt(keyColumn, serial, encryptedKey)
	if err != nil {
		return RA{}, err
	}
	key, err := x509.ParsePKCS1PrivateKey(der)
	if err != nil {
		return RA{}, err
	}
	cert, err := x509.ParseCertificate(certificate)
	if err != nil {
		return RA{}, err
	}
	if !key.PublicKey.Equal(cert.PublicKey) {
		return RA{}, errors.New("its certificate is for another key")
	}
	return RA{Certificate: cert, Key: key}, nil
}

// create stores a new RA and deletes those that have expired. The caller must hold k.mu.
func (k *Keyring) create(ctx context.Context, ca Signer, now time.Time) (ra RA, err error) {
	if k.unused == nil {
		if k.unused, err = rsa.GenerateKey(rand.Reader, raKeyBits); err != nil {
			return RA{}, err
		}
	}
	if ra.Certificate, err = ca.SignRA(k.unused.Public(), raValidity); err != nil {
		return RA{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	serial := ra.Certificate.SerialNumber.Text(16)
	key, err := k.cfg.Secrets.Encrypt(ctx, k.cfg.DB, keyColumn, serial, x509.MarshalPKCS1PrivateKey(k.unused))
	if err != nil {
		return RA{}, err
	}
	if _, err := k.cfg.DB.ExecContext(ctx, `DELETE FROM scep_authorities WHERE not_after <= $1`,
		now.UnixMilli()); err != nil {
		return RA{}, err
	}
	ra.Key = k.unused
	k.unused = nil
	_, err = k.cfg.DB.ExecContext(ctx, `INSERT INTO scep_authorities (serial, certificate, private_key, not_after)
		VALUES ($1, $2, $3, $4)`, serial, ra.Certificate.Raw, key, ra.Certificate.NotAfter.UnixMilli())
	return ra, err
}

// Discard deletes all RAs, after their keys have leaked. Clients must then fetch the new RA with GetCACert.
func (k *Keyring) Discard(ctx context.Context) error {
	_, err := k.cfg.DB.ExecContext(ctx, `DELETE FROM scep_authorities`)
	return store.Wrap("deleting the SCEP keys", err)
}
