package profile

import (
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
// serialNumber attribute.
func ParseOperator(raw []byte) (*Certificate, error) {
	c, err := ParseIssued(raw)
	if err == nil {
		c.DeviceSerial, c.serialFromHost = string(c.serial), false
	}
	return c, err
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
		Extensions:   append(usualExtensions(), extAIA, extCRLDP, extPolicies),
		KeyUsageMust: DigitalSignature,
		KeyUsageMay:  KeyEncipherment | KeyAgreement,
		EKUs:         []OID{EKUClientAuth, EKUServerAuth, EKUIPsecIKE, EKUIKEIntermediate},
		SANs:         []SANKind{SANDNS},
		SANRequired:  true,
		Wildcards:    c.serial == nil,
		NotCA:        true,
	}
	if slices.Contains(c.Extensions, extNFTypes) { // a network function or SEPP (3GPP TS 33.310 clause 6.1.3c)
		p.Extensions, p.SANs = append(p.Extensions, extNFTypes), append(p.SANs, SANURI)
		p.HomeDomain, p.Instance, p.NFTypes = true, true, true
	}
	if err := p.checkStrictly(c, int64(blockTime/1000), Grant{}); err != nil {
		return nil, err
	}
	// Some clients take a commonName for a host name, so it must not be a name whose ownership nobody checks.
	if name := string(c.common); mayBeHost(name) && !slices.Contains(c.DNSNames, name) {
		return nil, reason.New(reason.CommonName, "%q", name)
	}
	if len(c.hosts) > 0 {
		return nil, reason.New(reason.CommonName, "%q", c.hosts[0])
	}
	return p, nil
}

// isWildcard reports whether a name is "*." followed by a valid DNS name (RFC 9525 section 6.3).
func isWildcard(name string) bool {
	base, ok := strings.CutPrefix(name, "*.")
	return ok && len(name) <= 253 && ValidDNSName(base)
}
