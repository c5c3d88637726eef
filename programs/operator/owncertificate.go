package operator

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/quorate-pki/quorate/ca/authority"
	"github.com/quorate-pki/quorate/programs/operator/issuers"
	"github.com/quorate-pki/quorate/reason"
)

// ownValidity is the lifetime of an ownCertificate. It is short because nobody can revoke it.
const ownValidity = 24 * time.Hour

var errNoSigner = reason.New(reason.CANotUsable, "no issuer is valid; see docs/guides/operator/issuers.md")

// An ownCertificate is a certificate of this instance, whose key is only in memory. It is replaced, with a new key,
// after half of its life and when the issuers change.
type ownCertificate struct {
	purpose string // for messages
	// sign returns a new key and its certificate. It runs while mu is held.
	sign    func(*authority.Authority) (crypto.Signer, *x509.Certificate, error)
	issuers *issuers.Set
	now     func() time.Time
	log     *slog.Logger

	mu      sync.Mutex
	current *keyAndChain
	path    []*x509.Certificate // of the last attempt to sign
	err     error               // of that attempt
	renewAt time.Time
}

// A keyAndChain is a key with its certificate, followed by the result of pathOf.
type keyAndChain struct {
	key   crypto.Signer
	chain []*x509.Certificate
	tls   tls.Certificate // the same in another form
}

// pathOf returns the CA certificates that the service sends with its own: the signer's chain without the root, and the
// cross-certificates for clients that trust another root.
func pathOf(state *issuers.State) []*x509.Certificate {
	if state.Signer == nil {
		return nil
	}
	chain := state.Signer.Chain
	if path := slices.Concat(chain[:len(chain)-1], state.Cross); len(path) > 0 {
		return path
	}
	return chain // The root itself issues. An empty path would not show when another root takes over.
}

func (c *ownCertificate) get() (*keyAndChain, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now, state := c.now(), c.issuers.State()
	if path := pathOf(state); !now.Before(c.renewAt) || !slices.EqualFunc(path, c.path, (*x509.Certificate).Equal) {
		c.path, c.renewAt = path, now.Add(ownValidity/2)
		switch c.err = c.renew(state.Signer); {
		case c.err == nil:
		case c.current == nil:
			c.renewAt = now.Add(time.Second)
		default:
			c.log.Error("cannot renew a certificate; keeping the old one", "purpose", c.purpose, "error", c.err)
			c.renewAt = now.Add(time.Minute)
		}
	}
	if c.current == nil {
		return nil, fmt.Errorf("signing the %s certificate: %w", c.purpose, c.err)
	}
	return c.current, nil
}

// renew replaces c.current. The caller must hold c.mu.
func (c *ownCertificate) renew(issuer *issuers.Issuer) error {
	if issuer == nil {
		return errNoSigner
	}
	key, leaf, err := c.sign(issuer.Authority)
	if err != nil {
		return err
	}
	c.current = &keyAndChain{key, append([]*x509.Certificate{leaf}, c.path...), tls.Certificate{}}
	c.current.tls.PrivateKey, c.current.tls.Leaf = key, leaf
	for _, cert := range c.current.chain {
		c.current.tls.Certificate = append(c.current.tls.Certificate, cert.Raw)
	}
	return nil
}

// A listenerCertificate is the service's TLS certificate.
type listenerCertificate struct {
	ownCertificate
	hosts []string // guarded by mu
}

// newListenerCertificate returns a certificate whose issuers are not set yet.
func newListenerCertificate(hosts []string, now func() time.Time, log *slog.Logger) *listenerCertificate {
	c := &listenerCertificate{ownCertificate{purpose: "TLS", now: now, log: log}, slices.Clone(hosts)}
	c.sign = func(a *authority.Authority) (crypto.Signer, *x509.Certificate, error) {
		return signListener(a, c.hosts)
	}
	return c
}

func (c *listenerCertificate) allHosts() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.hosts)
}

func (c *listenerCertificate) addHost(host string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !slices.Contains(c.hosts, host) {
		c.hosts, c.current, c.renewAt = append(c.hosts, host), nil, time.Time{}
	}
}

func signListener(a *authority.Authority, hosts []string) (crypto.Signer, *x509.Certificate, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, err
	}
	cert, err := a.SignListener(key.Public(), hosts, ownValidity)
	return key, cert, err
}

// signCMPSigner returns a new key for CMP responses, and its certificate. Under an RSA CA the key is RSA too, because
// that CA's devices may know no other algorithm.
func signCMPSigner(a *authority.Authority) (key crypto.Signer, cert *x509.Certificate, err error) {
	if caKey, ok := a.Chain()[0].PublicKey.(*rsa.PublicKey); ok {
		key, err = rsa.GenerateKey(rand.Reader, min(caKey.N.BitLen(), 3072))
	} else {
		key, err = ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	}
	if err != nil {
		return nil, nil, err
	}
	cert, err = a.SignCMPSigner(key.Public(), ownValidity)
	return key, cert, err
}

// keyAndChain implements cmp.Config.Signer.
func (c *ownCertificate) keyAndChain() (crypto.Signer, []*x509.Certificate, error) {
	current, err := c.get()
	if err != nil {
		return nil, nil, err
	}
	return current.key, current.chain, nil
}
