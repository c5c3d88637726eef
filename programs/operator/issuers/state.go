package issuers

import (
	"bytes"
	"crypto"
	"crypto/x509"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/authority"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/ledger"
)

// An Issuer is an issuing CA.
type Issuer struct {
	ID    string
	Chain []*x509.Certificate // with the issuing CA first and the root last
	// NotBefore is the latest start of a certificate in the chain.
	NotBefore time.Time
	// Key and Authority are nil, and Err says why, if this instance could not open the key. Authority stays the same
	// from one State to the next.
	Key       crypto.Signer
	Authority *authority.Authority
	Err       error

	issuerRow
	notAfter time.Time // the earliest expiry in the chain
	revoked  bool      // its root's CRL lists it, or lists another certificate of its key as compromised

	tried time.Time // when this instance last tried to open the key
}

// Used reports whether the issuer is or has been the default.
func (i *Issuer) Used() bool { return i.precedence > 0 }

// Started reports whether the validity of the whole chain has begun. An issuer from a clock that was ahead signs
// nothing until then.
func (i *Issuer) Started(now time.Time) bool { return !now.Before(i.NotBefore) }

// Serves reports whether the issuer still signs CRLs and responder certificates. A retired one does so until its last
// certificate expires, because a client that gets no answer may accept a revoked certificate.
func (i *Issuer) Serves(now time.Time) bool {
	return i.Started(now) && now.Before(i.notAfter) && (!i.retired || now.UnixMilli() < i.servesUntil)
}

// current reports whether clients should trust the issuer.
func (i *Issuer) current(now time.Time) bool {
	return i.Started(now) && !i.ended(now)
}

// ended reports whether the issuer is retired, revoked or expired.
func (i *Issuer) ended(now time.Time) bool {
	return i.retired || i.revoked || !now.Before(i.notAfter)
}

// Outlives reports whether the issuer has the key of another, in a certificate that expires later.
func (i *Issuer) Outlives(other *Issuer) bool {
	return i.hasKeyOf(other.Chain[0]) && i.Chain[0].NotAfter.After(other.Chain[0].NotAfter)
}

func (i *Issuer) hasKeyOf(cert *x509.Certificate) bool {
	return bytes.Equal(i.Chain[0].RawSubjectPublicKeyInfo, cert.RawSubjectPublicKeyInfo)
}

// compromised reports whether a root's CRL, which may be nil, says that the key of a certificate is stolen. The key may
// be in the certificates of several issuers.
func (s *State) compromised(cert *x509.Certificate, root *Root, list *x509.RevocationList) bool {
	const keyCompromise, caCompromise = 1, 2
	return list != nil && slices.ContainsFunc(s.Issuers, func(i *Issuer) bool {
		return i.hasKeyOf(cert) && len(i.Chain) > 1 && i.rootID() == root.ID &&
			slices.ContainsFunc(list.RevokedCertificateEntries, func(e x509.RevocationListEntry) bool {
				return e.SerialNumber.Cmp(i.Chain[len(i.Chain)-2].SerialNumber) == 0 &&
					(e.ReasonCode == keyCompromise || e.ReasonCode == caCompromise)
			})
	})
}

// stolen reports whether an installed CRL of an endorsed root says that the key of a certificate is stolen.
func (s *State) stolen(cert *x509.Certificate) bool {
	return slices.ContainsFunc(s.Roots, func(r *Root) bool { return r.endorsed && s.compromised(cert, r, r.CRL) })
}

func (i *Issuer) rootID() string { return ca.ID(i.Chain[len(i.Chain)-1]) }

// A Root is a trust anchor of the service.
type Root struct {
	ID          string
	Certificate *x509.Certificate
	CRL         *x509.RevocationList // nil if none is installed

	replaces               string
	newWithOld, oldWithNew *x509.Certificate
	retired                bool
	// endorsed is set if the root has a used issuer, which the ledger's admins registered, or if such a root has
	// certified it. Only these roots are given to clients, so one admin of the service cannot make them trust another.
	endorsed bool
}

// Current reports whether the root is valid and not retired.
func (r *Root) Current(now time.Time) bool {
	return !r.retired && !now.Before(r.Certificate.NotBefore) && !now.After(r.Certificate.NotAfter)
}

// A State is the service's issuers and roots at one moment. It must not be modified.
type State struct {
	Issuers []*Issuer // the default first, then in the order in which they last were the default
	Roots   []*Root
	// Signer signs new certificates, including the service's own. It is nil if no issuer can.
	Signer *Issuer
	// Unlinked has the earlier defaults that can still sign, and under whose roots Signer does not verify.
	Unlinked []*Issuer
	CAs      enroll.CAs

	at time.Time
}

