package operator

import (
	"cmp"
	"context"
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"database/sql"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"time"

	"github.com/quorate-pki/quorate/ca/authority"
	"github.com/quorate-pki/quorate/ca/keystore"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/daemon/store/secrets"
	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/operator/accounts"
	"github.com/quorate-pki/quorate/programs/operator/component"
)

const (
	defaultShards   = 16
	maxOrganisation = 53 // characters, so that a CA's common name stays within 64
)

// InitConfig describes a service to create. Paths are relative to the working directory.
type InitConfig struct {
	// Dir receives the files. It must not have a configuration yet.
	Dir string
	// Organisation is the operator's short name, and Admins are as many of its admin keys as it requires.
	Organisation string
	Admins       []ledger.Signer
	// Offer, if not nil, receives the registrations that the ledger lacks, instead of Admins signing and submitting
	// them. Init stops if it returns an error. Once they are on the ledger, Init can be repeated without Admins.
	Offer func(c *client.Client, operator ledger.OrgID, bodies [][]byte) error
	// Nodes are the URLs of the nodes, and Policy is the path of the trust policy, which is copied to Dir.
	Nodes  []string
	Policy string

	HTTPS, HTTP component.Endpoint

	// The fields below are optional.

	// State is a directory within Dir, which must exist. It receives all files but RootName and the root's key.
	State string
	// Admin is the listener of the admin API. The default is DefaultAdminAddress.
	Admin component.Endpoint
	// FirstAdmin names the admin who gets all roles and the file AdminName. The default is "admin".
	FirstAdmin string
	// RootKey, CAKey and ServiceKey are paths or KMS URIs. A key that does not exist is generated. The defaults are
	// root.key, ca.key and service.key in Dir.
	RootKey, CAKey, ServiceKey string
	// Chain is a PEM file with the issuing CA's certificate from an existing CA, followed by its issuers up to the
	// root. See WriteCSR. If it is empty, Init creates a root.
	Chain string
	// Database is a postgres:// URL or an SQLite file in Dir. The default is service.db.
	Database string
	// DeviceDomain is the subdomain for devices. The default is "devices." and the operator's first DNS namespace.
	DeviceDomain string
	Country      string
	Now          func() time.Time
}

// Init creates a service: its keys, its CA certificates, their registration on the ledger, the admin file and the
// configuration. It writes the configuration last and reuses whatever exists, so it can be repeated after a failure.
func Init(ctx context.Context, ic InitConfig) (*Config, error) {
	cfg, file, err := SetUp(ctx, ic)
	if err != nil {
		return nil, err
	}
	if err := file.Write(cfg.Path(AdminName)); err != nil {
		return nil, err
	}
	return cfg, cfg.Save()
}

// SetUp is like [Init], but returns the configuration and the admin file instead of writing them.
func SetUp(ctx context.Context, ic InitConfig) (*Config, admin.File, error) {
	in, err := beginInit(ctx, ic)
	if err == nil {
		err = in.createCA(ctx)
	}
	if err != nil {
		return nil, admin.File{}, err
	}
	file, err := in.finish(ctx)
	return in.cfg, file, err
}

// createCA creates the CA certificates and the service key, and registers them.
func (in *initializer) createCA(ctx context.Context) error {
	if err := in.cfg.Check(); err != nil {
		return input.Usage(err)
	}
	if len(in.Admins) > 0 && in.Offer == nil { // Fail before any key is generated.
		if err := in.registrar.checkAdmins(ctx); err != nil {
			return err
		}
	}
	caKey, err := in.issuingKey()
	if err != nil {
		return input.Usage(err)
	}
	chain, err := in.chain(caKey)
	if err != nil {
		return err
	}
	if err := CheckIssuer(in.cfg, chain, caKey, in.Now); err != nil {
		return input.Usage(err)
	}
	serviceKey, err := in.key(in.cfg.Ledger.ServiceKey)
	if err != nil {
		return err
	}
	root := EncodeChain(chain[len(chain)-1])
	if err := errors.Join(durable.WriteFile(in.cfg.Path(RootName), root, 0o644),
		durable.WriteFile(in.cfg.StatePath(ChainName), EncodeChain(chain...), 0o644)); err != nil {
		return err
	}
	return in.registrar.register(ctx, chain[0], caKey, serviceKey)
}

