// Package roaming sets the operators of a development consortium up for slice links, for the demo, the benchmark and
// tests.
package roaming

import (
	"context"
	"crypto"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"path/filepath"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/authority"
	"github.com/quorate-pki/quorate/ca/crl"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/slicing"
)

// An Operator has a trust anchor and a published SEPP certificate, and its service key has both roles of the contract.
type Operator struct {
	*slicing.Orchestrator
	Name        string
	ID          ledger.OrgID
	PLMN        slicing.PLMN
	Admins      []ledger.Signer
	Chain       []*x509.Certificate // the issuing CA and the root
	Certificate *tls.Certificate    // of its SEPP

	service ledger.Signer
}

// Pair sets up op-one as PLMN 001-01 and op-two as 001-02, in a consortium with the layout of "quorate up --dir".
func Pair(ctx context.Context, dir string, c *client.Client) (one, two *Operator, err error) {
	one = &Operator{Name: "op-one", PLMN: "001-01"}
	two = &Operator{Name: "op-two", PLMN: "001-02"}
	for _, o := range []*Operator{one, two} {
		if err := o.setUp(ctx, dir, c); err != nil {
			return nil, nil, fmt.Errorf("setting up %s: %w", o.Name, err)
		}
	}
	return one, two, nil
}

func (o *Operator) setUp(ctx context.Context, dir string, c *client.Client) (err error) {
	file := func(name string) string { return filepath.Join(dir, "orgs", o.Name, name) }
	o.Orchestrator = &slicing.Orchestrator{Client: c, Store: slicing.Store(filepath.Join(dir, "slices", o.Name))}
	if o.Admins, err = input.ReadSigners([]string{file("admin-1.key"), file("admin-2.key")}); err != nil {
		return err
	}
	if o.Key, err = ca.ReadSigner(file("service.key")); err != nil {
		return err
	}
	if o.service, _, err = input.SignerOf(o.Key); err != nil {
		return err
	}
	if o.ID, _, err = c.Registry().KeyOwner(ctx, o.service.KeyID()); err != nil {
		return err
	}
	err = c.Contracts().Appoint(ctx, []ledger.Appoint{
		{Contract: slicing.Name, Key: o.service.KeyID(), Role: slicing.RoleAnchor},
		{Contract: slicing.Name, Key: o.service.KeyID(), Role: slicing.RoleLink},
	}, o.Admins...)
	if err != nil {
		return err
	}
	key, err := o.newCA()
	if err != nil {
		return err
	}
	if err := o.register(ctx, key); err != nil {
		return err
	}
	if err := o.Anchor(ctx, o.PLMN, o.Chain); err != nil {
		return err
	}
	return o.issue(ctx, key)
}

func newKey() (crypto.Signer, error) { return ca.GenerateKey(profile.P256, rand.Reader) }

// newCA creates the chain, and returns the key of the issuing CA.
func (o *Operator) newCA() (crypto.Signer, error) {
	rootKey, err := newKey()
	if err != nil {
		return nil, err
	}
	key, err := newKey()
	if err != nil {
		return nil, err
	}
	cfg := authority.CAConfig{
		Key:          rootKey,
		CommonName:   "Roaming Root",
		Organization: o.Name,
		Now:          time.Now(),
		Validity:     48 * time.Hour,
	}
	root, err := authority.NewRoot(cfg)
	if err != nil {
		return nil, err
	}
	cfg.Key = key
	cfg.CommonName = "Roaming CA"
	issuing, err := authority.NewIssuingCA(cfg, root, rootKey)
	if err != nil {
		return nil, err
	}
	o.Chain = []*x509.Certificate{issuing, root}
	return key, nil
}

func (o *Operator) register(ctx context.Context, key crypto.Signer) error {
	signer, _, err := input.SignerOf(key)
	if err != nil {
		return err
	}
	registration := ledger.CA{Owner: o.ID, Certificate: o.Chain[0].Raw, Alg: signer.Alg(), Coverage: ledger.AllDomains}
	if registration.Possession, err = signer.SignCOSE(ledger.CAMessage(o.ID, o.Chain[0].Raw)); err != nil {
		return err
	}
	result, err := o.Client.Operate(ctx, [][]byte{ledger.EncodeBody(ledger.OpCA, registration)}, ledger.EachAlone,
		time.Now(), o.Admins...)
	if err != nil {
		return err
	}
	if !result.Verdicts[0].Code.OK() {
		return fmt.Errorf("registering the CA: %s", result.Verdicts[0].Code)
	}
	return nil
}

// Host returns the name of the operator's SEPP.
func (o *Operator) Host() string { return "sepp." + o.PLMN.Network().Domain() }

func (o *Operator) issue(ctx context.Context, caKey crypto.Signer) error {
	base := "http://pki." + o.Name + ".example"
	issuer, err := authority.New(authority.Config{
		Chain:        o.Chain,
		Key:          caKey,
		Organization: o.Name,
		HomeDomain:   o.PLMN.Network().Domain(),
		DeviceDomain: "devices." + o.Name + ".example",
		OCSPURLs:     []string{base + "/ocsp"},
		IssuerURL:    base + "/ca.der",
		CRL:          crl.Layout{BaseURL: base + "/crl", Shards: 1},
	})
	if err != nil {
		return err
	}
	key, err := newKey()
	if err != nil {
		return err
	}
	leaf, err := issuer.Sign(authority.Request{
		Template:     authority.SEPP,
		PublicKey:    key.Public(),
		DNSNames:     []string{o.Host()},
		NFInstanceID: "4947a69a-f61b-4bc1-b9da-47c9c5d14b" + string(o.PLMN[4:6]),
	})
	if err != nil {
		return err
	}
	o.Certificate = &tls.Certificate{Certificate: [][]byte{leaf.Raw, o.Chain[0].Raw}, PrivateKey: key, Leaf: leaf}
	publisher := &client.Operator{Client: o.Client, Signer: o.service, CA: ledger.Sum(o.Chain[0].Raw), Now: time.Now}
	outcomes, err := publisher.Issue(ctx, []client.Issuance{
		{Certificate: leaf.Raw, Evidence: ledger.Sum(leaf.RawTBSCertificate)},
	})
	if err != nil {
		return err
	}
	if !outcomes[0].Code.OK() {
		return fmt.Errorf("publishing the SEPP's certificate: %s", outcomes[0].Code)
	}
	return nil
}

// Roots returns a pool with the operator's root.
func (o *Operator) Roots() *x509.CertPool {
	pool := x509.NewCertPool()
	pool.AddCert(o.Chain[1])
	return pool
}

// Link has the operator offer terms, and its partner accept them.
func (o *Operator) Link(ctx context.Context, partner *Operator, terms slicing.Terms) (slicing.ID, error) {
	offer, err := o.Offer(ctx, terms, partner.Name, slicing.ID{}, time.Now().Add(time.Hour))
	if err != nil {
		return slicing.ID{}, err
	}
	return offer.ID, partner.Accept(ctx, offer)
}
