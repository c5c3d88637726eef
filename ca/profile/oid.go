package profile

import (
	"math/big"
	"strconv"
	"strings"
)

// OID is an object identifier, stored as the content octets of its DER encoding. OIDs can be compared with ==.
type OID string

// Attribute types.
const (
	oidCommonName       OID = "\x55\x04\x03"                             // 2.5.4.3
	oidSerialNumber     OID = "\x55\x04\x05"                             // 2.5.4.5
	oidCountryName      OID = "\x55\x04\x06"                             // 2.5.4.6
	oidOrganizationName OID = "\x55\x04\x0a"                             // 2.5.4.10
	oidUserID           OID = "\x09\x92\x26\x89\x93\xf2\x2c\x64\x01\x01" // 0.9.2342.19200300.100.1.1

	oidEmailAddress OID = "\x2a\x86\x48\x86\xf7\x0d\x01\x09\x01" // 1.2.840.113549.1.9.1
	// 0.9.2342.19200300.100.1.3, mail (RFC 4524 section 2.16)
	oidMailbox OID = "\x09\x92\x26\x89\x93\xf2\x2c\x64\x01\x03"
)

// Extensions (RFC 5280 section 4.2.1; nfTypes RFC 9310).
const (
	extSKI              OID = "\x55\x1d\x0e"
	extKeyUsage         OID = "\x55\x1d\x0f"
	extSAN              OID = "\x55\x1d\x11"
	extBasicConstraints OID = "\x55\x1d\x13"
	extNameConstraints  OID = "\x55\x1d\x1e"
	extAKI              OID = "\x55\x1d\x23"
	extEKU              OID = "\x55\x1d\x25"
	extNFTypes          OID = "\x2b\x06\x01\x05\x05\x07\x01\x22" // 1.3.6.1.5.5.7.1.34

	extAIA               OID = "\x2b\x06\x01\x05\x05\x07\x01\x01"     // 1.3.6.1.5.5.7.1.1
	extCRLDP             OID = "\x55\x1d\x1f"                         // 2.5.29.31
	extPolicies          OID = "\x55\x1d\x20"                         // 2.5.29.32
	extPolicyMappings    OID = "\x55\x1d\x21"                         // 2.5.29.33
	extPolicyConstraints OID = "\x55\x1d\x24"                         // 2.5.29.36
	extInhibitAnyPolicy  OID = "\x55\x1d\x36"                         // 2.5.29.54
	extNetscapeType      OID = "\x60\x86\x48\x01\x86\xf8\x42\x01\x01" // 2.16.840.1.113730.1.1
)

// Extended key usages (RFC 5280 section 4.2.1.12, RFC 4945 section 5.1.3.12). iKEIntermediate comes from an expired
// draft, but much VPN software requires it.
const (
	EKUServerAuth OID = "\x2b\x06\x01\x05\x05\x07\x03\x01" // 1.3.6.1.5.5.7.3.1
	EKUClientAuth OID = "\x2b\x06\x01\x05\x05\x07\x03\x02" // 1.3.6.1.5.5.7.3.2
	EKUIPsecIKE   OID = "\x2b\x06\x01\x05\x05\x07\x03\x11" // 1.3.6.1.5.5.7.3.17

	EKUIKEIntermediate OID = "\x2b\x06\x01\x05\x05\x08\x02\x02" // 1.3.6.1.5.5.8.2.2

	ekuOCSPSigning OID = "\x2b\x06\x01\x05\x05\x07\x03\x09" // 1.3.6.1.5.5.7.3.9
	ekuAny         OID = "\x55\x1d\x25\x00"                 // 2.5.29.37.0
)

// ParseOID parses the dotted form of an OID. It accepts only the exact form that String returns.
func ParseOID(s string) (OID, bool) {
	var content []byte
	first := uint64(0)
	for i, arc := range strings.Split(s, ".") {
		n, err := strconv.ParseUint(arc, 10, 31)
		if err != nil {
			return "", false
		}
		switch i {
		case 0:
			first = n
			continue
		case 1:
			n += 40 * first
		}
		content = append(content, base128(n)...)
	}
	o := OID(content)
	return o, validOID(content) && o.String() == s
}

// base128 encodes a subidentifier (X.690 section 8.19.2).
func base128(n uint64) (b []byte) {
	b = []byte{byte(n & 0x7f)}
	for n >>= 7; n > 0; n >>= 7 {
		b = append([]byte{byte(n&0x7f) | 0x80}, b...)
	}
	return b
}

// validOID reports whether every subidentifier is minimally encoded (X.690 section 8.19.2) and has at most 31 bits.
// Much common software rejects larger arcs, such as a UUID below 2.25.
func validOID(c []byte) bool {
	if len(c) == 0 || c[len(c)-1] >= 0x80 {
		return false
	}
	arc := uint64(0)
	first := true
	for _, b := range c {
		if first && b == 0x80 {
			return false
		}
		arc = arc<<7 | uint64(b&0x7f)
		if arc >= 1<<31 {
			return false
		}
		first = b < 0x80
		if first {
			arc = 0
		}
	}
	return true
}

// String returns the dotted form.
func (o OID) String() string {
	if !validOID([]byte(o)) {
		return o.largeString()
	}
	text := make([]byte, 0, 32) // enough for most OIDs; admission rules make this a hot path
	arc := uint64(0)
	for i := range len(o) {
		arc = arc<<7 | uint64(o[i]&0x7f)
		if o[i] >= 0x80 {
			continue
		}
		if len(text) == 0 {
			// The first subidentifier holds two arcs (X.690 section 8.19.4).
			top := min(arc/40, 2)
			text = strconv.AppendUint(text, top, 10)
			arc -= 40 * top
		}
		text = strconv.AppendUint(append(text, '.'), arc, 10)
		arc = 0
	}
	return string(text)
}

// maxOID bounds an object identifier with large arcs, in octets.
const maxOID = 128

// wellFormedOID is like validOID, but it accepts arcs of any size, such as a UUID below 2.25.
func wellFormedOID(c []byte) bool {
	for i, b := range c {
		if b == 0x80 && (i == 0 || c[i-1] < 0x80) {
			return false
		}
	}
	return len(c) > 0 && len(c) <= maxOID && c[len(c)-1] < 0x80
}

// largeString returns the dotted form of an identifier that has an arc of 2^31 or more.
func (o OID) largeString() string {
	if !wellFormedOID([]byte(o)) || o[0] >= 0x80 {
		return "invalid"
	}
	text := o[:1].String()
	arc := new(big.Int)
	for _, b := range []byte(o[1:]) {
		arc.Lsh(arc, 7).Or(arc, big.NewInt(int64(b&0x7f)))
		if b < 0x80 {
			text += "." + arc.String()
			arc.SetInt64(0)
		}
	}
	return text
}
