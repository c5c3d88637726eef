package authority

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"go.step.sm/crypto/x509util"

	"github.com/quorate-pki/quorate/reason"
)

// keepWithin applies Request.Within to a draft.
func (d *Draft) keepWithin(old *x509.Certificate, now time.Time) error {
	if old == nil {
		return nil
	}
	had := alternativeNames(old)
	got := alternativeNames(d.Certificate)
	if id := d.request.NFInstanceID; id != "" {
		got = append(got, "urn:uuid:"+id)
	}
	if len(had) == 0 {
		had = []string{strings.ToLower(old.Subject.CommonName)}
	}
	if !sameSet(had, got) || hasOtherNames(old) {
		return reason.New(reason.NameNotAllowed, "the CA cannot give a renewal exactly the names of certificate %x, which has %.300q; enrol again", old.SerialNumber, had)
	}
	if i := slices.IndexFunc(old.Extensions, isRestriction); i >= 0 {
		return reason.New(reason.TemplateNotAllowed, "a renewal would lose the critical extension %v of certificate %x, and with it a restriction; enrol again", old.Extensions[i].Id, old.SerialNumber)
	}
	if !d.keepUsages(old) {
		return reason.New(reason.TemplateNotAllowed,
			"template %q has none of the usages of certificate %x", d.request.programName(), old.SerialNumber)
	}
	life := old.NotAfter.Sub(old.NotBefore)
	d.NotBefore = now.Add(-min(backdate, life/10)).Truncate(time.Second)
	if end := d.NotBefore.Add(life); d.NotAfter.IsZero() || end.Before(d.NotAfter) {
		d.NotAfter = end
	}
	return nil
}

// isRestriction reports whether an extension is critical and is not one that every renewal has: keyUsage,
// subjectAltName, basicConstraints or extKeyUsage.
func isRestriction(e pkix.Extension) bool {
	return e.Critical && !slices.Contains([]string{"2.5.29.15", "2.5.29.17", "2.5.29.19", "2.5.29.37"}, e.Id.String())
}

// renewedSubject returns the JSON of the subject that a renewal can keep, or "" if old is nil or has no subject. That
// subject has only the attributes that a template can set. If the ledger would take the common name for the name of
// another host, fallback replaces it.
func renewedSubject(old *x509.Certificate, fallback string) string {
	if old == nil || len(old.Subject.Names) == 0 {
		return ""
	}
	s := old.Subject
	if looksLikeHost(s.CommonName) && !slices.Contains(alternativeNames(old), s.CommonName) {
		s.CommonName = fallback
	}
	text, _ := json.Marshal(x509util.Subject{ // Strings always encode.
		CommonName: s.CommonName, Country: s.Country, Organization: s.Organization, Locality: s.Locality,
		OrganizationalUnit: s.OrganizationalUnit, Province: s.Province, StreetAddress: s.StreetAddress,
		PostalCode: s.PostalCode,
	})
	return string(text)
}

func (r Request) programName() string {
	if r.Program != nil {
		return r.Program.Name
	}
	return string(r.Template)
}

// keepUsages removes the usages that another certificate lacks, and reports whether the rest is usable. A certificate
// without a usage extension has all usages of that kind.
func (d *Draft) keepUsages(old *x509.Certificate) bool {
	if old.KeyUsage != 0 {
		d.KeyUsage &= old.KeyUsage
	}
	if len(old.ExtKeyUsage)+len(old.UnknownExtKeyUsage) > 0 && !slices.Contains(old.ExtKeyUsage, x509.ExtKeyUsageAny) {
		d.ExtKeyUsage = slices.DeleteFunc(d.ExtKeyUsage, func(u x509.ExtKeyUsage) bool {
			return !slices.Contains(old.ExtKeyUsage, u)
		})
		d.UnknownExtKeyUsage = slices.DeleteFunc(d.UnknownExtKeyUsage, func(oid asn1.ObjectIdentifier) bool {
			return !slices.ContainsFunc(old.UnknownExtKeyUsage, oid.Equal)
		})
	}
	return d.KeyUsage&x509.KeyUsageDigitalSignature != 0 && len(d.ExtKeyUsage)+len(d.UnknownExtKeyUsage) > 0
}

// alternativeNames returns the names that crypto/x509 knows, with DNS names in lower case.
func alternativeNames(cert *x509.Certificate) (names []string) {
	for _, name := range cert.DNSNames {
		names = append(names, strings.ToLower(name))
	}
	for _, ip := range cert.IPAddresses {
		names = append(names, ip.String())
	}
	for _, uri := range cert.URIs {
		names = append(names, uri.String())
	}
	return append(names, cert.EmailAddresses...)
}

// hasOtherNames reports whether a certificate has an alternative name that crypto/x509 skips, such as a UPN.
func hasOtherNames(cert *x509.Certificate) bool {
	for _, e := range cert.Extensions {
		if e.Id.Equal(asn1.ObjectIdentifier{2, 5, 29, 17}) {
			var all []asn1.RawValue
			_, err := asn1.Unmarshal(e.Value, &all)
			return err != nil || len(all) != len(alternativeNames(cert))
		}
	}
	return false
}

func sameSet(a, b []string) bool {
	set := func(names []string) []string { return slices.Compact(slices.Sorted(slices.Values(names))) }
	return slices.Equal(set(a), set(b))
}
