package enroll

import (
	"bytes"
	"crypto/x509"
	"slices"

	"github.com/quorate-pki/quorate/ca/authority"
	"github.com/quorate-pki/quorate/ledger"
)

// CAs are the operator's issuing CAs at one moment. They must not be modified.
type CAs struct {
	// Default signs new certificates. It must be registered for the operator.
	Default *authority.Authority
	// Chains has the chain of every issuing CA, also of retired ones, by the SHA-256 of its certificate.
	Chains map[ledger.Hash][]*x509.Certificate
	// Cross has, by the same keys, the cross-certificates that lead from a CA's root to the other current roots.
	Cross map[ledger.Hash][]*x509.Certificate
	// Importable has the chains of the CAs whose earlier certificates may be imported.
	Importable [][]*x509.Certificate
	Trust      Trust
}

// Trust has the CA certificates that the protocols give to a client that asks for them.
type Trust struct {
	// Certificates are all current issuing CAs, intermediates and roots, each once. The default chain comes first.
	Certificates []*x509.Certificate
	// RootUpdates are the replacements of roots, oldest first. A root that was announced is included before it is used.
	RootUpdates []RootUpdate
}

// A RootUpdate replaces a root by another (RFC 9810 section 4.4, RFC 7030 section 4.1.3).
type RootUpdate struct {
	OldWithOld *x509.Certificate // the root that is replaced
	NewWithNew *x509.Certificate // the new root
	NewWithOld *x509.Certificate // the new root's name and key, signed by the old root
	OldWithNew *x509.Certificate // the old root's name and key, signed by the new root; may be nil
}

// Linked returns CA certificates together with those that link a root to its replacement (RFC 7030 section 4.1.3),
// each once. The roots come last, because OpenSSL builds a path with the first issuer that it finds. It would stop at a
// root that it does not trust, although a cross-certificate leads on to one that it does.
func (t Trust) Linked(certs []*x509.Certificate) []*x509.Certificate {
	certs = slices.Clone(certs)
	for _, u := range t.RootUpdates {
		for _, cert := range []*x509.Certificate{u.NewWithOld, u.OldWithNew, u.NewWithNew, u.OldWithOld} {
			if cert != nil && !slices.ContainsFunc(certs, cert.Equal) {
				certs = append(certs, cert)
			}
		}
	}
	roots := slices.DeleteFunc(slices.Clone(certs), func(cert *x509.Certificate) bool { return !IsRoot(cert) })
	return append(slices.DeleteFunc(certs, IsRoot), roots...)
}

// IsRoot reports whether a CA certificate is self-issued.
func IsRoot(cert *x509.Certificate) bool { return bytes.Equal(cert.RawSubject, cert.RawIssuer) }

// named reports whether one of the issuing CAs has a name, which is in DER.
func (c *CAs) named(name []byte) bool {
	for _, chain := range c.Chains {
		if bytes.Equal(chain[0].RawSubject, name) {
			return true
		}
	}
	return false
}

// defaultCA returns the CA that signs now.
func (s *Service) defaultCA() *authority.Authority { return s.cfg.CAs().Default }

// Chain implements [Issuer].
func (s *Service) Chain() []*x509.Certificate { return s.defaultCA().Chain() }

// Trust implements [Issuer].
func (s *Service) Trust() Trust { return s.cfg.CAs().Trust }
