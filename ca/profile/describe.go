package profile

import (
	"fmt"
	"net/netip"
	"strconv"
	"strings"
)

// This file formats values for error messages. Validation results do not depend on it.

// describe returns an object identifier in dotted form, after its name if that is well known.
func describe(oid OID) string {
	dotted := oid.String()
	name := map[string]string{
		"2.5.29.14":             "subjectKeyIdentifier",
		"2.5.29.15":             "keyUsage",
		"2.5.29.17":             "subjectAltName",
		"2.5.29.19":             "basicConstraints",
		"2.5.29.30":             "nameConstraints",
		"2.5.29.31":             "cRLDistributionPoints",
		"2.5.29.32":             "certificatePolicies",
		"2.5.29.35":             "authorityKeyIdentifier",
		"2.5.29.37":             "extKeyUsage",
		"1.3.6.1.5.5.7.1.1":     "authorityInfoAccess",
		"1.3.6.1.5.5.7.1.34":    "nfTypes",
		"2.16.840.1.113730.1.1": "nsCertType",
		"1.3.6.1.4.1.32473.1.2": "zone",
		"1.3.6.1.4.1.32473.1.3": "challengeOnly",

		"2.5.29.37.0":        "anyExtendedKeyUsage",
		"1.3.6.1.5.5.7.3.1":  "serverAuth",
		"1.3.6.1.5.5.7.3.2":  "clientAuth",
		"1.3.6.1.5.5.7.3.3":  "codeSigning",
		"1.3.6.1.5.5.7.3.4":  "emailProtection",
		"1.3.6.1.5.5.7.3.9":  "OCSPSigning",
		"1.3.6.1.5.5.7.3.17": "ipsecIKE",

		"1.2.840.113549.1.1.4":  "md5WithRSAEncryption",
		"1.2.840.113549.1.1.5":  "sha1WithRSAEncryption",
		"1.2.840.113549.1.1.10": "RSASSA-PSS",
		"1.2.840.113549.1.1.13": "sha512WithRSAEncryption",
		"1.2.840.10045.4.1":     "ecdsa-with-SHA1",
		"1.2.840.10045.4.3.4":   "ecdsa-with-SHA512",
		"1.3.101.113":           "Ed448",
		"1.3.132.0.10":          "secp256k1",
		"1.3.132.0.35":          "P-521",
		"1.3.36.3.3.2.8.1.1.7":  "brainpoolP256r1",
		"1.3.36.3.3.2.8.1.1.11": "brainpoolP384r1",
	}[dotted]
	if name == "" {
		return dotted
	}
	return name + " (" + dotted + ")"
}

// FormatName formats the DER of a distinguished name as a quoted string, with the attributes in their encoded order.
func FormatName(name []byte) string {
	_, all := (&der{rest: name, lax: true}).anyName()
	var parts []string
	for _, a := range all {
		text, ok := a.text()
		if !ok {
			text = fmt.Sprintf("#%x", a.value)
		}
		parts = append(parts, attributeName(a.oid)+"="+text)
	}
	return strconv.Quote(strings.Join(parts, ", "))
}

// list names the bits that are set.
func (u KeyUsage) list() string {
	names := u.Names()
	if u == 0 || u>>9 != 0 {
		names = append(names, fmt.Sprintf("the bits %#04x", uint16(u)))
	}
	return strings.Join(names, ", ")
}

// describeConstraints explains how a basicConstraints value differs from the required empty sequence.
func describeConstraints(whole []byte) string {
	var c Certificate
	c.constraints(&der{rest: whole, lax: true})
	if c.isCA {
		return "CA:TRUE"
	}
	return fmt.Sprintf("basicConstraints is encoded as %x, not as 3000", whole)
}

// String returns the kind of the name and its value.
func (n otherName) String() string {
	kind := [...]string{"otherName", "rfc822Name", "dNSName", "x400Address", "directoryName", "ediPartyName", "URI",
		"iPAddress", "registeredID"}[n.kind]
	switch address, isAddress := netip.AddrFromSlice(n.content); {
	case n.kind == sanIP && isAddress:
		return kind + " " + address.String()
	case n.kind == SANOther:
		return kind + " of type " + (&der{rest: n.content, lax: true}).oid().String()
	case kind == "directoryName":
		return kind + " " + FormatName(n.content)
	}
	return fmt.Sprintf("%s %q", kind, n.content)
}