// WriteCSR is the first half of Init for an operator that has a CA already. It generates the issuing CA's key and
// writes a certificate request to CSRName in Dir. It needs neither Admins nor the endpoints.
func WriteCSR(ctx context.Context, ic InitConfig) error {
	in, err := beginInit(ctx, ic)
	if err != nil {
		return err
	}
	key, err := in.key(in.cfg.CA.Key)
	if err != nil {
		return err
	}
	der, err := authority.NewCSR(in.caConfig(key, "Issuing CA", 0))
	if err != nil {
		return input.Usage(err)
	}
	return durable.WriteFile(in.cfg.Path(CSRName),
		pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: der}), 0o644)
}

// An initializer is an Init in progress.
type initializer struct {
	InitConfig
	cfg       *Config
	registrar *registrar
}

// beginInit reads the operator's records from the ledger and drafts the configuration. It writes nothing.
func beginInit(ctx context.Context, ic InitConfig) (*initializer, error) {
	if ic.Now == nil {
		ic.Now = time.Now
	}
	for _, name := range []*string{&ic.Dir, &ic.Policy, &ic.RootKey, &ic.CAKey, &ic.ServiceKey} {
		if *name == "" || keystore.IsURI(*name) {
			continue
		}
		var err error
		if *name, err = filepath.Abs(*name); err != nil {
			return nil, err
		}
	}
	state := func(name string) string { return path.Join(ic.State, name) }
	cfg := &Config{
		Settings: daemon.Settings{Dir: ic.Dir},
		State:    ic.State,
		HTTPS:    ic.HTTPS,
		HTTP:     ic.HTTP,
		Admin: AdminConfig{
			Endpoint: cmp.Or(ic.Admin,
				component.Endpoint{Listen: DefaultAdminAddress, URL: "https://" + DefaultAdminAddress}),
			Key: state("admin-tls.key"),
		},
		Database:  cmp.Or(ic.Database, state("service.db")),
		SecretKey: state(SecretKeyName),
		Ledger: LedgerConfig{
			Nodes:      ic.Nodes,
			Policy:     state("policy"),
			ServiceKey: cmp.Or(ic.ServiceKey, state("service.key")),
		},
		CA: CAConfig{
			Chain:     state(ChainName),
			Key:       cmp.Or(ic.CAKey, state(CAKeyName)),
			Country:   ic.Country,
			CRLShards: defaultShards,
		},
	}
	cfg.Audit.Trail = rand.Text()[:12]
	if _, err := os.Stat(cfg.Path(ConfigName)); err == nil {
		return nil, input.Usage(fmt.Errorf("%s exists already; run quorate serve with it, or choose another directory",
			cfg.Path(ConfigName)))
	}
	c, err := LedgerClient(ic.Nodes, ic.Policy, nil, ic.Now)
	if err != nil {
		return nil, input.Usage(err)
	}
	r, err := newRegistrar(ctx, c, ic)
	if err != nil {
		return nil, err
	}
	if r.org.QuotaDay == 0 || r.org.QuotaTotal == 0 {
		return nil, input.Usage(fmt.Errorf("%s has a quota of %d certificates per day and %d in total, so its service "+
			"could issue none; raise it with quorate org update --quota-day N --quota-total N",
			r.org.Name, r.org.QuotaDay, r.org.QuotaTotal))
	}
	cfg.Organisation = OrganisationConfig{Name: r.org.Name, ID: r.org.ID.String()}
	cfg.CA.Organisation = r.org.LegalName
	if n := len([]rune(r.org.LegalName)); n == 0 || n > maxOrganisation {
		cfg.CA.Organisation = r.org.Name
	}
	cfg.CA.HomeDomain = homeDomain(r.namespaces, r.org.ID)
	if cfg.CA.DeviceDomain, err = r.deviceDomain(ic.DeviceDomain); err != nil {
		return nil, input.Usage(err)
	}
	return &initializer{ic, cfg, r}, nil
}

// key opens a key, and generates it if it does not exist.
func (in *initializer) key(name string) (crypto.Signer, error) {
	if err := os.MkdirAll(in.Dir, 0o700); err != nil {
		return nil, err
	}
	return EnsureKey(in.cfg.Path(name))
}

// issuingKey opens the issuing CA's key. It generates none for a given chain, which a new key could not match.
func (in *initializer) issuingKey() (crypto.Signer, error) {
	if in.Chain == "" {
		return in.key(in.cfg.CA.Key)
	}
	if err := os.MkdirAll(in.Dir, 0o700); err != nil {
		return nil, err
	}
	return keystore.Open(in.cfg.Path(in.cfg.CA.Key))
}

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

