package operator

import (
	"bytes"
	"cmp"
	"context"
	"crypto"
	"crypto/x509"
	"database/sql"
	"encoding/pem"
	"fmt"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/authority"
	"github.com/quorate-pki/quorate/ca/keystore"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/daemon/store/servicedb"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/operator/signin"
)

// CheckForBackup checks the files that the service needs after a restore. Unlike [Config.CheckFiles], it also checks
// the keys of the issuers in the database, and opens no key that needs a module, an agent or a passphrase. A nightly
// job often has none of those.
func (c *Config) CheckForBackup(ctx context.Context, now time.Time) error {
	if err := c.checkIssuerKeys(ctx, now); err != nil {
		return err
	}
	for _, name := range []string{c.Ledger.ServiceKey, c.Admin.Key} {
		if _, _, err := openPlainKey(c.Path(name)); err != nil {
			return err
		}
	}
	if err := c.checkDatabase(); err != nil {
		return fmt.Errorf("checking %s against the database: %w", c.Path(c.SecretKey), err)
	}
	if _, err := openPolicy(c, nil, func() time.Time { return now }, nil); err != nil {
		return err
	}
	if !slices.Contains(c.Disabled, "login") {
		if err := signin.CheckFiles(c.Components["login"], c.Path); err != nil {
			return err
		}
	}
	return c.Settings.CheckFiles()
}

// checkIssuerKeys checks the key of the configured issuer, and of each other one that is neither retired nor expired.
func (c *Config) checkIssuerKeys(ctx context.Context, now time.Time) error {
	configured, err := input.ReadChain(c.Path(c.CA.Chain))
	if err != nil {
		return err
	}
	err = authority.CheckChain(configured, configured[0].PublicKey, authority.NearestValid(configured, now))
	if err != nil {
		return fmt.Errorf("%s: %w", c.Path(c.CA.Chain), err)
	}
	if err := checkKeyOf(configured[0], c.Path(c.CA.Key)); err != nil {
		return fmt.Errorf("the issuer in %s: %w", c.Path(c.CA.Chain), err)
	}
	type issuer struct {
		id, key string
		chain   []byte
	}
	database := cmp.Or(c.SQLite(), "PostgreSQL")
	var others []issuer
	err = servicedb.Read(c.databaseSource(), func(db *sql.DB) (err error) {
		others, err = store.Collect(ctx, db, func(i *issuer) []any { return []any{&i.id, &i.key, &i.chain} },
			`SELECT id, key_name, chain FROM issuers WHERE retired = 0 AND key_name <> '' AND id <> $1`,
			ca.ID(configured[0]))
		return err
	})
	if err != nil {
		return fmt.Errorf("reading the issuers in %s: %w", database, err)
	}
	for _, i := range others {
		chain, _ := x509.ParseCertificates(i.chain)
		if len(chain) == 0 {
			return fmt.Errorf("the chain of the issuer %s in the database is damaged", i.id)
		}
		if now.After(chain[0].NotAfter) {
			continue
		}
		if err := checkKeyOf(chain[0], c.Path(i.key)); err != nil {
			return fmt.Errorf("the issuer %s in %s, which is not retired: %w", i.id, database, err)
		}
	}
	return nil
}

func checkKeyOf(cert *x509.Certificate, name string) error {
	key, plain, err := openPlainKey(name)
	if err != nil {
		return err
	}
	if !plain {
		return nil
	}
	spki, err := ca.SPKI(key.Public())
	if err != nil {
		return err
	}
	if !bytes.Equal(spki, cert.RawSubjectPublicKeyInfo) {
		return fmt.Errorf("%s is not its key", keystore.Redact(name))
	}
	return nil
}

// CheckServiceKey checks that the service key has one of the ids, unless it needs a module, an agent or a passphrase.
func (c *Config) CheckServiceKey(registered map[ledger.Hash]bool) error {
	name := c.Path(c.Ledger.ServiceKey)
	key, plain, err := openPlainKey(name)
	if err != nil {
		return err
	}
	if !plain {
		return nil
	}
	spki, err := ca.SPKI(key.Public())
	if err != nil {
		return err
	}
	if !registered[ledger.Sum(spki)] {
		return fmt.Errorf("%s is not a key that the log has registered", keystore.Redact(name))
	}
	return nil
}

// openPlainKey opens a key. If that needs a module, an agent or a passphrase, plain is false and the key stays closed.
func openPlainKey(name string) (key crypto.Signer, plain bool, err error) {
	if keystore.IsExternal(name) || keystore.Reference(name) != "" {
		return nil, false, nil
	}
	data, _ := input.ReadSmall(name, 1<<20) // Opening the key reports the failure.
	block, _ := pem.Decode(data)
	if block != nil && (block.Type == "ENCRYPTED PRIVATE KEY" || block.Headers["Proc-Type"] == "4,ENCRYPTED") {
		return nil, false, nil
	}
	key, err = keystore.Open(name)
	return key, true, err
}
