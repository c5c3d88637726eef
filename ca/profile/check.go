package profile

import (
	"slices"
	"strings"

	"github.com/quorate-pki/quorate/reason"
)

// Check validates a parsed certificate against the profile at blockTime (Unix milliseconds). It checks neither
// signatures nor name ownership. The first check that fails determines the reason code, so the order of the checks is
// part of the protocol. Every error is a *reason.Error.
func (p *Profile) Check(c *Certificate, blockTime uint64, g Grant) error {
	// Certificate times are whole seconds, so truncating the block time does not change any comparison.
	now := int64(blockTime / 1000)
	if c.issued {
		return p.checkIssued(c, now, g)
	}
	return p.checkStrictly(c, now, g)
}

// checkStrictly applies every field of the profile at a time in seconds.
func (p *Profile) checkStrictly(c *Certificate, now int64, g Grant) error {
	if err := p.key(c, g); err != nil {
		return err
	}
	if err := p.subject(c); err != nil {
		return err
	}
	if err := p.dates(c, now, true); err != nil {
		return err
	}
	if err := p.extensions(c); err != nil {
		return err
	}
	if err := p.keyUsage(c); err != nil {
		return err
	}
	if err := p.extendedKeyUsage(c); err != nil {
		return err
	}
	if err := p.names(c); err != nil {
		return err
	}
	if err := p.commonName(c); err != nil {
		return err
	}
	if err := p.email(c); err != nil {
		return err
	}
	if err := p.networkFunction(c); err != nil {
		return err
	}
	return nil
}

func (p *Profile) key(c *Certificate, g Grant) *reason.Error {
	switch {
	case c.Key.Kind == SM2 && !g.SM2:
		return errNoSM2()
	case c.Key.Kind == SM2 || c.Key.Kind.PostQuantum(): // Parse has checked that the signature algorithm fits
		return nil
	}
	i := slices.IndexFunc(p.Keys, func(r KeyRule) bool { return r.Kind == c.Key.Kind })
	if i < 0 {
		return reason.New(reason.KeyNotInProfile, "%s", c.Key.Kind)
	}
	switch r := p.Keys[i]; {
	case c.Key.Bits >= r.MinBits:
	case r.LegacyBits == 0 || c.Key.Bits < r.LegacyBits:
		return reason.New(reason.KeyNotInProfile, "%s of %d bits", c.Key.Kind, c.Key.Bits)
	case !g.LegacyRSA2048:
		return reason.New(reason.LegacyKeyNotGranted, "%s of %d bits needs the grant legacy_rsa",
			c.Key.Kind, c.Key.Bits)
	}
	if c.Key.factored {
		return reason.New(reason.KeyWeak, "RSA modulus can be factored because its primes are too close")
	}
	if !slices.Contains(p.SigAlgs, c.SigAlg) {
		return reason.New(reason.AlgorithmNotInProfile, "%s", c.SigAlg)
	}
	return nil
}

func (p *Profile) subject(c *Certificate) *reason.Error {
	if p.DeviceSerial && c.DeviceSerial == "" {
		return reason.New(reason.DeviceSerialMissing, "the subject is %s", FormatName(c.Subject))
	}
	return p.home(c)
}

func (p *Profile) dates(c *Certificate, now int64, limitLifetime bool) *reason.Error {
	switch {
	case c.NotAfter <= now:
		return reason.New(reason.CertificateExpired, "notAfter is %s", date(c.NotAfter))
	case limitLifetime && (c.NotAfter != Latest || !p.NoEnd) && c.NotAfter > addYears(now, p.MaxYears):
		return reason.New(reason.NotAfterTooFar, "notAfter %s is more than %d years ahead",
			date(c.NotAfter), p.MaxYears)
	case c.NotBefore > now+p.Ahead:
		return reason.New(reason.NotBeforeTooFar, "notBefore %s is more than %d hours ahead",
			date(c.NotBefore), p.Ahead/3600)
	}
	return nil
}

func (p *Profile) extensions(c *Certificate) *reason.Error {
	for _, oid := range c.Extensions {
		if !slices.Contains(p.Extensions, oid) {
			return reason.New(reason.ExtensionNotAllowed, "%s", describe(oid))
		}
	}
	// DER omits FALSE, which is the default, but some libraries for small devices write it.
	const omitted, spelledOut = "\x30\x00", "\x30\x03\x01\x01\x00"
	if s := string(c.basicConstraints); p.NotCA && s != "" && s != omitted && s != spelledOut {
		return reason.New(reason.BasicConstraintsForm, "%s", describeConstraints(c.basicConstraints))
	}
	return nil
}

