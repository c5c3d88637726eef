package ca

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/reason"
)

var oidNameConstraints = asn1.ObjectIdentifier{2, 5, 29, 30}

// CheckIssued reports whether clients will accept a certificate that chain[0] has just signed. The chain's own
// signatures must have been checked before. CheckIssued applies the validity periods, extended key usages and name
// constraints of the chain (RFC 5280 section 6.1), including the directoryName constraints that crypto/x509 ignores.
// The error has the code reason.ChainInvalid.
func CheckIssued(cert *x509.Certificate, chain []*x509.Certificate, now time.Time) error {
	constrained := false
	for i, issuer := range chain {
		if now.After(issuer.NotAfter) {
			return reason.New(reason.ChainInvalid, "%q expired at %s",
				issuer.Subject, issuer.NotAfter.Format(time.RFC3339))
		}
		for _, below := range append([]*x509.Certificate{cert}, chain[:i]...) {
			if !permits(issuer, below.RawSubject) {
				return reason.New(reason.ChainInvalid, "the name constraints of %q do not permit the subject %q",
					issuer.Subject, below.Subject)
			}
		}
		constrained = constrained || nameConstraints(issuer) != nil ||
			len(issuer.ExtKeyUsage)+len(issuer.UnknownExtKeyUsage) > 0
	}
	if !constrained {
		return nil // Building the path would only verify the signatures again.
	}
	opts := x509.VerifyOptions{
		Roots:         x509.NewCertPool(),
		Intermediates: x509.NewCertPool(),
		CurrentTime:   now,
		KeyUsages:     cert.ExtKeyUsage,
	}
	if len(opts.KeyUsages) == 0 || slices.Contains(opts.KeyUsages, x509.ExtKeyUsageOCSPSigning) {
		opts.KeyUsages = []x509.ExtKeyUsage{x509.ExtKeyUsageAny} // A CA need not have OCSPSigning to delegate it.
	}
	for i, issuer := range chain {
		handled := *issuer
		handled.UnhandledCriticalExtensions = slices.DeleteFunc(slices.Clone(issuer.UnhandledCriticalExtensions),
			oidNameConstraints.Equal)
		if i == len(chain)-1 {
			opts.Roots.AddCert(&handled)
		} else {
			opts.Intermediates.AddCert(&handled)
		}
	}
	leaf := *cert
	leaf.UnhandledCriticalExtensions = nil // They are for the relying party.
	if _, err := leaf.Verify(opts); err != nil {
		return reason.New(reason.ChainInvalid, "%q under %q: %v", cert.Subject, chain[0].Subject, err)
	}
	return nil
}

// PermittedSubject returns the subject, in DER, of a certificate whose name does not matter to clients. That is
// preferred, unless the chain's name constraints forbid it and permit a subtree. It is then that subtree's name
// followed by commonName.
func PermittedSubject(preferred []byte, commonName string, chain ...*x509.Certificate) []byte {
	candidates := [][]byte{preferred}
	last, _ := asn1.Marshal(pkix.Name{CommonName: commonName}.ToRDNSequence()[0]) // A string always encodes.
	for _, issuer := range chain {
		permitted, _ := directorySubtrees(issuer)
		for _, base := range permitted {
			var rdns []asn1.RawValue
			if _, err := asn1.Unmarshal(base, &rdns); err == nil {
				name, _ := asn1.Marshal(append(rdns, asn1.RawValue{FullBytes: last}))
				candidates = append(candidates, name)
			}
		}
	}
	for _, name := range candidates {
		if !slices.ContainsFunc(chain, func(issuer *x509.Certificate) bool { return !permits(issuer, name) }) {
			return name
		}
	}
	return preferred
}

func nameConstraints(cert *x509.Certificate) []byte {
	for _, e := range cert.Extensions {
		if e.Id.Equal(oidNameConstraints) {
			return e.Value
		}
	}
	return nil
}

// directorySubtrees returns the names, in DER, of a CA's directoryName constraints (RFC 5280 section 4.2.1.10).
func directorySubtrees(issuer *x509.Certificate) (permitted, excluded [][]byte) {
	type subtree struct{ Base asn1.RawValue }
	var constraints struct {
		Permitted []subtree `asn1:"optional,tag:0"`
		Excluded  []subtree `asn1:"optional,tag:1"`
	}
	_, _ = asn1.Unmarshal(nameConstraints(issuer), &constraints) // crypto/x509 has checked the structure, if it exists.
	names := func(subtrees []subtree) (out [][]byte) {
		const tagDirectoryName = 4
		for _, s := range subtrees {
			if s.Base.Class == asn1.ClassContextSpecific && s.Base.Tag == tagDirectoryName {
				out = append(out, s.Base.Bytes)
			}
		}
		return out
	}
	return names(constraints.Permitted), names(constraints.Excluded)
}

// permits reports whether a CA's directoryName constraints allow a subject. They do not apply to an empty one.
func permits(issuer *x509.Certificate, subject []byte) bool {
	permitted, excluded := directorySubtrees(issuer)
	if len(permitted)+len(excluded) == 0 || len(subject) <= 2 {
		return true
	}
	name, _ := canonicalName(subject)
	contains := func(der []byte) bool {
		base, ok := canonicalName(der)
		return ok && len(base) <= len(name) && slices.Equal(base, name[:len(base)])
	}
	return (len(permitted) == 0 || slices.ContainsFunc(permitted, contains)) && !slices.ContainsFunc(excluded, contains)
}

// canonicalName returns one string for each relative distinguished name. It ignores the string type, the case and
// repeated spaces (RFC 5280 section 7.1).
func canonicalName(der []byte) (name []string, ok bool) {
	var rdns pkix.RDNSequence
	if _, err := asn1.Unmarshal(der, &rdns); err != nil {
		return nil, false
	}
	for _, rdn := range rdns {
		var attributes []string
		for _, a := range rdn {
			attributes = append(attributes,
				fmt.Sprintf("%v=%q", a.Type, strings.Fields(strings.ToLower(fmt.Sprint(a.Value)))))
		}
		slices.Sort(attributes)
		name = append(name, strings.Join(attributes, "+"))
	}
	return name, true
}
