package profile

import (
	"encoding/hex"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/quorate-pki/quorate/reason"
)

// sanIP is iPAddress.
const sanIP SANKind = 7

// oidSRVName is id-on-dnsSRV (RFC 4985).
const oidSRVName OID = "\x2b\x06\x01\x05\x05\x07\x08\x07" // 1.3.6.1.5.5.7.8.7

// maxIssuedDeviceSerial bounds the device serial of a certificate that a CA issued, in bytes.
const maxIssuedDeviceSerial = 128

// An attribute is an AttributeTypeAndValue whose value is not decoded yet.
type attribute struct {
	oid   OID
	tag   byte
	value []byte
}

// anyName reads a Name of any form. It may be empty, repeat a type, and have several attributes in one RDN.
func (d *der) anyName() (whole []byte, all []attribute) {
	content, whole := d.takeWhole(tagSequence)
	name := &der{rest: content, at: d.at - len(content), lax: true}
	for len(name.rest) > 0 {
		rdn := name.inside(tagSet)
		for len(rdn.rest) > 0 {
			pair := rdn.inside(tagSequence)
			a := attribute{oid: pair.oid()}
			a.tag, a.value, _ = pair.element()
			pair.close(rdn)
			all = append(all, a)
		}
		rdn.close(name)
	}
	name.close(d)
	return whole, all
}

// text decodes the value as OpenSSL does. It fails for a value that is not a string or has control characters.
func (a attribute) text() (string, bool) {
	var runes []rune
	width := 1
	switch a.tag {
	case tagUTF8String:
		return string(a.value), utf8.Valid(a.value) && !strings.ContainsFunc(string(a.value), unicode.IsControl)
	case tagPrintableString, tagIA5String, tagT61String:
	case tagBMPString:
		width = 2
	case tagUniversalString:
		width = 4
	default:
		return "", false
	}
	for char := range slices.Chunk(a.value, width) {
		var r rune
		for _, b := range char {
			r = r<<8 | rune(b)
		}
		if len(char) != width || !utf8.ValidRune(r) || unicode.IsControl(r) {
			return "", false
		}
		runes = append(runes, r)
	}
	return string(runes), true
}

// OtherHosts returns the host names that a CA-issued certificate has outside its dNSNames: in a commonName, a URI or an
// SRVName. Clients may accept the certificate for them, so the CA must own them like the dNSNames.
func (c *Certificate) OtherHosts() []string { return c.hosts }

// SerialHasPrefix reports whether the device serial begins with prefix. It ignores case if the serial was taken from a
// host name.
func (c *Certificate) SerialHasPrefix(prefix string) bool {
	if c.serialFromHost {
		prefix = strings.ToUpper(prefix)
	}
	return strings.HasPrefix(c.DeviceSerial, prefix)
}

// WithSerial returns a copy of c that has another device serial.
func (c *Certificate) WithSerial(serial string) *Certificate {
	named := *c
	named.DeviceSerial = serial
	named.serialFromHost = false
	return &named
}

// identify finds the host names and the device serial of a certificate that a CA issued.
func (c *Certificate) identify(subject []attribute) error {
	values := map[OID][]string{}
	for _, a := range subject {
		text, ok := a.text()
		switch a.oid { // CheckOperator reads these
		case oidCommonName:
			c.common = []byte(text)
		case oidEmailAddress:
			c.email = a.value
		case oidMailbox:
			c.mailbox = a.value
		}
		switch {
		case ok && text != "" && !slices.Contains(values[a.oid], text):
			values[a.oid] = append(values[a.oid], text)
		case !ok && a.oid == oidSerialNumber:
			return reason.New(reason.DeviceSerialForm, "%q", a.value)
		case !ok && a.oid == oidCommonName: // clients disagree about a name with a NUL in it
			return reason.New(reason.CommonName, "%q", a.value)
		}
	}
	if v := values[oidCountryName]; len(v) == 1 {
		c.country = []byte(v[0])
	}
	if v := values[oidOrganizationName]; len(v) == 1 {
		c.organisation = []byte(v[0])
	}
	if err := c.commonNameHosts(values[oidCommonName]); err != nil {
		return err
	}
	if err := c.alternativeHosts(); err != nil {
		return err
	}
	if err := c.findSerial(values); err != nil {
		return err
	}
	if c.DeviceSerial != "" && !ValidIssuedSerial(c.DeviceSerial) {
		return reason.New(reason.DeviceSerialForm, "%q is longer than %d bytes", c.DeviceSerial, maxIssuedDeviceSerial)
	}
	return nil
}

// ValidIssuedSerial reports whether s can be the device serial of a certificate that a CA issued: 1 to 128 bytes of
// UTF-8 without control characters.
func ValidIssuedSerial(s string) bool {
	_, isText := attribute{tag: tagUTF8String, value: []byte(s)}.text()
	return isText && s != "" && len(s) <= maxIssuedDeviceSerial
}

