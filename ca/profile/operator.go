package profile

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/quorate-pki/quorate/reason"
)

// Operator is the id of the profile of operator certificates. All and ByID do not have it, because it is not granted
// and no publication can name it: every operator certificate has it, and no other certificate does.
const Operator uint16 = 64

// OperatorName is the name of the Operator profile.
const OperatorName = "operator"

// ParseOperator reads an operator certificate. It is like ParseIssued, but DeviceSerial is only ever the subject's
// serialNumber attribute. It also accepts a dNSName of one label, and a commonName that repeats such a name or an
// iPAddress.
func ParseOperator(raw []byte) (*Certificate, error) {
	c, err := parse(raw, true)
	if err != nil {
		return nil, err
	}
	c.DeviceSerial = string(c.serial)
	c.serialFromHost = false
	return c, nil
}

// CheckOperator validates a certificate that an operator's CA issued, at a block time in ms since 1970 UTC, and returns
// the profile that it applied. The profile admits what any template of the operator's CA may produce, and no CA
// certificate or OCSP signer. CheckOperator checks no signature and no ownership. Every error is a *reason.Error.
func CheckOperator(c *Certificate, blockTime uint64) (*Profile, error) {
	p := &Profile{
		ID: Operator, Name: OperatorName,
		Keys:         []KeyRule{{P256, 256, 0}, {P384, 384, 0}, {Ed25519, 256, 0}, {RSA, 2048, 0}},
		SigAlgs:      allSigAlgs(),
		MaxYears:     25,
		Ahead:        hour,
		Extensions:   append(usualExtensions(), extAIA, extCRLDP, extPolicies, ExtZone, ExtChallengeOnly),
		KeyUsageMust: DigitalSignature,
		KeyUsageMay:  KeyEncipherment | KeyAgreement,
		EKUs:         []OID{EKUClientAuth, EKUServerAuth, EKUIPsecIKE, EKUIKEIntermediate},
		SANs:         []SANKind{SANDNS, sanIP, SANURI},
		SANRequired:  true,
		Wildcards:    c.serial == nil,
		NotCA:        true,
	}
	if slices.Contains(c.Extensions, extNFTypes) { // a network function or SEPP (3GPP TS 33.310 clause 6.1.3c)
		p.Extensions = append(p.Extensions, extNFTypes)
		p.HomeDomain = true
		p.Instance = true
		p.NFTypes = true
	}
	if err := p.checkStrictly(c, int64(blockTime/1000), Grant{}); err != nil {
		return nil, err
	}
	if slices.Contains(c.Extensions, ExtZone) && c.Zone() == "" {
		return nil, reason.New(reason.ExtensionForm, "the zone must be a UTF8String with %s", ZoneSyntax)
	}
	if err := c.checkChallengeOnly(); err != nil {
		return nil, err
	}
	// Some clients take a commonName for a host name, so it must not be a name whose ownership nobody checks.
	if name := string(c.common); mayBeHost(name) && !c.hasAlternativeName(name) {
		return nil, reason.New(reason.CommonName, "%q", name)
	}
	if err := c.operatorNames(); err != nil {
		return nil, err
	}
	return p, nil
}

// operatorNames checks the alternative names that are not DNS names. No organisation owns an address, so an address
// must be private. A URI must have a host, whose owner the ledger checks. Otherwise a URN or a DID could name another
// organisation's network function or device.
func (c *Certificate) operatorNames() *reason.Error {
	var hosts []string
	for _, n := range c.otherNames {
		switch addr, _ := netip.AddrFromSlice(n.content); {
		case n.tag != tagContext|byte(n.kind):
			return reason.New(reason.SANKind, "%s has the tag %#02x", n, n.tag)
		case n.kind == sanIP && !PrivateAddress(addr):
			return reason.New(reason.SANKind, "%s is not a private address", n)
		case n.kind == SANURI && !c.isNF():
			host, ok := URIHost(string(n.content))
			if !ok {
				return reason.New(reason.SANKind, "%s is not of the form scheme://host/path", n)
			}
			hosts = append(hosts, host)
		}
	}
	for _, host := range c.hosts {
		if !slices.Contains(hosts, host) {
			return reason.New(reason.CommonName, "%q", host)
		}
	}
	if len(c.DNSNames) == 0 && !c.isNF() && (c.serial != nil || len(c.Addresses()) == 0) {
		return reason.New(reason.DNSNameMissing, "")
	}
	return nil
}

// hasAlternativeName reports whether a text is one of the dNSNames, or one of the iPAddresses in its standard form.
func (c *Certificate) hasAlternativeName(text string) bool {
	return slices.Contains(c.DNSNames, text) || slices.Contains(c.Addresses(), text)
}

// Addresses returns the IP addresses among the alternative names, as text. The ledger does not endorse them.
func (c *Certificate) Addresses() (out []string) {
	for _, n := range c.otherNames {
		if addr, ok := netip.AddrFromSlice(n.content); ok && n.kind == sanIP {
			out = append(out, addr.String())
		}
	}
	return out
}

// URIs returns the URIs among the alternative names.
func (c *Certificate) URIs() (out []string) {
	for _, n := range c.otherNames {
		if n.kind == SANURI {
			out = append(out, string(n.content))
		}
	}
	return out
}

// URIHost returns the host of a URI that an operator certificate may have, or false for any other URI. The form is
// scheme://host[:port][/path] with a lower-case scheme and host name. Parsers agree about the host of such a URI.
func URIHost(uri string) (host string, ok bool) {
	scheme, rest, _ := strings.Cut(uri, "://")
	authority, path, _ := strings.Cut(rest, "/")
	host, port, _ := strings.Cut(authority, ":")
	return host, scheme != "" && only(scheme[:1], lower) && only(scheme, lower+digits+"+-.") && ValidDNSName(host) &&
		only(port, digits) && only(path, letters+digits+"-._~%!$&'()*+,;=:@/")
}

// isWildcard reports whether a name is "*." followed by a valid DNS name (RFC 9525 section 6.3).
func isWildcard(name string) bool {
	base, ok := strings.CutPrefix(name, "*.")
	return ok && len(name) <= 253 && ValidDNSName(base)
}
