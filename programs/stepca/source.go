// Package stepca takes over a step-ca, and hands back to it. docs/guides/operator/moving.md is the guide.
//
// [Read] reads a STEPPATH into a [Source], and never changes it. [NewPlan] decides what Quorate will grant, which is
// never more than step-ca did. A [Takeover] fills a new installation, and [Import] repeats its import.
// [HandBack] is the only function that writes to step-ca's database.
//
// NewPlan does no I/O, and turns each provisioner into a credential and a template. The import reads a copy of
// step-ca's database. The import and the way back use the service's files and not its API, because neither CA serves
// clients meanwhile.
package stepca

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/smallstep/certificates/authority/config"
	"github.com/smallstep/certificates/authority/policy"
	casapi "github.com/smallstep/certificates/cas/apiv1"
	kmsapi "go.step.sm/crypto/kms/apiv1"
	"go.step.sm/crypto/kms/uri"

	"github.com/quorate-pki/quorate/ca/authority"
	"github.com/quorate-pki/quorate/ca/keystore"
	"github.com/quorate-pki/quorate/client/input"
)

// A Source is the configuration and the database of a step-ca at one moment.
type Source struct {
	Config *config.Config
	// Chain has the issuing CA first and the root last.
	Chain []*x509.Certificate
	// Key names the issuing CA's key as package keystore does. It may contain a PIN.
	Key string
	// Database says where the database was read, without a password. It is empty if step-ca has none.
	Database string

	Provisioners []Provisioner
	// Policy is the name policy, which applies to all provisioners. It may be nil.
	Policy *policy.X509PolicyOptions
	Records

	ca *authority.Authority // without its key; see Source.renewal
}

// A stepPath is the directory that "step path" prints.
type stepPath string

// Read reads the step-ca in a directory. It opens no key.
func Read(ctx context.Context, dir string) (*Source, error) {
	path := stepPath(dir)
	cfg, err := path.readConfig()
	if err != nil {
		return nil, err
	}
	s := &Source{Config: cfg}
	if s.Chain, err = path.readChain(cfg); err != nil {
		return nil, input.Usage(err)
	}
	if s.Key, err = path.keyName(cfg); err != nil {
		return nil, input.Usage(err)
	}
	list := cfg.AuthorityConfig.Provisioners
	rules := cfg.AuthorityConfig.Policy
	if cfg.DB != nil {
		database, err := path.openReadOnly(*cfg.DB)
		if err != nil {
			return nil, input.Usage(fmt.Errorf("opening step-ca's database: %w", err))
		}
		defer database.Close()
		s.Database = database.name
		if cfg.AuthorityConfig.EnableAdmin {
			list, rules, err = readAdministered(ctx, database, list)
			if err != nil {
				return nil, fmt.Errorf("reading step-ca's database %s: %w", s.Database, err)
			}
		}
		s.Records, err = readRecords(ctx, database)
		if err != nil {
			return nil, fmt.Errorf("reading step-ca's database %s: %w", s.Database, err)
		}
	}
	s.Policy = rules.GetX509Options()
	for _, p := range list {
		described, err := path.describe(p, cfg.AuthorityConfig.Claims)
		if err != nil {
			return nil, input.Usage(fmt.Errorf("provisioner %q: %w", p.GetName(), err))
		}
		s.Provisioners = append(s.Provisioners, described)
	}
	if err := s.prepareRenewals(); err != nil {
		return nil, input.Usage(err)
	}
	return s, nil
}

func (p stepPath) readConfig() (*config.Config, error) {
	file := filepath.Join(string(p), "config", "ca.json")
	cfg, err := config.LoadConfiguration(file)
	switch {
	case errors.Is(err, os.ErrNotExist):
		err = fmt.Errorf("%s does not exist; give the directory that \"step path\" prints for the CA's user", file)
	case err != nil:
	case strings.EqualFold(cfg.AuthorityConfig.DeploymentType, "linked"):
		err = fmt.Errorf("%s describes a linked CA, whose provisioners and certificates are at Smallstep; move it by files, as docs/guides/operator/moving.md shows", file)
	case !cfg.AuthorityConfig.Options.Is(casapi.SoftCAS):
		err = fmt.Errorf("%s describes a registration authority of the type %s; move the CA behind it instead", file,
			cfg.AuthorityConfig.Type)
	}
	if err != nil {
		return nil, input.Usage(err)
	}
	return cfg, nil
}

// find returns the location of a path in ca.json. The directory may have been copied from another machine or from a
// container, so find also looks there for the end of an absolute path that does not exist.
func (p stepPath) find(path string) string {
	if !filepath.IsAbs(path) {
		return filepath.Join(string(p), path)
	}
	missing := func(path string) bool {
		_, err := os.Stat(path)
		return errors.Is(err, os.ErrNotExist)
	}
	if !missing(path) {
		return path
	}
	rest := filepath.ToSlash(path)
	for strings.Contains(rest, "/") {
		_, rest, _ = strings.Cut(rest, "/")
		if moved := filepath.Join(string(p), rest); !missing(moved) {
			return moved
		}
	}
	return path
}

// readChain returns the intermediates, followed by the one of the roots that has signed them.
func (p stepPath) readChain(cfg *config.Config) ([]*x509.Certificate, error) {
	chain, err := input.ReadChain(p.find(cfg.IntermediateCert))
	if err != nil {
		return nil, err
	}
	top := chain[len(chain)-1]
	for _, file := range cfg.Root {
		roots, err := input.ReadChain(p.find(file))
		if err != nil {
			return nil, err
		}
		if slices.ContainsFunc(roots, top.Equal) {
			return chain, nil
		}
		for _, root := range roots {
			if top.CheckSignatureFrom(root) == nil {
				return append(chain, root), nil
			}
		}
	}
	return nil, fmt.Errorf("no root in ca.json has signed %q in %s", top.Subject, cfg.IntermediateCert)
}

// keyName joins the settings "key" and "kms".
func (p stepPath) keyName(cfg *config.Config) (string, error) {
	key := cfg.IntermediateKey
	kms := cmp.Or(cfg.KMS, new(kmsapi.Options))
	scheme, _, _ := strings.Cut(kms.URI, ":")
	switch kind := strings.ToLower(cmp.Or(string(kms.Type), scheme, "softkms")); {
	case kind == "pkcs11":
		return joinPKCS11(kms.URI, key, kms.Pin)
	case keystore.IsURI(key):
		return key, nil
	case kind == "softkms":
		return p.find(key), nil
	default:
		return kind + ":" + key, nil // The key store explains what to do.
	}
}

// joinPKCS11 returns one URI (RFC 7512) from that of a token, that of a key in it, and an optional PIN.
func joinPKCS11(token, key, pin string) (string, error) {
	// The parser's errors would quote the PIN.
	notURIs := errors.New("kms.uri and key in ca.json must both be pkcs11: URIs")
	t, err := uri.ParseWithScheme("pkcs11", token)
	if err != nil {
		return "", notURIs
	}
	k, err := uri.ParseWithScheme("pkcs11", key)
	if err != nil {
		return "", notURIs
	}
	name := "pkcs11:" + strings.TrimSuffix(t.Opaque, ";") + ";" + k.Opaque
	query := t.RawQuery
	if pin != "" && !t.Has("pin-value") && !t.Has("pin-source") {
		query = strings.TrimPrefix(query+"&pin-value="+url.QueryEscape(pin), "&")
	}
	return strings.TrimSuffix(name+"?"+query, "?"), nil
}
