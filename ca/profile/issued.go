package profile

import (
	"bytes"
	"slices"

	"github.com/quorate-pki/quorate/reason"
)

// ParseIssued reads a certificate that a CA issued. Installed certificates cannot be changed, so it accepts what
// OpenSSL accepts unless the cryptography is weak or the meaning is ambiguous. docs/reference/profiles.md lists the
// differences from Parse.
//
// DNS names are returned in lower case. DeviceSerial is the first of these that the certificate has:
//
//  1. the subject's serialNumber or UID attribute;
//  2. the serial number of a hardwareModuleName, if it is text;
//  3. the commonName, or its first label in upper case if it is a host name;
//  4. the serial number of a hardwareModuleName, in upper-case hex;
//  5. the first label of the first dNSName, in upper case.
//
// A network function's certificate has a DeviceSerial only if it has a serialNumber attribute.
//
// ParseIssued does not verify the signature; IssuedBy does. Every error is a *reason.Error. The result aliases raw,
// which must not change.
func ParseIssued(raw []byte) (*Certificate, error) {
	c, err := parse(raw, true)
	if err != nil {
		return nil, err
	}
	if c.notAnIdentity != nil {
		return nil, c.notAnIdentity
	}
	return c, nil
}

// Read reads a certificate that may have been published. It is like Parse if the issuer equals the subject. Otherwise
// it is like ParseIssued, and also accepts the names that only ParseOperator accepts.
func Read(raw []byte) (*Certificate, error) {
	tbs := (&der{rest: raw, lax: true}).inside(tagSequence).inside(tagSequence)
	tbs.optional(tagConstructed) // version
	tbs.take(tagInteger)         // serialNumber
	tbs.take(tagSequence)        // signature
	_, issuer := tbs.takeWhole(tagSequence)
	tbs.take(tagSequence) // validity
	_, subject := tbs.takeWhole(tagSequence)
	return parse(raw, tbs.err == nil && !bytes.Equal(issuer, subject))
}

// Issued reports whether the certificate was read as one that a CA issued.
func (c *Certificate) Issued() bool { return c.issued }

// extKeyAttestation is Android's key attestation extension.
const extKeyAttestation OID = "\x2b\x06\x01\x04\x01\xd6\x79\x02\x01\x11" // 1.3.6.1.4.1.11129.2.1.17

// SharesSerialNumber reports whether c is an Android key attestation. All of those have the serial number 1, so an OCSP
// CertID cannot name one.
func (c *Certificate) SharesSerialNumber() bool {
	return bytes.Equal(c.Serial, []byte{1}) && slices.Contains(c.Extensions, extKeyAttestation)
}

// KeyID returns the CA's subjectKeyIdentifier, or nil if it has none.
func (a *Authority) KeyID() []byte { return a.subjectKeyID }

// NamesIssuer checks that a certificate names a CA as its issuer. The issuer must be the CA's subject byte for byte,
// because OCSP identifies the CA by a hash of that name. The key identifiers must be equal if both certificates have
// one. NamesIssuer does not verify the signature.
func (c *Certificate) NamesIssuer(subject, keyID []byte) *reason.Error {
	if !bytes.Equal(c.Issuer, subject) {
		issuer := FormatName(c.Issuer)
		ca := FormatName(subject)
		if issuer == ca {
			return reason.New(reason.IssuerName, "the issuer %s is encoded differently in the CA's certificate", issuer)
		}
		return reason.New(reason.IssuerName, "the issuer is %s, the CA is %s", issuer, ca)
	}
	if len(keyID) > 0 && len(c.authorityKeyID) > 0 && !bytes.Equal(c.authorityKeyID, keyID) {
		return reason.New(reason.AuthorityKeyID, "%x, the CA's is %x", c.authorityKeyID, keyID)
	}
	return nil
}

// IssuedBy reports whether key signed the certificate.
func (c *Certificate) IssuedBy(key *PublicKey) bool {
	return !c.tooLight(key) && key.Verify(c.SigAlg, c.TBS, c.Signature)
}

// issuedExtension reads one extension of a certificate that a CA issued.
func (c *Certificate) issuedExtension(oid OID, critical bool, value *der) {
	switch oid {
	case extAKI:
		c.authorityKeyID, _ = value.inside(tagSequence).optional(tagContext)
	case extBasicConstraints:
		c.constraints(value)
	case extNetscapeType:
		const caBits = 1<<5 | 1<<6 | 1<<7 // sslCA, emailCA, objCA
		c.netscapeCA = value.flags()&caBits != 0
	case ExtZone:
		c.zone = value.rest
	case ExtChallengeOnly:
		c.challengeOnly = value.rest
	case extKeyUsage, extEKU, extSAN, extNFTypes:
		c.extension(oid, critical, value)
		return
	}
	skipRest(oid, critical, value)
}