func (p *Profile) keyUsage(c *Certificate) *reason.Error {
	present := slices.Contains(c.Extensions, extKeyUsage)
	switch {
	case !present && p.KeyUsageMust != 0:
		return reason.New(reason.KeyUsageMissing, "")
	case present && !c.keyUsageCritical:
		return reason.New(reason.KeyUsageForm, "keyUsage is not critical")
	case c.KeyUsage&p.KeyUsageMust != p.KeyUsageMust:
		return reason.New(reason.KeyUsageForm, "%s is missing", (p.KeyUsageMust &^ c.KeyUsage).list())
	case c.KeyUsage&^(p.KeyUsageMust|p.KeyUsageMay) != 0:
		return reason.New(reason.KeyUsageForm, "the profile %s does not allow %s",
			p.Name, (c.KeyUsage &^ (p.KeyUsageMust | p.KeyUsageMay)).list())
	case (p.KeyUsageFits || c.Key.Kind.PostQuantum()) && c.KeyUsage&^usable(c.Key.Kind) != 0: // RFC 9881 section 5
		return reason.New(reason.KeyUsageForm, "%s is not possible with a %s key",
			(c.KeyUsage &^ usable(c.Key.Kind)).list(), c.Key.Kind)
	}
	return nil
}

// usable returns the key usages that a kind of key can perform, among those that profiles allow. Only RSA keys can
// encipher (RFC 8813 section 3, RFC 9295 section 3), and only ECDH-capable keys can do key agreement.
func usable(k KeyKind) KeyUsage {
	switch k {
	case RSA:
		return DigitalSignature | KeyEncipherment
	case P256, P384, SM2:
		return DigitalSignature | KeyAgreement
	}
	return DigitalSignature
}

func (p *Profile) extendedKeyUsage(c *Certificate) *reason.Error {
	for _, oid := range c.EKUs {
		if !slices.Contains(p.EKUs, oid) {
			return reason.New(reason.ExtendedKeyUsageForm, "%s", describe(oid))
		}
	}
	if p.EKURequired && len(c.EKUs) == 0 {
		return reason.New(reason.ExtendedKeyUsageMissing, "the profile %s needs extKeyUsage", p.Name)
	}
	for _, oid := range p.EKUMust {
		if !slices.Contains(c.EKUs, oid) {
			return reason.New(reason.ExtendedKeyUsageMissing, "%s", describe(oid))
		}
	}
	return nil
}

func (p *Profile) names(c *Certificate) *reason.Error {
	if p.SANRequired && !slices.Contains(c.Extensions, extSAN) {
		return reason.New(reason.SANMissing, "")
	}
	if len(c.DNSNames) > 0 && !slices.Contains(p.SANs, SANDNS) {
		return reason.New(reason.SANKind, "dNSName")
	}
	if i := slices.IndexFunc(c.DNSNames, isWildcard); i >= 0 && !p.Wildcards {
		return reason.New(reason.DNSName, "%q", c.DNSNames[i])
	}
	for _, n := range c.otherNames {
		if !slices.Contains(p.SANs, n.kind) {
			return reason.New(reason.SANKind, "%s", n)
		}
	}
	if err := p.hardware(c); err != nil {
		return err
	}
	return p.instance(c)
}

// commonName requires the commonName to repeat a name whose ownership the ledger checks. Common software uses it as the
// host name if there is no dNSName (RFC 6125 section 6.4.4), and people read it first.
func (p *Profile) commonName(c *Certificate) *reason.Error {
	if !p.CommonName || c.common == nil {
		return nil
	}
	name := string(c.common)
	if slices.Contains(c.DNSNames, name) {
		return nil
	}
	// A device serial may look like a host name, and owning the serial does not imply owning that host name.
	if name == c.DeviceSerial && !mayBeHost(name) {
		return nil
	}
	return reason.New(reason.CommonName, "%q", name)
}

// email rejects an email address in the subject. Clients treat it as an identity (RFC 5280 section 4.1.2.6), and the
// ledger cannot check who owns it.
func (p *Profile) email(c *Certificate) *reason.Error {
	switch {
	case c.email != nil:
		return reason.New(reason.NameForm, "emailAddress %q", c.email)
	case c.mailbox != nil: // NSS treats it as an email address too
		return reason.New(reason.NameForm, "mail %q", c.mailbox)
	}
	return nil
}

// mayBeHost reports whether a client might interpret a device serial as a host. Clients accept more than valid DNS
// names, so any serial with a dot counts. So does a possible IPv6 address, which has eight groups or "::". A MAC
// address has only five colons and does not count.
func mayBeHost(serial string) bool {
	return strings.Contains(serial, ".") || strings.Contains(serial, "::") || strings.Count(serial, ":") >= 7
}
