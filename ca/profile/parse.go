package profile

import (
	"bytes"
	"crypto/sha256"

	"github.com/quorate-pki/quorate/reason"
)

// MaxCertificate is the maximum size of a DER certificate in bytes. With ML-DSA-87, the key and the signature take
// 7,300.
const MaxCertificate = 10_240

// Certificate is a parsed certificate. All slices alias the input. It is not modified after parsing, so it is safe for
// concurrent use.
type Certificate struct {
	Raw     []byte   // the whole DER
	TBS     []byte   // DER of tbsCertificate
	TBSHash [32]byte // SHA-256 of TBS, which the ledger stores and most signatures cover
	SPKI    []byte   // DER of SubjectPublicKeyInfo
	KeyBits []byte   // content of the SPKI's BIT STRING, as hashed for OCSP's issuerKeyHash
	Issuer  []byte   // DER of the Name
	Subject []byte   // DER of the Name; equal to Issuer in a self-issued certificate
	Serial  []byte   // INTEGER content octets; positive and at most 20 octets if self-issued

	DeviceSerial string   // subject serialNumber (2.5.4.5), or as ParseIssued describes; "" when there is none
	DNSNames     []string // dNSNames of the SAN, in order, lower case
	NotBefore    int64    // seconds since 1970 UTC
	NotAfter     int64    // seconds since 1970 UTC

	Key       *PublicKey
	SigAlg    SigAlg
	Signature []byte

	Extensions []OID // every extension, in order
	KeyUsage   KeyUsage
	EKUs       []OID

	attributes       // of the subject
	keyUsageCritical bool
	sanCritical      bool
	nfTypes          []byte // unparsed value of the extension; nil if absent
	nfTypesCritical  bool
	zone             []byte      // unparsed value of the extension; nil if absent
	basicConstraints []byte      // whole DER; nil when absent
	issued           bool        // parsed as a CA-issued certificate
	authority        bool        // parsed as a CA certificate
	pathLen          int         // a CA's path length limit; -1 for none
	version1         bool        // it has no version field and no extensions
	isCA             bool        // basicConstraints says CA:TRUE; not read in a self-issued certificate
	netscapeCA       bool        // the Netscape certificate type has a CA bit
	hosts            []string    // host names outside the dNSNames; see OtherHosts
	serialFromHost   bool        // DeviceSerial is the first label of a host name, in upper case
	constrained      bool        // a CA with name constraints
	otherNames       []otherName // SAN entries that are not dNSNames
	subjectKeyID     []byte
	authorityKeyID   []byte
	challengeOnly    []byte        // unparsed value of the extension; nil if absent
	notAnIdentity    *reason.Error // set if it has a name that only an operator certificate may have
}

// otherName is an unparsed alternative name other than a dNSName. Profiles that allow its kind parse it.
type otherName struct {
	kind    SANKind
	tag     byte // as encoded; the constructed bit has not been checked
	content []byte
}

// CheckSelfSignature verifies the certificate's signature with its own key. This proves that the signer had the private
// key at some time, but not who has it now.
func (c *Certificate) CheckSelfSignature() error {
	var valid bool
	if c.SigAlg == ECDSAWithSHA256 && c.Key.Kind == P256 {
		valid = c.Key.verifyECDSA(c.TBSHash[:], c.Signature)
	} else {
		valid = c.IssuedBy(c.Key)
	}
	if !valid {
		return reason.New(reason.SelfSignature, "%s", c.SigAlg)
	}
	return nil
}

// Parse parses a self-issued certificate. It requires DER and applies the rules that all profiles share. It does
// not verify the signature or compare the validity period with the current time. Every error is a *reason.Error. The
// result aliases raw, which must not change.
func Parse(raw []byte) (*Certificate, error) { return parse(raw, false) }

func parse(raw []byte, issued bool) (*Certificate, error) {
	if len(raw) > MaxCertificate {
		return nil, reason.New(reason.DERTooLarge, "%d bytes, the limit is %d", len(raw), MaxCertificate)
	}
	c := &Certificate{Raw: raw, issued: issued}
	at, algorithm, err := c.outer()
	if err != nil {
		return nil, err
	}
	if err := c.signed(at, algorithm); err != nil {
		return nil, err
	}
	return c, nil
}

// lax reports whether the certificate is read by the rules for CAs and for the certificates that they issue.
func (c *Certificate) lax() bool { return c.issued || c.authority }

// outer splits a Certificate (RFC 5280 section 4.1) into its three fields. at is the offset of tbsCertificate.
func (c *Certificate) outer() (at int, algorithm []byte, err error) {
	d := &der{rest: c.Raw, lax: c.lax()}
	outer := d.inside(tagSequence)
	at = outer.at
	_, c.TBS = outer.takeWhole(tagSequence)
	algorithm = c.algorithm(outer)
	signature := outer.take(tagBitString)
	outer.close(d)
	d.end()
	if d.err != nil {
		return 0, nil, d.err
	}
	if len(signature) < 2 || signature[0] != 0 {
		return 0, nil, reason.New(reason.SignatureForm, "")
	}
	c.Signature = signature[1:]
	c.TBSHash = sha256.Sum256(c.TBS)
	return at, algorithm, nil
}

