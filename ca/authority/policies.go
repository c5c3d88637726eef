package authority

import (
	"crypto/x509"
	"encoding/asn1"
	"slices"

	"github.com/quorate-pki/quorate/ca/profile"
)

// IPsecPolicy is the certificate policy (RFC 5280 section 4.2.1.4) of a certificate that is meant for an IPsec tunnel.
// strongSwan ignores extended key usages, but it can demand a policy. The arc is provisional, like that of
// profile.ExtZone.
const IPsecPolicy = "1.3.6.1.4.1.32473.1.4"

// anyPolicy is in every CA certificate that this package signs. strongSwan ignores a certificate's policy unless each
// CA above it allows that policy, and it includes the root in this check.
const anyPolicy = "2.5.29.32.0"

func policyOID(dotted string) x509.OID {
	oid, _ := x509.ParseOID(dotted) // The callers pass constants.
	return oid
}

// setIPsecPolicy gives the draft IPsecPolicy if it has the usage ipsecIKE and its holder has shown a credential. A
// template cannot add the policy in another way.
func (d *Draft) setIPsecPolicy() {
	d.Policies = slices.DeleteFunc(d.Policies, policyOID(IPsecPolicy).Equal)
	isIKE := func(usage asn1.ObjectIdentifier) bool { return usage.String() == profile.EKUIPsecIKE.String() }
	if !d.request.ChallengeOnly && slices.ContainsFunc(d.UnknownExtKeyUsage, isIKE) {
		d.Policies = append(d.Policies, policyOID(IPsecPolicy))
	}
	d.PolicyIdentifiers = nil // crypto/x509 would encode this older field under a GODEBUG setting.
}
