package installation

import (
	"cmp"
	"crypto"
	"crypto/rsa"
	"crypto/x509"
	"errors"
	"path/filepath"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/authority"
	"github.com/quorate-pki/quorate/ca/keystore"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
	"github.com/quorate-pki/quorate/programs/operator"
)

// CA says where the root and the issuing CA of a new service come from. With the zero value, both are generated, and
// their keys are the files RootKey and CAKeyFile.
type CA struct {
	// RootKey and CAKey are paths or KMS URIs. A key that does not exist is generated.
	RootKey, CAKey string
	// Chain is an existing issuing CA, followed by its issuers up to the root. The service then gets no new CA, and
	// needs no root key. CAKey must name the issuing CA's key. A key file, which may be encrypted, is copied to
	// CAKeyFile without a passphrase. A key in a PKCS#11 module or an SSH agent stays there.
	Chain []*x509.Certificate
	// CASigner is the key of Chain, if the caller has opened it. CAKey is then needed only for a key outside the
	// process.
	CASigner crypto.Signer
}

// Open checks the fields, and makes the keys' paths absolute. It opens the key of an existing CA, and checks it against
// the chain. service says whether the folder will have a service.
func (c *CA) Open(service bool) (err error) {
	switch {
	case (c.RootKey+c.CAKey != "" || c.Chain != nil) && !service:
		return errors.New("--root-key, --ca-key and --chain are for an operator; add --operator")
	case c.Chain != nil && c.RootKey != "":
		return errors.New("an existing CA needs no root key; leave out --root-key")
	case c.Chain != nil && c.CAKey == "" && c.CASigner == nil:
		return errors.New("--chain needs the issuing CA's key; add --ca-key")
	}
	for _, name := range []*string{&c.RootKey, &c.CAKey} {
		if *name == "" || keystore.IsURI(*name) {
			continue
		}
		if *name, err = filepath.Abs(*name); err != nil {
			return err
		}
	}
	if c.Chain == nil {
		return nil
	}
	if c.CASigner == nil {
		if c.CASigner, err = keystore.Open(c.CAKey); err != nil {
			return err
		}
	}
	return authority.CheckChain(c.Chain, c.CASigner.Public(), time.Now())
}

// NeedsLegacyRSA reports whether the existing CA has an RSA key of fewer than 3072 bits, which is the default of Vault
// and OpenSSL. The organisation then needs the grant legacy_rsa.
func (c *CA) NeedsLegacyRSA() bool {
	if len(c.Chain) == 0 {
		return false
	}
	key, ok := c.Chain[0].PublicKey.(*rsa.PublicKey)
	return ok && key.N.BitLen() < 3072
}

// CopiesKey reports whether the key of an existing CA is copied to CAKeyFile. That is so if it came from a file, so
// that the folder and its backups do not depend on the old CA's files.
func (c *CA) CopiesKey() bool {
	if c.Chain == nil {
		return false
	}
	_, err := ca.MarshalKey(c.CASigner) // A key outside the process has no encoding.
	return err == nil
}

// writeCA writes the certificates and the keys of the CA into the folder of a new service.
func (c *CA) writeCA(cfg *operator.Config) (err error) {
	chain := c.Chain
	key := c.CASigner
	if c.CopiesKey() {
		cfg.CA.Key = CAKeyFile
		if err := ca.WriteKey(cfg.Path(CAKeyFile), key); err != nil {
			return input.Usage(err)
		}
	} else if chain == nil {
		if chain, key, err = c.generate(cfg); err != nil {
			return input.Usage(err)
		}
	}
	if err := operator.CheckIssuer(cfg, chain, key, time.Now); err != nil {
		return input.Usage(err)
	}
	if err := bootstrap.ReplaceFile(cfg.Path(RootName), operator.EncodeChain(chain[len(chain)-1])); err != nil {
		return err
	}
	return bootstrap.ReplaceFile(cfg.Path(ChainFile), operator.EncodeChain(chain...))
}

// generate returns the chain and the key of a new issuing CA below a new root. It writes the root's first CRL.
func (c *CA) generate(cfg *operator.Config) ([]*x509.Certificate, crypto.Signer, error) {
	rootKey, err := operator.EnsureKey(cfg.Path(cmp.Or(c.RootKey, RootKey)))
	if err != nil {
		return nil, nil, err
	}
	key, err := operator.EnsureKey(cfg.Path(cfg.CA.Key))
	if err != nil {
		return nil, nil, err
	}
	named := func(kind string, key crypto.Signer, validity time.Duration) authority.CAConfig {
		return authority.CAConfig{
			Key:          key,
			CommonName:   cfg.CA.Organisation + " " + kind,
			Organization: cfg.CA.Organisation,
			Now:          time.Now(),
			Validity:     validity,
			BaseURL:      cfg.HTTP.URL,
		}
	}
	root, err := authority.NewRoot(named("Root CA", rootKey, authority.RootValidity))
	if err != nil {
		return nil, nil, err
	}
	issuer, err := authority.NewIssuingCA(named("Issuing CA", key, authority.IssuerValidity), root, rootKey)
	if err != nil {
		return nil, nil, err
	}
	list, err := authority.Root{Certificate: root, Key: rootKey}.SignCRL(nil, nil, 0, time.Now(),
		authority.RootCRLValidity)
	if err != nil {
		return nil, nil, err
	}
	if err := bootstrap.ReplaceFile(cfg.StatePath(operator.RootCRLName), operator.EncodeCRL(list)); err != nil {
		return nil, nil, err
	}
	if err := bootstrap.ReplaceFile(cfg.Path(RootCRL), operator.EncodeCRL(list)); err != nil {
		return nil, nil, err
	}
	return []*x509.Certificate{issuer, root}, key, nil
}