// chain returns the given chain, the one from an earlier attempt, or a new root and issuing CA.
func (in *initializer) chain(caKey crypto.Signer) ([]*x509.Certificate, error) {
	if in.Chain != "" {
		return input.ReadChain(in.Chain)
	}
	if _, err := os.Stat(in.cfg.StatePath(ChainName)); err == nil {
		return input.ReadChain(in.cfg.StatePath(ChainName))
	}
	if _, err := os.Stat(in.cfg.Path(CSRName)); err == nil {
		return nil, input.Usage(fmt.Errorf("%s is waiting for its certificate; pass that with --chain, "+
			"or delete the request",
			in.cfg.Path(CSRName)))
	}
	rootKey, err := in.key(cmp.Or(in.RootKey, "root.key"))
	if err != nil {
		return nil, err
	}
	root, err := authority.NewRoot(in.caConfig(rootKey, "Root CA", authority.RootValidity))
	if err != nil {
		return nil, input.Usage(err)
	}
	issuer, err := authority.NewIssuingCA(in.caConfig(caKey, "Issuing CA", authority.IssuerValidity), root, rootKey)
	if err != nil {
		return nil, input.Usage(err)
	}
	list, err := authority.Root{Certificate: root, Key: rootKey}.SignCRL(nil, nil, 0, in.Now(),
		authority.RootCRLValidity)
	if err != nil {
		return nil, err
	}
	return []*x509.Certificate{issuer, root}, durable.WriteFile(in.cfg.StatePath(RootCRLName), EncodeCRL(list), 0o644)
}

// CheckIssuer checks that a chain belongs to a key and is valid now,
// and that its constraints permit the service's TLS certificate.
func CheckIssuer(cfg *Config, chain []*x509.Certificate, key crypto.Signer, now func() time.Time) error {
	if err := authority.CheckChain(chain, key.Public(), now()); err != nil {
		return err
	}
	a, err := newAuthority(cfg, chain, key, nil, now)
	if err == nil {
		u, _ := url.Parse(cfg.HTTPS.URL) // Config.Check has parsed it.
		_, _, err = signListener(a, []string{u.Hostname()})
	}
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

func (in *initializer) caConfig(key crypto.Signer, kind string, validity time.Duration) authority.CAConfig {
	return authority.CAConfig{
		Key:          key,
		CommonName:   in.cfg.CA.Organisation + " " + kind,
		Organization: in.cfg.CA.Organisation,
		Country:      in.Country,
		Now:          in.Now(),
		Validity:     validity,
		BaseURL:      in.HTTP.URL,
	}
}

// finish writes the trust policy, and creates the database with its first admin.
func (in *initializer) finish(ctx context.Context) (file admin.File, _ error) {
	policy, err := input.ReadPolicy(in.Policy) // Formatting it again drops comments, which nothing checks.
	if err != nil {
		return file, err
	}
	if err := durable.WriteFile(in.cfg.Path(in.cfg.Ledger.Policy), policy.Format(), 0o644); err != nil {
		return file, err
	}
	if err := secrets.CreateFile(in.cfg.Path(in.cfg.SecretKey)); err != nil && !errors.Is(err, fs.ErrExist) {
		return file, err
	}
	if _, err := in.key(in.cfg.Admin.Key); err != nil {
		return file, err
	}
	file, err = resetAdmin(ctx, in.cfg, "admin.add", cmp.Or(in.FirstAdmin, "admin"), in.Now)
	if err != nil {
		return file, fmt.Errorf("creating the first admin: %w", err)
	}
	return file, nil
}

// AddFirstCredential adds an enrolment credential to the database of a service that has not run yet, and returns it
// with its secret. The caller must choose names in the operator's namespaces, because no CA checks them here.
func AddFirstCredential(
	ctx context.Context, cfg *Config, settings enroll.CredentialSettings, now func() time.Time,
) (credential *enroll.Credential, _ error) {
	event := audittrail.Event{Action: "enrolment-credential.add"}
	err := Locally(ctx, cfg, now, event, func(d Database) (err error) {
		if credential, err = d.Credentials.Add(ctx, settings); err == nil {
			d.event.Target = "credential:" + credential.ID
			d.event.Detail = describeSettings(credential.CredentialSettings)
		}
		return err
	})
	return credential, err
}

// A Database is a service's database, as a command with the service's files has it.
type Database struct {
	DB      *sql.DB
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