// Issuer returns the issuer with an id, or nil.
func (s *State) Issuer(id string) *Issuer {
	return find(s.Issuers, func(i *Issuer) bool { return i.ID == id })
}

// Endorsed reports whether the ledger's admins or a root of theirs have endorsed an issuer. The key of any other must
// not sign for clients, because an admin of the service can add an issuer for any key on the machine, even the root's.
func (s *State) Endorsed(i *Issuer) bool {
	return i.Used() || len(i.Chain) > 1 && s.Root(i.rootID()).endorsed
}

// Root returns the root with an id, or nil.
func (s *State) Root(id string) *Root { return find(s.Roots, func(r *Root) bool { return r.ID == id }) }

func find[T any](items []*T, match func(*T) bool) *T {
	if i := slices.IndexFunc(items, match); i >= 0 {
		return items[i]
	}
	return nil
}

// derive fills in everything that follows from the issuers and the roots. An instance that lacks the default's key goes
// on with an earlier default.
func (s *State) derive() {
	for _, i := range s.Issuers {
		root := s.Root(i.rootID())
		root.endorsed = root.endorsed || i.Used()
		i.revoked = len(i.Chain) > 1 && authority.Lists(root.CRL, i.Chain[len(i.Chain)-2].SerialNumber)
	}
	for range s.Roots {
		for _, r := range s.Roots {
			if old := s.Root(r.replaces); old != nil && old.endorsed {
				r.endorsed = true
			}
		}
	}
	for _, i := range s.Issuers {
		i.revoked = i.revoked || s.stolen(i.Chain[0])
	}
	usable := func(i *Issuer) bool { return i.Used() && i.Authority != nil && i.current(s.at) }
	s.Signer = find(s.Issuers, usable)
	if s.Signer != nil {
		s.CAs.Default = s.Signer.Authority
		_, reached := s.reach(s.Signer)
		s.Unlinked = slices.DeleteFunc(slices.Clone(s.Issuers), func(i *Issuer) bool {
			return !usable(i) || slices.Contains(reached, i.rootID())
		})
	}
	s.CAs.Chains = map[ledger.Hash][]*x509.Certificate{}
	s.CAs.Cross = map[ledger.Hash][]*x509.Certificate{}
	for _, i := range s.Issuers {
		hash := ledger.Sum(i.Chain[0].Raw)
		s.CAs.Chains[hash] = i.Chain
		if s.Endorsed(i) && i.Serves(s.at) {
			s.CAs.Importable = append(s.CAs.Importable, i.Chain)
		}
		s.CAs.Cross[hash], _ = s.reach(i)
	}
}

// reach returns the ids of the current roots under which an issuer verifies, and the cross-certificates that this
// takes.
func (s *State) reach(i *Issuer) (cross []*x509.Certificate, roots []string) {
	roots = []string{i.rootID()}
	paths := [][]*x509.Certificate{i.Chain}
	for n := 0; n < len(roots); n++ {
		step := func(link *x509.Certificate, to *Root) {
			if link == nil || to == nil || to.retired || !to.endorsed || slices.Contains(roots, to.ID) {
				return
			}
			path := slices.Concat(paths[n][:len(paths[n])-1], []*x509.Certificate{link, to.Certificate})
			if !authority.Lists(to.CRL, link.SerialNumber) &&
				authority.CheckChain(path, i.Chain[0].PublicKey, s.at) == nil {
				cross = append(cross, link)
				roots = append(roots, to.ID)
				paths = append(paths, path)
			}
		}
		from := s.Root(roots[n])
		step(from.newWithOld, s.Root(from.replaces))
		for _, r := range s.Roots {
			if r.replaces == from.ID {
				step(r.oldWithNew, r)
			}
		}
	}
	return cross, roots
}

// Path returns the CA certificates that the service sends with a certificate of its own from an issuer: the issuer's
// chain without the root, and the cross-certificates for clients that trust another root. It is nil for a nil issuer.
func (s *State) Path(i *Issuer) []*x509.Certificate {
	if i == nil {
		return nil
	}
	if path := slices.Concat(i.Chain[:len(i.Chain)-1], s.CAs.Cross[ledger.Sum(i.Chain[0].Raw)]); len(path) > 0 {
		return path
	}
	return i.Chain // The root itself issues. An empty path would not show when another root takes over.
}

