package issuers

import (
	"bytes"
	"context"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/authority"
	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/reason"
)

// A RootInfo describes a root.
type RootInfo struct {
	ID         string    `json:"id"`
	Subject    string    `json:"subject"`
	Retired    bool      `json:"retired"`
	NotAfter   time.Time `json:"not_after"`
	CRLExpires time.Time `json:"crl_expires,omitzero"` // the nextUpdate of its CRL
	Replaces   string    `json:"replaces,omitempty"`   // the id of the root that has certified it
	PEM        string    `json:"pem"`                  // its certificate
}

// RootMaterial is what comes from the offline machine, in DER.
type RootMaterial struct {
	// Certificates is empty, or has a new root and its cross-certificate from the old root. It may also have the old
	// root's cross-certificate from the new one. The order does not matter.
	Certificates [][]byte `json:"certificates,omitempty"`
	CRLs         [][]byte `json:"crls,omitempty"`
}

func (s *Set) listRoots(ctx context.Context, in admin.PageRequest) (page admin.Page[RootInfo], _ error) {
	state, err := s.refresh(ctx)
	if err != nil {
		return page, err
	}
	var items []RootInfo
	for _, r := range state.Roots[slices.Index(state.Roots, state.Root(in.After))+1:] {
		info := RootInfo{
			ID:       r.ID,
			Subject:  r.Certificate.Subject.String(),
			Retired:  r.retired,
			NotAfter: r.Certificate.NotAfter,
			Replaces: r.replaces,
			PEM:      string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: r.Certificate.Raw})),
		}
		if r.CRL != nil {
			info.CRLExpires = r.CRL.NextUpdate
		}
		items = append(items, info)
	}
	return admin.NewPage(in, items, func(r RootInfo) string { return r.ID }), nil
}

// install stores everything or nothing, and returns the roots.
func (s *Set) install(ctx context.Context, in RootMaterial) (page admin.Page[RootInfo], _ error) {
	certs, err := x509.ParseCertificates(bytes.Join(in.Certificates, nil))
	if err != nil || len(certs) > 4 || len(certs)+len(in.CRLs) == 0 {
		return page, reason.New(reason.BadRequest, "give CRLs, or a root and its cross-certificates, in DER")
	}
	state, err := s.refresh(ctx)
	if err != nil {
		return page, err
	}
	roots := state.Roots
	var next *Root
	var changed []*Root // the root of each CRL
	if len(certs) > 0 {
		if next, err = state.successor(certs); err != nil {
			return page, err
		}
		roots = append(slices.Clone(roots), next)
	}
	for _, der := range in.CRLs {
		r, err := state.checkCRL(der, roots, s.cfg.Now())
		if err != nil {
			return page, err
		}
		changed = append(changed, r)
	}
	admin.Target(ctx, "root:"+append(changed, next)[0].ID, fmt.Sprint("crls=", len(in.CRLs)),
		fmt.Sprint("certificates=", len(certs)))
	err = store.Transact(ctx, s.cfg.DB, func(t *store.Tx) error {
		if next != nil {
			insertRoot(t, next.Certificate)
			t.Change(`UPDATE roots SET replaces = $2, new_with_old = $3 WHERE id = $1`,
				next.ID, next.replaces, next.newWithOld.Raw)
		}
		if next != nil && next.oldWithNew != nil {
			t.Change(`UPDATE roots SET old_with_new = $2 WHERE id = $1`, next.ID, next.oldWithNew.Raw)
		}
		for n, r := range changed {
			where := `crl IS NULL`
			args := []any{r.ID, in.CRLs[n]}
			if r.CRL != nil {
				where = `crl = $3`
				args = append(args, r.CRL.Raw)
			}
			rows, err := t.Exec(`UPDATE roots SET crl = $2 WHERE id = $1 AND `+where, args...)
			if err != nil {
				return err
			}
			if rows == 0 {
				return reason.New(reason.RootCRLInvalid, "another CRL of root %s was installed at the same time", r.ID)
			}
		}
		return nil
	})
	if err != nil {
		return page, err
	}
	return s.listRoots(ctx, admin.PageRequest{})
}

