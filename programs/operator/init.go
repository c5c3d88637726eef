package operator

import (
	"cmp"
	"context"
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"time"

	"github.com/quorate-pki/quorate/ca/authority"
	"github.com/quorate-pki/quorate/ca/keystore"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/daemon/store/secrets"
	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/operator/component"
	"github.com/quorate-pki/quorate/programs/operator/issuers"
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
	in, err := beginInit(ctx, ic)
	if err != nil {
		return nil, err
	}
	if err := in.cfg.Check(); err != nil {
		return nil, input.Usage(err)
	}
	if len(ic.Admins) > 0 && ic.Offer == nil { // Fail before any key is generated.
		if err := in.registrar.checkAdmins(); err != nil {
			return nil, err
		}
	}
	caKey, err := in.key(in.cfg.CA.Key)
	if err != nil {
		return nil, err
	}
	chain, err := in.chain(caKey)
	if err != nil {
		return nil, err
	}
	if err := CheckIssuer(in.cfg, chain, caKey, in.Now); err != nil {
		return nil, input.Usage(err)
	}
	serviceKey, err := in.key(in.cfg.Ledger.ServiceKey)
	if err != nil {
		return nil, err
	}
	root := EncodeChain(chain[len(chain)-1])
	if err := errors.Join(durable.WriteFile(in.cfg.Path(RootName), root, 0o644),
		durable.WriteFile(in.cfg.Path(ChainName), EncodeChain(chain...), 0o644)); err != nil {
		return nil, err
	}
	if err := in.registrar.register(ctx, chain[0], caKey, serviceKey); err != nil {
		return nil, err
	}
	return in.cfg, in.finish(ctx)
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
	cfg := &Config{
		Settings: daemon.Settings{Dir: ic.Dir},
		HTTPS:    ic.HTTPS,
		HTTP:     ic.HTTP,
		Admin: AdminConfig{cmp.Or(ic.Admin,
			component.Endpoint{Listen: DefaultAdminAddress, URL: "https://" + DefaultAdminAddress}), "admin-tls.key"},
		Database:  cmp.Or(ic.Database, "service.db"),
		SecretKey: SecretKeyName,
		Ledger:    LedgerConfig{Nodes: ic.Nodes, Policy: ic.Policy, ServiceKey: cmp.Or(ic.ServiceKey, "service.key")},
		CA: CAConfig{
			Chain:     ChainName,
			Key:       cmp.Or(ic.CAKey, "ca.key"),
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
	cfg.Organisation = OrganisationConfig{Name: r.org.Name, ID: r.org.ID.String()}
	cfg.CA.Organisation = r.org.LegalName
	if n := len([]rune(r.org.LegalName)); n == 0 || n > maxOrganisation {
		cfg.CA.Organisation = r.org.Name
	}
	cfg.CA.HomeDomain = r.homeDomain()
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
	if _, err := os.Stat(in.cfg.Path(ChainName)); err == nil {
		return input.ReadChain(in.cfg.Path(ChainName))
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
	return []*x509.Certificate{issuer, root}, durable.WriteFile(in.cfg.Path(RootCRLName), EncodeCRL(list), 0o644)
}

// CheckIssuer checks that a chain belongs to a key and is valid now,
// and that its constraints permit the service's TLS certificate.
func CheckIssuer(cfg *Config, chain []*x509.Certificate, key crypto.Signer, now func() time.Time) error {
	if err := authority.CheckChain(chain, key.Public(), now()); err != nil {
		return err
	}
	a, err := newAuthority(cfg, chain, key, now)
	if err == nil {
		u, _ := url.Parse(cfg.HTTPS.URL) // Config.Check has parsed it.
		_, err = new(listenerCertificate).sign(&issuers.Issuer{Authority: a}, []string{u.Hostname()})
	}
	return err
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

// finish writes the trust policy, creates the database with its first admin, and writes the configuration.
func (in *initializer) finish(ctx context.Context) error {
	policy, err := input.ReadPolicy(in.Policy) // Formatting it again drops comments, which nothing checks.
	if err != nil {
		return err
	}
	in.cfg.Ledger.Policy = "policy"
	if err := durable.WriteFile(in.cfg.Path(in.cfg.Ledger.Policy), policy.Format(), 0o644); err != nil {
		return err
	}
	if err := secrets.CreateFile(in.cfg.Path(in.cfg.SecretKey)); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	if _, err := in.key(in.cfg.Admin.Key); err != nil {
		return err
	}
	file, err := resetAdmin(ctx, in.cfg, "admin.add", cmp.Or(in.FirstAdmin, "admin"), in.Now)
	if err != nil {
		return fmt.Errorf("creating the first admin: %w", err)
	}
	if err := file.Write(in.cfg.Path(AdminName)); err != nil {
		return err
	}
	return in.cfg.Save()
}