// published returns the issuers that the service lists for clients and gateways. It includes those that have not
// started, because an instance whose clock is behind must not make the gateways drop an issuer.
func (s *State) published() []*Issuer {
	return slices.DeleteFunc(slices.Clone(s.Issuers), func(i *Issuer) bool {
		return i.ended(s.at) || !s.Root(i.rootID()).endorsed || !i.Used() && i.Err != nil
	})
}

// trust returns what the protocols give to clients.
func (s *State) trust() (t enroll.Trust) {
	add := func(certs ...*x509.Certificate) {
		for _, cert := range certs {
			if !slices.ContainsFunc(t.Certificates, cert.Equal) {
				t.Certificates = append(t.Certificates, cert)
			}
		}
	}
	add(s.CAs.Default.Chain()...)
	for _, i := range s.published() {
		if i.Started(s.at) {
			add(i.Chain...)
		}
	}
	for _, r := range s.Roots {
		if !r.Current(s.at) || !r.endorsed {
			continue
		}
		add(r.Certificate)
		if old := s.Root(r.replaces); old != nil && !old.retired && s.at.Before(r.newWithOld.NotAfter) {
			t.RootUpdates = append(t.RootUpdates, enroll.RootUpdate{
				OldWithOld: old.Certificate,
				NewWithNew: r.Certificate,
				NewWithOld: r.newWithOld,
				OldWithNew: r.oldWithNew,
			})
		}
	}
	return t
}

// Directory returns what gateways read. It keeps the successors of retired roots for a gateway that pins one.
func (s *State) Directory() (d ca.Directory) {
	for _, i := range s.published() {
		var chain [][]byte
		for _, cert := range i.Chain {
			chain = append(chain, cert.Raw)
		}
		d.Chains = append(d.Chains, chain)
	}
	for _, r := range s.Roots {
		if r.newWithOld != nil {
			d.Successors = append(d.Successors, r.newWithOld.Raw)
		}
		if r.CRL != nil && !r.retired {
			d.RootCRLs = append(d.RootCRLs, r.CRL.Raw)
		}
	}
	return d
}

// CheckRootCRLs returns an error if the CRL of a root is not valid now, or if a root has none although the certificate
// of a current issuer points to one below the service's URL.
func (s *State) CheckRootCRLs(serviceURL string, now time.Time) error {
	const next = "sign one with quorate authority root crl, and run quorate authority root install"
	served := func(url string) bool { return strings.HasPrefix(url, serviceURL+"/") }
	for _, i := range s.Issuers {
		if !i.Used() || !i.current(now) || len(i.Chain) < 2 {
			continue
		}
		switch root := s.Root(i.rootID()); {
		case root.CRL == nil && slices.ContainsFunc(i.Chain[len(i.Chain)-2].CRLDistributionPoints, served):
			return fmt.Errorf("root %s has no CRL; %s", root.ID, next)
		case root.CRL != nil && now.Before(root.CRL.ThisUpdate):
			return fmt.Errorf("the CRL of root %s is not valid before %s; if the clock is right, %s",
				root.ID, root.CRL.ThisUpdate.Format(time.RFC3339), next)
		case root.CRL != nil && now.After(root.CRL.NextUpdate):
			return fmt.Errorf("the CRL of root %s expired at %s; %s",
				root.ID, root.CRL.NextUpdate.Format(time.RFC3339), next)
		}
	}
	return nil
}

// Expiries lists the issuers, roots, root CRLs and cross-certificates that are not retired.
func (s *State) Expiries() (out []daemon.Expiry) {
	for _, i := range s.Issuers {
		if i.retired {
			continue
		}
		item := daemon.Expiry{Kind: "issuing_ca", Name: i.ID, At: i.notAfter}
		if i.Authority != nil && i.Authority.Shortens() {
			item.Effect = "shortens new certificates"
		}
		out = append(out, item)
	}
	for _, r := range s.Roots {
		if r.retired {
			continue
		}
		out = append(out, daemon.Expiry{Kind: "root_ca", Name: r.ID, At: r.Certificate.NotAfter})
		if r.CRL != nil {
			out = append(out, daemon.Expiry{Kind: "root_crl", Name: r.ID, At: r.CRL.NextUpdate})
		}
		if old := s.Root(r.replaces); old != nil && !old.retired {
			out = append(out, daemon.Expiry{Kind: "cross_certificate", Name: r.ID, At: r.newWithOld.NotAfter})
		}
	}
	return out
}