// successor finds, among certificates, a root that one of the service's roots has certified.
func (s *State) successor(certs []*x509.Certificate) (*Root, error) {
	link := func(subject, signer *x509.Certificate) *x509.Certificate {
		return find(certs, func(c *x509.Certificate) bool {
			// An issuing CA must not pass as a successor of its root.
			return c.IsCA && !c.MaxPathLenZero && s.at.Before(c.NotAfter) &&
				bytes.Equal(c.RawSubject, subject.RawSubject) &&
				bytes.Equal(c.RawSubjectPublicKeyInfo, subject.RawSubjectPublicKeyInfo) &&
				c.CheckSignatureFrom(signer) == nil
		})
	}
	for _, cert := range certs {
		if cert.CheckSignatureFrom(cert) != nil {
			continue
		}
		known := s.Root(ca.ID(cert))
		for _, old := range s.Roots {
			// A root that is in use already can get a new cross-certificate, but no other predecessor.
			if old.retired || !old.endorsed || old == known ||
				known != nil && known.endorsed && known.replaces != old.ID &&
					(known.replaces != "" || old.replaces == known.ID) {
				continue
			}
			if newWithOld := link(cert, old.Certificate); newWithOld != nil {
				if err := authority.CheckPathLength(old.Certificate, 2); err != nil {
					return nil, err
				}
				return &Root{
					ID:          ca.ID(cert),
					Certificate: cert,
					replaces:    old.ID,
					newWithOld:  newWithOld,
					oldWithNew:  link(old.Certificate, cert),
				}, nil
			}
		}
	}
	return nil, reason.New(reason.ChainInvalid,
		"the certificates must include a new root and its cross-certificate from a current root")
}

// checkCRL returns the root whose CRL a new one may replace.
func (s *State) checkCRL(der []byte, roots []*Root, now time.Time) (*Root, error) {
	defaultIssuer := s.Issuers[0]
	list, err := x509.ParseRevocationList(der)
	if err != nil || list.Number == nil {
		return nil, reason.New(reason.RootCRLInvalid, "it is not a version 2 CRL with a CRL number")
	}
	r := find(roots, func(r *Root) bool { return list.CheckSignatureFrom(r.Certificate) == nil })
	switch chain := defaultIssuer.Chain; {
	case r == nil:
		return nil, reason.New(reason.RootCRLInvalid, "its issuer %q is not a root of this service", list.Issuer)
	case now.Before(list.ThisUpdate) || !now.Before(list.NextUpdate):
		return nil, reason.New(reason.RootCRLInvalid, "it is valid from %s to %s; check the offline machine's clock",
			list.ThisUpdate.Format(time.RFC3339), list.NextUpdate.Format(time.RFC3339))
	case r.ID == defaultIssuer.rootID() && len(chain) > 1 && authority.Lists(list, chain[len(chain)-2].SerialNumber),
		s.compromised(chain[0], r, list):
		return nil, reason.New(reason.IssuerInUse,
			"the CRL revokes the default issuer %s; make another one the default first", defaultIssuer.ID)
	case r.CRL == nil || bytes.Equal(r.CRL.Raw, der):
		return r, nil
	case r.CRL.Number != nil && list.Number.Cmp(r.CRL.Number) <= 0:
		return nil, reason.New(reason.RootCRLInvalid, "its number is %d, and the installed CRL has %d",
			list.Number, r.CRL.Number)
	}
	for _, e := range r.CRL.RevokedCertificateEntries {
		// An outside CA may drop certificates that have expired. Those of this service last 10 years by default.
		if !authority.Lists(list, e.SerialNumber) && now.Sub(e.RevocationTime) < authority.IssuerValidity {
			return nil, reason.New(reason.RootCRLInvalid,
				"it omits the serial number %x; renew the CRL that the service serves", e.SerialNumber)
		}
	}
	return r, nil
}

func (s *Set) retireRoot(ctx context.Context, in IssuerChange) (page admin.Page[RootInfo], _ error) {
	state, err := s.refresh(ctx)
	if err != nil {
		return page, err
	}
	r := state.Root(in.ID)
	if r == nil {
		return page, reason.New(reason.NotFound, "there is no root %.64q; see quorate authority root list", in.ID)
	}
	admin.Target(ctx, "root:"+r.ID)
	if i := find(state.Issuers, func(i *Issuer) bool { return !i.retired && i.rootID() == r.ID }); i != nil {
		return page, reason.New(reason.IssuerInUse, "issuer %s is under this root; retire it first", i.ID)
	}
	signer := state.Issuers[0]
	if old := state.Root(r.replaces); old != nil && !old.retired && !in.Force {
		if _, reached := state.reach(signer); old.ID != signer.rootID() && slices.Contains(reached, old.ID) {
			return page, reason.New(reason.IssuerInUse,
				"clients of the older root %s may depend on this one; retire that first", old.ID)
		}
	}
	if _, err := s.cfg.DB.ExecContext(ctx, `UPDATE roots SET retired = 1 WHERE id = $1`, r.ID); err != nil {
		return page, err
	}
	return s.listRoots(ctx, admin.PageRequest{})
}
