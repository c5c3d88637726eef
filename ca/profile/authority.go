package profile

import (
	"bytes"
	"slices"

	"github.com/quorate-pki/quorate/reason"
)

// Key usages of a CA (RFC 5280 section 4.2.1.3).
const (
	KeyCertSign KeyUsage = 1 << 5
	CRLSign     KeyUsage = 1 << 6
)

// Authority is an organisation's CA certificate, as parsed by ParseAuthority. It may be a root or an intermediate. The
// ledger ignores its chain, because the organisation's namespaces determine which certificates the CA may endorse.
type Authority struct {
	Certificate // DNSNames, DeviceSerial and EKUs are not read

	SelfIssued  bool
	PathLen     int  // maximum number of CAs below this one; -1 if unlimited
	Constrained bool // it has name constraints, which the ledger does not evaluate
}

// minAuthorityModulus is the minimum size in bits of a CA's RSA key, unless its organisation has the legacy grant.
const minAuthorityModulus = 3072

// authorityAhead is how far ahead of the block's time a CA's notBefore may be, in seconds.
const authorityAhead = 48 * 60 * 60

// ParseAuthority reads a CA certificate of at most MaxCertificate bytes. It accepts the encodings, names and keys that
// ParseIssued accepts. The certificate must be able to issue others, whether its extensions are critical or not:
//
//   - basicConstraints says CA:TRUE. A self-issued certificate may lack it if it is of version 1 or has keyCertSign.
//   - keyUsage, if present, has keyCertSign.
//   - No extension is critical that common software does not know.
//
// The signature is verified if the certificate is self-issued and the algorithm is known. The ledger does not rely on
// it, so a root that signed itself with SHA-1 is accepted. Check and CheckGrant validate the dates and the key size.
// Every error is a *reason.Error.
func ParseAuthority(raw []byte) (*Authority, error) {
	if len(raw) > MaxCertificate {
		return nil, reason.New(reason.DERTooLarge, "%d bytes, the limit is %d", len(raw), MaxCertificate)
	}
	c := Certificate{Raw: raw, authority: true, pathLen: -1}
	at, algorithm, err := c.outer()
	if err != nil {
		return nil, err
	}
	if err := c.signed(at, algorithm); err != nil {
		return nil, err
	}
	a := &Authority{
		Certificate: c,
		PathLen:     c.pathLen,
		Constrained: c.constrained,
		SelfIssued:  bytes.Equal(c.Issuer, c.Subject),
	}
	oldRoot := a.SelfIssued && (c.version1 || c.KeyUsage&KeyCertSign != 0)
	switch {
	case c.basicConstraints == nil && !oldRoot:
		return nil, reason.New(reason.NotACA, "basicConstraints is missing")
	case c.basicConstraints != nil && !c.isCA:
		return nil, reason.New(reason.NotACA, "basicConstraints says CA:FALSE")
	case slices.Contains(c.Extensions, extKeyUsage) && c.KeyUsage&KeyCertSign == 0:
		return nil, reason.New(reason.CAKeyUsage, "keyUsage has %s and lacks keyCertSign", c.KeyUsage.list())
	case len(c.Subject) <= 2:
		return nil, reason.New(reason.NameForm, "the subject is empty")
	case a.SelfIssued && c.SigAlg != 0:
		if err := c.CheckSelfSignature(); err != nil {
			return nil, err
		}
	}
	return a, nil
}

// Check rejects a CA certificate that has expired at blockTime (Unix milliseconds), or that starts too far after it.
func (a *Authority) Check(blockTime uint64) error {
	now := int64(blockTime / 1000)
	if now > a.NotAfter || a.NotBefore > now+authorityAhead {
		return reason.New(reason.CAValidity, "it is valid from %s to %s", date(a.NotBefore), date(a.NotAfter))
	}
	return nil
}

// CheckGrant refuses a CA whose key needs a grant that its organisation does not have.
func (a *Authority) CheckGrant(g Grant) error {
	switch {
	case a.Key.factored:
		return reason.New(reason.KeyWeak, "RSA modulus can be factored because its primes are too close")
	case a.Key.Kind == RSA && a.Key.Bits < minAuthorityModulus && !g.LegacyRSA2048:
		return reason.New(reason.CAKeySize, "RSA of %d bits needs the grant legacy_rsa", a.Key.Bits)
	case a.Key.Kind == SM2 && !g.SM2:
		return errNoSM2()
	}
	return nil
}

// authorityExtension reads one extension of a CA certificate.
func (c *Certificate) authorityExtension(oid OID, critical bool, value *der) {
	switch oid {
	case extSKI:
		c.subjectKeyID = value.take(tagOctetString)
	case extKeyUsage:
		c.KeyUsage = KeyUsage(value.flags())
	case extBasicConstraints:
		c.constraints(value)
	case extNameConstraints:
		value.take(tagSequence)
		c.constrained = true
	}
	skipRest(oid, critical, value)
}

// constraints reads BasicConstraints (RFC 5280 section 4.2.1.9).
func (c *Certificate) constraints(value *der) {
	c.basicConstraints = value.rest
	s := value.inside(tagSequence)
	if len(s.rest) > 0 && s.rest[0] == tagBoolean {
		c.isCA = s.boolean()
	}
	if len(s.rest) > 0 {
		n := s.integer()
		if s.err == nil && (len(n) > 4 || n[0] >= 0x80) {
			s.fail(reason.BasicConstraintsForm, "the path length %#x is negative or too large", n)
		}
		c.pathLen = 0
		for _, b := range n {
			c.pathLen = c.pathLen<<8 | int(b)
		}
	}
	s.close(value)
}