// findSerial sets the device serial in the order that ParseIssued documents.
func (c *Certificate) findSerial(subject map[OID][]string) *reason.Error {
	serials := subject[oidSerialNumber]
	uids := subject[oidUserID]
	names := subject[oidCommonName]
	module := c.moduleSerial()
	switch {
	case len(serials) > 1:
		return reason.New(reason.DeviceSerialTwice, "%q and %q", serials[0], serials[1])
	case len(serials) == 1:
		c.DeviceSerial = serials[0]
		c.serial = []byte(serials[0])
	case c.isNF():
	case len(uids) == 1:
		c.DeviceSerial = uids[0]
	case ValidSerial(string(module)):
		c.DeviceSerial = string(module)
	case len(names) > 0:
		name := names[len(names)-1] // the most specific one, as in CN=Devices, CN=ACME-1
		c.DeviceSerial = name
		if looksLikeHost(name) {
			c.serialOfHost(name)
		}
	case len(module) > 0:
		c.DeviceSerial = strings.ToUpper(hex.EncodeToString(module))
	case len(c.DNSNames) > 0:
		c.serialOfHost(c.DNSNames[0])
	}
	return nil
}

func (c *Certificate) serialOfHost(host string) {
	label, _, _ := strings.Cut(strings.Trim(host, " "), ".")
	c.DeviceSerial = strings.ToUpper(label)
	c.serialFromHost = true
}

// moduleSerial returns the hwSerialNum of the first hardwareModuleName, or nil.
func (c *Certificate) moduleSerial() []byte {
	for _, n := range c.otherNames {
		if _, serial, err := n.hardwareModule(); err == nil {
			return serial
		}
	}
	return nil
}

func (c *Certificate) commonNameHosts(names []string) *reason.Error {
	for _, name := range names {
		if !looksLikeHost(name) || c.addHost(strings.Trim(name, " ")) {
			continue
		}
		refusal := reason.New(reason.CommonName, "%q names a host that no organisation can own", name)
		if !c.hasAlternativeName(name) {
			return refusal
		}
		c.onlyForOperators(refusal)
	}
	return nil
}

// alternativeHosts collects the hosts of URIs and SRVNames.
func (c *Certificate) alternativeHosts() *reason.Error {
	for _, n := range c.otherNames {
		if host := n.host(); host != "" && !c.addHost(host) {
			return reason.New(reason.SANKind, "%s names the host %q, which no organisation can own", n, host)
		}
	}
	return nil
}

// addHost records a host name. It reports false if the name is not a DNS name.
func (c *Certificate) addHost(name string) bool {
	host, ok := canonicalHost(name)
	if ok && !slices.Contains(c.DNSNames, host) && !slices.Contains(c.hosts, host) {
		c.hosts = append(c.hosts, host)
	}
	return ok
}

// host returns the host that a URI or an SRVName names, or "".
func (n otherName) host() string {
	if n.kind == SANOther {
		d := &der{rest: n.content, lax: true}
		if d.oid() != oidSRVName {
			return ""
		}
		_, name, _ := d.inside(tagConstructed).element()
		_, host, _ := strings.Cut(string(name), ".") // after _service
		return host
	}
	scheme, rest, _ := strings.Cut(strings.ToLower(string(n.content)), ":")
	rest, hierarchical := strings.CutPrefix(rest, "//")
	if n.kind != SANURI || !hierarchical && scheme != "sip" && scheme != "sips" {
		return ""
	}
	if end := strings.IndexAny(rest, "/?#"); end >= 0 {
		rest = rest[:end]
	}
	if strings.Contains(rest, `\`) { // parsers disagree about where the host ends
		return rest
	}
	rest = rest[strings.LastIndex(rest, "@")+1:]
	if end := strings.IndexAny(rest, ":;"); end > 0 && rest[0] != '[' {
		rest = rest[:end]
	}
	return rest
}

// looksLikeHost reports whether a client may match a commonName against a host name or an IP address.
func looksLikeHost(name string) bool {
	const hexDigits = digits + "abcdef"
	name = strings.ToLower(strings.Trim(name, " "))
	switch {
	case strings.ContainsAny(name, " /@,="):
		return false
	case strings.Contains(name, ":"):
		// An EUI-64 such as 00:11:22:33:44:55:66:77 also reads as an IPv6 address, but in a range that is not assigned.
		eui64 := len(name) == 23 &&
			!slices.ContainsFunc(strings.Split(name, ":"), func(g string) bool { return len(g) != 2 })
		return only(name, hexDigits+":.[]") && !eui64 && (strings.Contains(name, "::") || strings.Count(name, ":") >= 6)
	case !strings.Contains(name, "."):
		return name == "localhost" || name == "*"
	}
	// No top-level domain is a number, so a name such as acme-1.2 is a host only if it is an IPv4 address.
	return !only(lastLabel(strings.TrimSuffix(name, ".")), digits) || only(name, digits+".*") ||
		strings.HasPrefix(name, "0x")
}

func lastLabel(name string) string { return name[strings.LastIndex(name, ".")+1:] }

// canonicalHost returns a DNS name in lower case and without a final dot. Unlike ValidDNSName, it accepts underscores
// and a wildcard as the whole first label.
func canonicalHost(name string) (host string, ok bool) {
	if !only(name, letters+digits+"-_.*") {
		return "", false
	}
	host = strings.TrimSuffix(strings.ToLower(name), ".")
	plain := strings.ReplaceAll(strings.TrimPrefix(host, "*."), "_", "x")
	return host, ValidDNSName(plain) && !only(lastLabel(host), digits)
}
