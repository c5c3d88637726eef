package operator

import (
	"context"
	"crypto"
	"crypto/x509"
	"errors"
	"io/fs"
	"net/url"
	"time"

	"github.com/quorate-pki/quorate/ca/authority"
	"github.com/quorate-pki/quorate/ca/keystore"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/daemon/store/secrets"
	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/programs/operator/accounts"
)

// EnsureKey opens a key by its path or KMS URI, and generates a P-256 key if it does not exist.
func EnsureKey(name string) (crypto.Signer, error) {
	if key, err := keystore.Open(name); err == nil {
		return key, nil
	}
	key, err := keystore.Create(name, profile.P256)
	if errors.Is(err, fs.ErrExist) {
		return keystore.Open(name)
	}
	return key, err
}

// CheckIssuer checks that a chain belongs to a key and is valid now,
// and that its constraints permit the service's TLS certificate.
func CheckIssuer(cfg *Config, chain []*x509.Certificate, key crypto.Signer, now func() time.Time) error {
	if err := authority.CheckChain(chain, key.Public(), now()); err != nil {
		return err
	}
	a, err := newAuthority(cfg, chain, key, nil, now)
	if err != nil {
		return err
	}
	u, _ := url.Parse(cfg.HTTPS.URL) // Config.Check has parsed it.
	_, _, err = signListener(a, []string{u.Hostname()})
	return err
}

// CheckRequest checks that parents[0] can sign a request for an issuing CA, in DER, and that CheckIssuer would accept
// the result. It needs only the requester's key.
func CheckRequest(cfg *Config, der []byte, key crypto.Signer, parents []*x509.Certificate, now func() time.Time) error {
	csr, err := x509.ParseCertificateRequest(der)
	if err != nil {
		return err
	}
	chain, err := authority.TryRequest(csr, parents, now())
	if err != nil {
		return err
	}
	return CheckIssuer(cfg, chain, key, now)
}

// AddFirstAdmin creates the database of a new service with the admin "admin", who has all roles. It returns their admin
// file.
func AddFirstAdmin(ctx context.Context, cfg *Config, now func() time.Time) (admin.File, error) {
	return resetAdmin(ctx, cfg, "admin.add", "admin", now)
}

// AddFirstCredential adds an enrolment credential to the database of a service that has not run yet, and returns it
// with its secret. The caller must choose names in the operator's namespaces, because no CA checks them here.
func AddFirstCredential(
	ctx context.Context, cfg *Config, settings enroll.CredentialSettings, now func() time.Time,
) (credential *enroll.Credential, _ error) {
	event := audittrail.Event{Action: "enrolment-credential.add"}
	err := Locally(ctx, cfg, now, event, func(d Database) (err error) {
		if credential, err = d.Credentials.Add(ctx, settings); err != nil {
			return err
		}
		d.event.Target = "credential:" + credential.ID
		d.event.Detail = describeSettings(credential.CredentialSettings)
		return nil
	})
	return credential, err
}

// A Database is a service's database, as a command with the service's files has it.
type Database struct {
	DB      *store.DB
	Secrets *secrets.Store
	// Credentials does not check names against the operator's namespaces, which only the ledger has.
	Credentials *enroll.Credentials

	event *audittrail.Event // the change can complete it before its result is recorded
}

// Locally opens a service's database for a change, whether or not the service runs. It records the event in the audit
// trail.
func Locally(
	ctx context.Context, cfg *Config, now func() time.Time, event audittrail.Event, change func(Database) error,
) error {
	return locally(ctx, cfg, now, &event, func(c accounts.Config) error {
		return change(Database{c.DB, c.Secrets, enroll.NewCredentials(enroll.CredentialsConfig{
			DB:         c.DB,
			Secrets:    c.Secrets,
			CheckNames: func(context.Context, string, enroll.Names) error { return nil },
			Hosts:      cfg.Hosts,
			Now:        now,
		}), &event})
	})
}