// signed parses the TBSCertificate (RFC 5280 section 4.1), which begins at offset at.
func (c *Certificate) signed(at int, outerAlgorithm []byte) error {
	d := &der{rest: c.TBS, at: at, lax: c.lax()}
	t := d.inside(tagSequence)
	c.version1 = t.version()
	c.Serial = t.serial()
	algorithm := c.algorithm(t)
	var subject []attribute
	if c.lax() {
		c.Issuer, _ = t.anyName()
		c.validity(t)
		c.Subject, subject = t.anyName()
	} else {
		c.Issuer, _ = t.name()
		c.validity(t)
		c.Subject, c.attributes = t.name()
		c.DeviceSerial = string(c.serial)
	}
	// Check the issuer before the extensions. A CA-issued certificate then gets this error, which is clearer than one
	// about its key identifiers.
	switch self := bytes.Equal(c.Issuer, c.Subject); {
	case t.err != nil || c.authority:
	case c.issued && self:
		t.fail(reason.IssuerIsSubject, "%s", FormatName(c.Issuer))
	case !c.issued && !self:
		t.fail(reason.IssuerNotSubject, "the issuer is %s", FormatName(c.Issuer))
	}
	keyAt := t.at
	_, c.SPKI = t.takeWhole(tagSequence)
	t.noUniqueIDs()
	if len(t.rest) > 0 && t.rest[0] == tagConstructed|3 {
		if c.version1 {
			t.fail(reason.CertVersion, "version 1 with extensions")
		}
		x := t.inside(tagConstructed | 3)
		list := x.inside(tagSequence)
		switch {
		case c.authority:
			c.each(list, c.authorityExtension)
		case c.issued:
			c.each(list, c.issuedExtension)
		default:
			c.extensions(list)
		}
		list.close(x)
		x.close(t)
	}
	t.close(d)
	d.end()
	if d.err != nil {
		return d.err
	}
	if !bytes.Equal(algorithm, outerAlgorithm) {
		return reason.New(reason.AlgorithmMismatch, "%x inside, %x outside", algorithm, outerAlgorithm)
	}
	key, err := parseSPKI(c.SPKI, keyAt, c.keys())
	if err != nil {
		return err
	}
	c.Key = key
	c.KeyBits = key.Raw
	c.SigAlg = c.sigAlg(algorithm)
	if c.issued {
		return c.identify(subject)
	}
	if !c.lax() && !c.SigAlg.fits(key.Kind) {
		return reason.New(reason.AlgorithmNotForKey, "%s with a key of kind %s", c.SigAlg, key.Kind)
	}
	return nil
}

// keys returns the set of keys that the certificate may have.
func (c *Certificate) keys() keySet {
	if c.lax() {
		return certifiedKeys
	}
	return selfIssuedKeys
}

// version requires version 3, which is encoded as 2. A lax reader also accepts version 1, and reports it.
func (d *der) version() (version1 bool) {
	if len(d.rest) > 0 && d.rest[0] == tagInteger {
		if !d.lax {
			d.fail(reason.CertVersion, "version 1: there is no version field")
		}
		return true
	}
	v := d.inside(tagConstructed)
	n := v.integer()
	v.close(d)
	version1 = bytes.Equal(n, []byte{0})
	if d.err == nil && !bytes.Equal(n, []byte{2}) && !(d.lax && version1) {
		d.fail(reason.CertVersion, "the version field is %#x", n)
	}
	return version1
}

// maxIssuedSerial bounds the serial number of a certificate that a CA issued, in octets.
const maxIssuedSerial = 33

// serial reads the certificate's serial number (RFC 5280 section 4.1.2.2).
func (d *der) serial() []byte {
	n := d.integer()
	if d.err != nil {
		return nil
	}
	switch {
	case d.lax && len(n) <= maxIssuedSerial:
	case n[0] >= 0x80:
		d.fail(reason.SerialNumberForm, "negative")
	case len(n) > 20:
		d.fail(reason.SerialNumberForm, "%d octets", len(n))
	case len(n) == 1 && n[0] == 0:
		d.fail(reason.SerialNumberForm, "zero")
	}
	return n
}

// algorithm reads a signature's AlgorithmIdentifier, whole. A CA's own certificate may have any algorithm, because the
// ledger does not rely on its signature.
func (c *Certificate) algorithm(d *der) []byte {
	content, whole := d.takeWhole(tagSequence)
	if d.err != nil || c.authority || c.sigAlg(whole) != 0 {
		return whole
	}
	a := &der{rest: content, at: d.at - len(content)}
	switch oid := a.oid(); {
	case a.err != nil:
		d.fail(a.err.Code, "in the signature's algorithm identifier: %s", a.err.Detail)
	case knownSignatureOID(oid), d.lax && oid == oidRSAPSS:
		d.fail(reason.AlgorithmParameters, "the signature algorithm %s has the parameters %x", oid, a.rest)
	default:
		d.fail(reason.AlgorithmUnknown, "%s", describe(oid))
	}
	return nil
}

// validity reads notBefore and notAfter.
func (c *Certificate) validity(t *der) {
	v := t.inside(tagSequence)
	c.NotBefore = v.time()
	c.NotAfter = v.time()
	v.close(t)
	if t.err == nil && c.NotAfter <= c.NotBefore {
		t.fail(reason.TimeOrder, "notBefore is %s, notAfter is %s", date(c.NotBefore), date(c.NotAfter))
	}
}

// noUniqueIDs refuses issuerUniqueID and subjectUniqueID, in the right encoding and in the constructed one. A lax
// reader skips them.
func (d *der) noUniqueIDs() {
	if d.lax {
		d.optional(tagContext | 1)
		d.optional(tagContext | 2)
	}
	if len(d.rest) > 0 && (d.rest[0]&^0x20 == tagContext|1 || d.rest[0]&^0x20 == tagContext|2) {
		d.fail(reason.UniqueIDs, "at byte %d", d.at)
	}
}
