package profile

import (
	"bytes"
	"slices"

	"github.com/quorate-pki/quorate/reason"
)

// KeyUsage is a set of key usages: bit i of RFC 5280 section 4.2.1.3 as 1<<i.
type KeyUsage uint16

// Key usages that profiles allow. No profile allows keyCertSign or cRLSign, because a device certificate must not issue
// others.
const (
	DigitalSignature KeyUsage = 1 << 0
	KeyEncipherment  KeyUsage = 1 << 2
	KeyAgreement     KeyUsage = 1 << 4
)

// SANKind is a kind of subject alternative name: the GeneralName's context tag (RFC 5280 section 4.2.1.6).
type SANKind uint8

// SANDNS is dNSName. The other kinds are declared next to their parsers.
const SANDNS SANKind = 2

// lastSANKind is registeredID.
const lastSANKind SANKind = 8

// extensions parses the extensions of a self-issued certificate, in any order (RFC 5280 section 4.1). It fully parses
// those that some profile allows. For the others it keeps only the OID, so that the profile check can reject them.
func (c *Certificate) extensions(list *der) {
	c.each(list, c.extension)
	// In a self-signed certificate, both identifiers refer to the same key (RFC 5280 section 4.2.1.1).
	if list.err == nil && c.subjectKeyID != nil && c.authorityKeyID != nil &&
		!bytes.Equal(c.subjectKeyID, c.authorityKeyID) {
		list.fail(reason.ExtensionForm, "authority and subject key identifier differ")
	}
}

// each calls read for each extension in a list. read must consume the whole value.
func (c *Certificate) each(list *der, read func(oid OID, critical bool, value *der)) {
	if list.err == nil && len(list.rest) == 0 && !list.lax {
		list.fail(reason.ExtensionForm, "an empty list of extensions")
	}
	seen := map[OID]bool{}
	value := new(der) // read makes it escape, so all extensions share one
	for list.err == nil && len(list.rest) > 0 {
		e := list.inside(tagSequence)
		oid := e.oid()
		critical := false
		if len(e.rest) > 0 && e.rest[0] == tagBoolean {
			critical = e.boolean()
		}
		*value = e.content(tagOctetString)
		e.end()
		if e.err == nil && seen[oid] {
			e.fail(reason.ExtensionDuplicate, "%s", describe(oid))
		}
		e.close(list)
		if list.err != nil {
			return
		}
		seen[oid] = true
		c.Extensions = append(c.Extensions, oid)
		read(oid, critical, value)
		value.end()
		if value.err != nil {
			value.err = reason.New(value.err.Code, "%s: %s", describe(oid), value.err.Detail)
		}
		value.close(list)
	}
}

func (c *Certificate) extension(oid OID, critical bool, value *der) {
	switch oid {
	case extSKI:
		c.subjectKeyID = keyIdentifier(value, value.take(tagOctetString), critical)
	case extAKI:
		c.authorityKeyIdentifier(value, critical)
	case extKeyUsage:
		c.KeyUsage = KeyUsage(value.flags())
		c.keyUsageCritical = critical
	case extEKU:
		c.extendedKeyUsage(value)
	case extBasicConstraints:
		_, c.basicConstraints = value.takeWhole(tagSequence)
	case extSAN:
		c.sanCritical = critical
		c.alternativeNames(value)
	case extNFTypes:
		// Only profiles that allow this extension parse it.
		c.nfTypes = value.rest
		c.nfTypesCritical = critical
		value.rest = nil
	default:
		value.rest = nil // skipped, because no profile allows it
	}
}

// keyIdentifier checks a subject or authority key identifier. It must have 1 to 64 octets and must not be critical (RFC
// 5280 sections 4.2.1.1 and 4.2.1.2). The issuer may derive it in any way.
func keyIdentifier(value *der, id []byte, critical bool) []byte {
	if value.err == nil && (critical || len(id) == 0 || len(id) > 64) {
		value.fail(reason.ExtensionForm, "a key identifier must have 1 to 64 octets and not be critical")
	}
	return id
}

// authorityKeyIdentifier accepts only the keyIdentifier form. In a self-issued certificate, the issuer and serial
// number form would only repeat other fields, and implementations disagree about how to handle a mismatch.
func (c *Certificate) authorityKeyIdentifier(value *der, critical bool) {
	s := value.inside(tagSequence)
	id, present := s.optional(tagContext)
	if s.err == nil && (!present || len(s.rest) > 0) {
		s.fail(reason.ExtensionForm, "authorityKeyIdentifier must be keyid only, without issuer and serial")
	}
	s.close(value)
	c.authorityKeyID = keyIdentifier(value, id, critical)
}

func (c *Certificate) extendedKeyUsage(value *der) {
	s := value.inside(tagSequence)
	if s.err == nil && len(s.rest) == 0 {
		s.fail(reason.ExtendedKeyUsageForm, "empty")
	}
	seen := map[OID]bool{}
	for s.err == nil && len(s.rest) > 0 {
		oid := s.oid()
		if s.err == nil && seen[oid] && !s.lax {
			s.fail(reason.ExtendedKeyUsageForm, "%s twice", oid)
		}
		seen[oid] = true
		c.EKUs = append(c.EKUs, oid)
	}
	s.close(value)
}

// alternativeNames parses GeneralNames. It validates DNS names, and keeps other kinds unparsed for the profile check.
func (c *Certificate) alternativeNames(value *der) {
	s := value.inside(tagSequence)
	if s.err == nil && len(s.rest) == 0 && !s.lax {
		s.fail(reason.SANMissing, "an empty list")
	}
	seen := map[string]bool{}
	for s.err == nil && len(s.rest) > 0 {
		at := s.at
		tag, content, whole := s.element()
		if s.err != nil {
			break
		}
		kind := SANKind(tag & 0x1f)
		name := string(content)
		switch {
		case tag&0xc0 != tagContext || kind > lastSANKind || (kind == SANDNS && tag != tagContext|byte(SANDNS)):
			s.fail(reason.DERTag, "%#02x where an alternative name belongs at byte %d", tag, at)
		case seen[string(whole)] && !s.lax:
			s.fail(reason.SANDuplicate, "%q", name)
		case kind != SANDNS:
			c.otherNames = append(c.otherNames, otherName{kind, tag, content})
		case s.lax:
			c.issuedDNSName(s, name)
		case !ValidDNSName(name):
			s.fail(reason.DNSName, "%q", name)
		default:
			c.DNSNames = append(c.DNSNames, name)
		}
		seen[string(whole)] = true
	}
	s.close(value)
}

// issuedDNSName records a dNSName of a certificate that a CA issued, or makes the list fail.
func (c *Certificate) issuedDNSName(list *der, name string) {
	host, ok := canonicalHost(name)
	switch {
	case ok:
	case ValidHostName(host): // It has one label.
		c.onlyForOperators(reason.New(reason.DNSName, "%s: %q", describe(extSAN), name))
	default:
		list.fail(reason.DNSName, "%q", name)
		return
	}
	if !slices.Contains(c.DNSNames, host) {
		c.DNSNames = append(c.DNSNames, host)
	}
}
