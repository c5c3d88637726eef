package stepca

import (
	"crypto"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/smallstep/certificates/authority/provisioner"

	"github.com/quorate-pki/quorate/ca/authority"
	"github.com/quorate-pki/quorate/ca/crl"
	"github.com/quorate-pki/quorate/enroll"
)

// This file finds out what a takeover does to each certificate, by letting Quorate's own CA draft its renewal. A list
// of known differences would miss the next one.

// A publicKey stands for a key that is not opened. It cannot sign.
type publicKey struct {
	crypto.Signer
	public crypto.PublicKey
}

func (k publicKey) Public() crypto.PublicKey { return k.public }

// prepareRenewals gives the source the CA that [Source.renewal] needs. It fails if Quorate cannot use the issuing CA.
func (s *Source) prepareRenewals() (err error) {
	const unused = "http://ca.invalid"
	s.ca, err = authority.New(authority.Config{
		Chain: s.Chain, Key: publicKey{public: s.Chain[0].PublicKey}, Organization: "Quorate",
		DeviceDomain: "devices.invalid", OCSPURLs: []string{unused}, IssuerURL: unused,
		CRL: crl.Layout{BaseURL: unused},
	})
	return err
}

// chooseTemplates gives each provisioner the template that its credential gets, and that [Source.renewal] drafts with.
// If Quorate does not understand step-ca's template, the valid certificates decide the usages.
func (s *Source) chooseTemplates(now time.Time) (err error) {
	for i := range s.Provisioners {
		p := &s.Provisioners[i]
		p.form, p.understood = shapeOf(p.Template)
		if !p.understood {
			p.form = commonShape(slices.DeleteFunc(s.valid(now), func(c Certificate) bool {
				return s.provisionerOf(c.Origin) != i || unfit(c.Certificate) != ""
			}))
		}
		def := authority.Definition{
			Name: templateName(p.Name), Kind: authority.Server, Text: p.form.text(s.Config.AuthorityConfig.Template),
		}
		p.program, err = s.ca.Compile(def, def.Name)
		if err != nil {
			return err
		}
	}
	return nil
}

// renewal returns the certificate that Quorate would give to the holder of one that has a provisioner. It applies no
// credential's policy.
func (s *Source) renewal(c Certificate) (*x509.Certificate, error) {
	names := enroll.NamesToRenew(c.Certificate)
	req := authority.Request{
		Template: authority.Server, Program: s.Provisioners[s.provisionerOf(c.Origin)].program,
		PublicKey: c.PublicKey, DNSNames: names.DNS, IPs: names.IP, Within: c.Certificate,
	}
	if err := s.ca.CheckKey(req); err != nil {
		return nil, err
	}
	return s.ca.Preview(req)
}

// altered lists the valid certificates whose renewal would differ from them in a way that the plan does not list for
// all certificates.
func (s *Source) altered(now time.Time) (all []Stranded) {
	for _, c := range s.valid(now) {
		if s.obstacle(c) != "" {
			continue
		}
		next, err := s.renewal(c)
		if err != nil {
			continue
		}
		if changes := differences(c.Certificate, next); changes != "" {
			all = append(all, strand(c, changes))
		}
	}
	return all
}

// differences describes the subject and the extensions that a renewal does not keep.
func differences(old, next *x509.Certificate) string {
	var changes []string
	switch {
	case len(old.Subject.Names) == 0:
	case old.Subject.String() != next.Subject.String():
		changes = append(changes, fmt.Sprintf("the subject %q becomes %q", old.Subject, next.Subject))
	case !slices.Equal(old.RawSubject, next.RawSubject): // String hides the order of the attributes.
		changes = append(changes, fmt.Sprintf("the subject gets the order and the encoding of %q", next.Subject))
	}
	// The CA keeps the names, and sets the key ids, the basic constraints and the URLs itself.
	own := []string{"2.5.29.14", "2.5.29.17", "2.5.29.19", "2.5.29.31", "2.5.29.35", "1.3.6.1.5.5.7.1.1",
		provisioner.StepOIDProvisioner.String()}
	for _, e := range old.Extensions {
		same := func(x pkix.Extension) bool {
			return x.Id.Equal(e.Id) && x.Critical == e.Critical && slices.Equal(x.Value, e.Value)
		}
		if !slices.Contains(own, e.Id.String()) && !slices.ContainsFunc(next.Extensions, same) {
			changes = append(changes, fmt.Sprintf("the extension %v changes or is left out", e.Id))
		}
	}
	return strings.Join(changes, "; ")
}
