package operator

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/quorate-pki/quorate/ca/authority"
	"github.com/quorate-pki/quorate/internal/wallclock"
	"github.com/quorate-pki/quorate/programs/operator/issuers"
	"github.com/quorate-pki/quorate/reason"
)

// ownValidity is the lifetime of an ownCertificate. It is short because nobody can revoke it.
const ownValidity = 24 * time.Hour

var errNoSigner = reason.New(reason.CANotUsable, "no issuer is valid; see docs/guides/operator/issuers.md")

// An ownCertificate is a certificate of this instance, whose key is only in memory. It is replaced, with a new key,
// after half of its lifetime, when the clock is set back to before its start, and when the issuers change.
type ownCertificate struct {
	purpose string // for messages
	// sign returns a new key and its certificate. It runs while mu is held.
	sign func(*authority.Authority) (crypto.Signer, *x509.Certificate, error)
	// certify, if it is set, certifies the same key under each root that the signer does not reach.
	certify func(*authority.Authority, crypto.PublicKey, time.Duration) (*x509.Certificate, error)
	issuers *issuers.Set
	now     func() time.Time
	log     *slog.Logger

	mu      sync.Mutex
	current *keyAndChain
	path    []*x509.Certificate // of the last attempt to sign
	err     error               // of that attempt
	term    wallclock.Term      // until the next attempt
}

// A keyAndChain is a key with its certificates.
type keyAndChain struct {
	key    crypto.Signer
	chains [][]*x509.Certificate // each is a certificate of key, followed by its issuer's path
	tls    tls.Certificate       // the first chain in another form
}

// paths returns the CA certificates on which the certificate depends.
func (c *ownCertificate) paths(state *issuers.State) []*x509.Certificate {
	all := state.Path(state.Signer)
	for _, i := range c.furtherIssuers(state) {
		all = slices.Concat(all, state.Path(i))
	}
	return all
}

// furtherIssuers returns the issuers that certify the key besides the signer.
func (c *ownCertificate) furtherIssuers(state *issuers.State) []*issuers.Issuer {
	if c.certify == nil {
		return nil
	}
	return state.Unlinked
}

func (c *ownCertificate) get() (*keyAndChain, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := c.now()
	state := c.issuers.State()
	if path := c.paths(state); c.term.Over(now) || !slices.EqualFunc(path, c.path, (*x509.Certificate).Equal) {
		c.path = path
		c.term = wallclock.Term{Start: now, Length: ownValidity / 2}
		c.err = c.renew(state)
		switch {
		case c.err == nil:
		case c.current == nil:
			c.term.Length = time.Second
		default:
			c.log.Error("cannot renew a certificate; trying again in a minute", "purpose", c.purpose, "error", c.err)
			c.term.Length = time.Minute
		}
	}
	if c.current == nil {
		return nil, fmt.Errorf("signing the %s certificate: %w", c.purpose, c.err)
	}
	return c.current, nil
}

// renew replaces c.current, also if only a further issuer fails. The caller must hold c.mu.
func (c *ownCertificate) renew(state *issuers.State) (failures error) {
	if state.Signer == nil {
		return errNoSigner
	}
	key, leaf, err := c.sign(state.Signer.Authority)
	if err != nil {
		return err
	}
	next := &keyAndChain{key: key, tls: tls.Certificate{PrivateKey: key, Leaf: leaf}}
	add := func(cert *x509.Certificate, i *issuers.Issuer) {
		next.chains = append(next.chains, append([]*x509.Certificate{cert}, state.Path(i)...))
	}
	add(leaf, state.Signer)
	for _, cert := range next.chains[0] {
		next.tls.Certificate = append(next.tls.Certificate, cert.Raw)
	}
	for _, i := range c.furtherIssuers(state) {
		cert, err := c.certify(i.Authority, key.Public(), ownValidity)
		if err != nil {
			failures = errors.Join(failures, fmt.Errorf("issuer %s: %w", i.ID, err))
			continue
		}
		add(cert, i)
	}
	c.current = next
	return failures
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
		c.hosts = append(c.hosts, host)
		c.current = nil
		c.term = wallclock.Term{}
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
func (c *ownCertificate) keyAndChain() (crypto.Signer, [][]*x509.Certificate, error) {
	current, err := c.get()
	if err != nil {
		return nil, nil, err
	}
	return current.key, current.chains, nil
}
