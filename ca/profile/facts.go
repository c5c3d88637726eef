package profile

import "slices"

// This file provides certificate fields as strings for admission rules (docs/guides/member/rules.md). The strings are
// part of the protocol.

// Attribute is an attribute of a subject.
type Attribute struct{ Type, Value string }

// attributeName returns an attribute's short name (RFC 4519, RFC 4514 section 3, RFC 5280 appendix A), or its dotted
// OID if it is not listed here.
func attributeName(oid OID) string {
	switch oid {
	case oidCommonName:
		return "CN"
	case oidSerialNumber:
		return "serialNumber"
	case oidCountryName:
		return "C"
	case "\x55\x04\x07": // 2.5.4.7
		return "L"
	case "\x55\x04\x08": // 2.5.4.8
		return "ST"
	case "\x55\x04\x09": // 2.5.4.9
		return "street"
	case oidOrganizationName:
		return "O"
	case "\x55\x04\x0b": // 2.5.4.11
		return "OU"
	case "\x55\x04\x0c": // 2.5.4.12
		return "title"
	case "\x09\x92\x26\x89\x93\xf2\x2c\x64\x01\x19": // 0.9.2342.19200300.100.1.25
		return "DC"
	case oidEmailAddress:
		return "emailAddress"
	}
	return oid.String()
}

// Attributes returns the attributes of the subject, in order. Only the first attribute of each type is returned, and
// only if its value is text.
func (c *Certificate) Attributes() []Attribute {
	var out []Attribute
	_, all := (&der{rest: c.Subject, lax: true}).anyName()
	seen := map[OID]bool{}
	for _, a := range all {
		if text, ok := a.text(); ok && !seen[a.oid] {
			out = append(out, Attribute{attributeName(a.oid), text})
		}
		seen[a.oid] = true
	}
	return out
}

// AttributeValues returns the distinct, non-empty texts of one type of attribute in the subject. name is a short name
// as in Attributes, or a dotted OID.
func (c *Certificate) AttributeValues(name string) (values []string) {
	_, all := (&der{rest: c.Subject, lax: true}).anyName()
	for _, a := range all {
		text, ok := a.text()
		if ok && text != "" && (attributeName(a.oid) == name || a.oid.String() == name) &&
			!slices.Contains(values, text) {
			values = append(values, text)
		}
	}
	return values
}

// Names returns the names of the bits that are set, in bit order (RFC 5280 section 4.2.1.3).
func (u KeyUsage) Names() []string {
	var out []string
	for i, name := range []string{
		"digitalSignature", "nonRepudiation", "keyEncipherment", "dataEncipherment", "keyAgreement", "keyCertSign",
		"cRLSign", "encipherOnly", "decipherOnly",
	} {
		if u&(1<<i) != 0 {
			out = append(out, name)
		}
	}
	return out
}

// EKUName returns the name of an extended key usage, or its dotted OID if no profile allows it.
func EKUName(oid OID) string {
	switch oid {
	case EKUServerAuth:
		return "serverAuth"
	case EKUClientAuth:
		return "clientAuth"
	case EKUIPsecIKE:
		return "ipsecIKE"
	case EKUIKEIntermediate:
		return "iKEIntermediate"
	}
	return oid.String()
}