// skipRest skips what is left of an extension. It refuses a critical extension that common software does not know,
// because that software refuses the certificate (RFC 5280 section 4.2).
func skipRest(oid OID, critical bool, value *der) {
	known := []OID{extKeyUsage, extEKU, extSAN, extBasicConstraints, extNameConstraints, extCRLDP, extPolicies,
		extPolicyMappings, extPolicyConstraints, extInhibitAnyPolicy, extNetscapeType}
	if critical && !slices.Contains(known, oid) {
		value.fail(reason.ExtensionNotAllowed, "it must not be critical")
	}
	value.rest = nil
}

// checkIssued is Check for a certificate that a CA issued. The CA chooses lifetimes, usages and extensions. The ledger
// validates only what it depends on: strong keys, the names, and that the certificate cannot act for its CA.
func (p *Profile) checkIssued(c *Certificate, now int64, g Grant) error {
	if c.notAnIdentity != nil {
		return c.notAnIdentity
	}
	if err := c.strongKeys(g); err != nil {
		return err
	}
	if err := p.subject(c); err != nil {
		return err
	}
	if err := p.dates(c, now, false); err != nil {
		return err
	}
	if err := c.endEntity(); err != nil {
		return err
	}
	if err := p.issuedPurpose(c); err != nil {
		return err
	}
	if err := p.issuedNames(c); err != nil {
		return err
	}
	if err := p.networkFunction(c); err != nil {
		return err
	}
	return nil
}

// strongKeys refuses a weak key, and a key of the device or its CA that needs a grant that is missing.
func (c *Certificate) strongKeys(g Grant) *reason.Error {
	switch caBits := 8 * len(c.Signature); {
	case (c.Key.Kind == SM2 || c.SigAlg == SM2WithSM3) && !g.SM2:
		return errNoSM2()
	case c.Key.factored:
		return reason.New(reason.KeyWeak, "RSA modulus can be factored because its primes are too close")
	case c.Key.Kind == RSA && c.Key.Bits < minAuthorityModulus && !g.LegacyRSA2048:
		return reason.New(reason.LegacyKeyNotGranted, "RSA of %d bits needs the grant legacy_rsa", c.Key.Bits)
	case c.SigAlg.fits(RSA) && caBits >= minModulus && caBits < minAuthorityModulus && !g.LegacyRSA2048:
		// The grant may have been withdrawn since the CA was registered.
		return reason.New(reason.LegacyKeyNotGranted, "the CA's RSA key of %d bits needs the grant legacy_rsa", caBits)
	}
	return nil
}

// endEntity refuses a certificate that can sign certificates, CRLs or OCSP responses.
func (c *Certificate) endEntity() *reason.Error {
	switch signs := c.KeyUsage & (KeyCertSign | CRLSign); {
	case c.isCA:
		return reason.New(reason.BasicConstraintsForm, "CA:TRUE")
	case signs != 0:
		return reason.New(reason.KeyUsageForm, "a device must not have %s", signs.list())
	case c.netscapeCA:
		return reason.New(reason.ExtensionNotAllowed, "%s marks the certificate as a CA", describe(extNetscapeType))
	}
	for _, oid := range c.EKUs {
		if oid == ekuOCSPSigning || oid == ekuAny {
			return reason.New(reason.ExtendedKeyUsageForm, "%s lets a device sign OCSP responses", describe(oid))
		}
	}
	return nil
}

// issuedPurpose refuses a certificate whose extended key usages exclude every use of a profile that requires some.
func (p *Profile) issuedPurpose(c *Certificate) *reason.Error {
	wanted := p.EKUs
	if slices.Contains(p.EKUMust, EKUServerAuth) {
		wanted = p.EKUMust
	}
	if p.EKURequired && len(c.EKUs) > 0 &&
		!slices.ContainsFunc(wanted, func(o OID) bool { return slices.Contains(c.EKUs, o) }) {
		return reason.New(reason.ExtendedKeyUsageMissing, "%s", describe(wanted[0]))
	}
	return nil
}

func (p *Profile) issuedNames(c *Certificate) *reason.Error {
	for _, n := range c.otherNames {
		if n.kind == sanIP { // clients accept it as the host's name, and no organisation owns addresses
			return reason.New(reason.SANKind, "%s", n)
		}
	}
	switch {
	case !p.NFTypes && c.isNF():
		return reason.New(reason.ExtensionNotAllowed, "%s needs the profile nf", describe(extNFTypes))
	case p.EKURequired && len(c.DNSNames) == 0 && len(c.hosts) == 0:
		// such a profile is for hosts that others connect to
		return reason.New(reason.SANMissing, "the profile %s needs a host name", p.Name)
	}
	return p.instance(c)
}

// isNF reports whether the certificate has the nfTypes extension, which only the profile nf accepts.
func (c *Certificate) isNF() bool { return slices.Contains(c.Extensions, extNFTypes) }
