package ocsp

import (
	"bytes"
	"context"
	"crypto"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	certs "github.com/quorate-pki/quorate/ca"
)

// Issuer is a CA that is configured on this node, with the responder certificate that it issued. The CA need not be
// registered on the ledger. Only a CA or its delegate may answer for the CA's certificates (RFC 6960 section 4.2.2.2),
// so the node needs a responder certificate from each CA.
type Issuer struct {
	// Certificate is the CA's DER certificate. CertIDs identify the CA by its subject and key.
	Certificate []byte

	// Responder is the DER certificate that the CA issued for Config.Key. It must have the OCSPSigning extended key
	// usage, and should be short-lived and have id-pkix-ocsp-nocheck. If it is nil or outside its validity period,
	// requests about the CA's certificates get unauthorized.
	Responder []byte
}

// authorities maps issuer hashes (see appendIssuer) to CAs. Each CA has one entry per supported hash algorithm.
type authorities map[string]*authority

// authority is a configured or registered CA.
type authority struct {
	// chain is what a response carries: the responder certificate, and then the CA's unless that is a root. A client
	// that trusts only the root needs both. It is nil if the CA has issued no responder certificate.
	chain []*x509.Certificate
}

// errNoAuthority is the only cause of an unauthorized response (RFC 5019 section 2.2.3).
var errNoAuthority = errors.New("this node has no valid responder certificate from the issuing CA")

func newAuthorities(list []Issuer, s *signer) (authorities, error) {
	all := make(authorities)
	for i, x := range list {
		ca, bits, a, err := x.authority(s)
		if err != nil {
			return nil, fmt.Errorf("issuer %d: %w", i, err)
		}
		if !all.add(ca.RawSubject, bits, a) {
			return nil, fmt.Errorf("issuer %d: %s is listed twice", i, ca.Subject)
		}
	}
	return all, nil
}

// Check returns an error if a responder with the given key cannot use x.
func (x Issuer) Check(key crypto.Signer) error {
	s, err := newSigner(key)
	if err != nil {
		return err
	}
	_, _, _, err = x.authority(s)
	return err
}

// authority validates x. It returns the CA's certificate, the bits of its key and its entry for the authorities map.
func (x Issuer) authority(s *signer) (ca *x509.Certificate, bits []byte, a *authority, err error) {
	ca, err = certs.ParseIssuer(x.Certificate)
	if err != nil {
		return nil, nil, nil, fmt.Errorf("reading its certificate: %w", err)
	}
	if !ca.IsCA {
		return nil, nil, nil, fmt.Errorf("%s is not a CA", ca.Subject)
	}
	a = new(authority)
	if x.Responder != nil {
		responder, err := s.certificate(x.Responder)
		if err != nil {
			return nil, nil, nil, err
		}
		if err := certs.CheckSignatureFrom(responder, ca); err != nil {
			return nil, nil, nil, fmt.Errorf("the responder certificate was not issued by %s: %w", ca.Subject, err)
		}
		a.chain = append(a.chain, responder)
		if !bytes.Equal(ca.RawSubject, ca.RawIssuer) {
			a.chain = append(a.chain, &x509.Certificate{Raw: x.Certificate})
		}
	}
	bits, err = keyBits(ca.RawSubjectPublicKeyInfo)
	return ca, bits, a, err
}

// add adds a CA under every supported hash algorithm. It reports false if the CA is already present.
func (all authorities) add(name, keyBits []byte, a *authority) bool {
	for h := range hashNumbers {
		key := string(appendIssuer(nil, h, digest(h, name), digest(h, keyBits)))
		if all[key] != nil {
			return false
		}
		all[key] = a
	}
	return true
}

// registered caches the authorities for one state version. They are the configured CAs and the other CAs that are
// registered on the ledger.
type registered struct {
	version uint64
	cas     []RegisteredCA
	all     authorities
}

// authoritiesAt returns the authorities at a state version. It reads the ledger only if the version has changed.
func (r *Responder) authoritiesAt(ctx context.Context, version uint64) (authorities, error) {
	if now := r.registered.Load(); now != nil && now.version == version {
		return now.all, nil
	}
	r.registering.Lock()
	defer r.registering.Unlock()
	old := r.registered.Load()
	if old != nil && old.version == version {
		return old.all, nil
	}
	on, err := r.cfg.Source.Issuers(ctx)
	if err != nil {
		return nil, fmt.Errorf("reading the registered CAs: %w", err)
	}
	next := &registered{version: version, cas: on}
	if old != nil && slices.EqualFunc(on, old.cas, func(a, b RegisteredCA) bool {
		return bytes.Equal(a.Name, b.Name) && bytes.Equal(a.KeyBits, b.KeyBits)
	}) {
		next.all = old.all
	} else {
		next.all = maps.Clone(r.configured)
		for _, ca := range on {
			next.all.add(ca.Name, ca.KeyBits, &authority{}) // does nothing if the CA is already present
		}
	}
	r.registered.Store(next)
	return next.all, nil
}

// appendIssuer appends an issuer's key for the authorities map.
func appendIssuer(b []byte, h crypto.Hash, nameHash, keyHash []byte) []byte {
	return append(append(append(b, byte(h)), nameHash...), keyHash...)
}

// of returns the CA that id names, or nil if it is neither configured nor registered.
func (all authorities) of(id *CertID) *authority {
	if len(all) == 0 {
		return nil
	}
	var space [1 + 2*maxHash]byte
	return all[string(appendIssuer(space[:0], id.Hash, id.IssuerNameHash, id.IssuerKeyHash))]
}

// at returns the chain if the responder certificate is valid at now, and otherwise errNoAuthority.
func (a *authority) at(now time.Time) ([]*x509.Certificate, error) {
	if a.chain == nil || now.Before(a.chain[0].NotBefore) || now.After(a.chain[0].NotAfter) {
		return nil, errNoAuthority
	}
	return a.chain, nil
}
