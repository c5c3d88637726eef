//go:build e2e

package gateways

import (
	"crypto"
	"crypto/rand"
	"encoding/asn1"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/internal/testkit"
)

// Tags of ASN.1.
const (
	boolean, integer, bitString, octetString       = 0x01, 0x02, 0x03, 0x04
	utf8String, printable, teletex, bmp, universal = 0x0c, 0x13, 0x14, 0x1e, 0x1c
	utcTime, generalizedTime, sequence, set        = 0x17, 0x18, 0x30, 0x31
)

// Object identifiers and algorithm identifiers, in DER.
const (
	oidCommonName, oidSerialNumber = "\x06\x03\x55\x04\x03", "\x06\x03\x55\x04\x05"
	oidOrganisation, oidUnit       = "\x06\x03\x55\x04\x0a", "\x06\x03\x55\x04\x0b"
	oidKeyUsage, oidAltName        = "\x06\x03\x55\x1d\x0f", "\x06\x03\x55\x1d\x11"
	oidConstraints, oidPolicies    = "\x06\x03\x55\x1d\x13", "\x06\x03\x55\x1d\x20"
	oidExtendedUsage, oidPrivate   = "\x06\x03\x55\x1d\x25", "\x06\x02\x2a\x03"
	oidSHA256WithECDSA             = "\x06\x08\x2a\x86\x48\xce\x3d\x04\x03\x02"
)

// element returns the DER of an element.
func element(tag int, content ...string) string {
	return string(testkit.Must(asn1.Marshal(asn1.RawValue{Class: tag >> 6, IsCompound: tag&0x20 != 0, Tag: tag & 0x1f,
		Bytes: []byte(strings.Join(content, ""))})))
}

func attribute(oid string, tag int, value string) string {
	return element(set, element(sequence, oid, element(tag, value)))
}

// extension returns an Extension. critical is the whole BOOLEAN, or empty.
func extension(oid, critical, value string) string {
	return element(sequence, oid, critical, element(octetString, value))
}

// A draft is a device's certificate before it is signed. Its strings are whole elements, except the first two.
type draft struct {
	serial, dnsName string // as text
	kind            profile.KeyKind
	selfIssued      bool

	version, number, algorithm, notAfter, uniqueID string
	subject                                        []string // RDNs
	usage, names, more                             string   // extensions
}

// newDraft returns an ordinary certificate for the device with the given number.
func newDraft(n int) *draft {
	d := &draft{serial: fmt.Sprint("ACME-", n), dnsName: fmt.Sprintf("acme-%d.acme-cells.example", n),
		kind:      profile.P256,
		version:   element(0xa0, element(integer, "\x02")),
		number:    element(integer, string([]byte{1, byte(n)})),
		algorithm: element(sequence, oidSHA256WithECDSA),
		notAfter:  element(utcTime, time.Now().UTC().AddDate(1, 0, 0).Format("060102150405Z")),
		usage:     extension(oidKeyUsage, element(boolean, "\xff"), element(bitString, "\x07\x80")),
	}
	d.subject = []string{attribute(oidOrganisation, utf8String, "Acme"),
		attribute(oidSerialNumber, printable, d.serial)}
	d.setNames(element(0x82, d.dnsName))
	return d
}

func (d *draft) setNames(names ...string) {
	d.names = extension(oidAltName, "", element(sequence, names...))
}

// sign generates the device's key, and returns it with the certificate.
func (d *draft) sign(t *testing.T, issuer []byte, issuerKey crypto.Signer) (crypto.Signer, []byte) {
	key, err := ca.GenerateKey(d.kind, rand.Reader)
	testkit.Check(t, err)
	subject := element(sequence, d.subject...)
	if d.selfIssued {
		issuer, issuerKey = []byte(subject), key
	}
	fields := []string{d.version, d.number, d.algorithm, string(issuer),
		element(sequence, element(utcTime, "250101000000Z"), d.notAfter), subject,
		string(testkit.Must(ca.SPKI(key.Public()))), d.uniqueID}
	if d.version != "" {
		fields = append(fields, element(0xa3, element(sequence, d.usage, d.names, d.more)))
	}
	tbs := element(sequence, fields...)
	signature, err := profile.ParseAnySigAlg([]byte(d.algorithm)).Sign(issuerKey, []byte(tbs))
	testkit.Check(t, err)
	return key, []byte(element(sequence, tbs, d.algorithm, element(bitString, "\x00", string(signature))))
}
