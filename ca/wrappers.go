package ca

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"unicode/utf16"

	"golang.org/x/crypto/cryptobyte"
	"golang.org/x/crypto/cryptobyte/asn1"
)

// This file unwraps the containers and text encodings that certificates and keys arrive in.

const byteOrderMark = "\ufeff"

// plainText converts UTF-16 to UTF-8 and removes byte order marks.
func plainText(data []byte) []byte {
	var order binary.ByteOrder
	switch {
	case len(data) < 2:
	case data[0] == 0xff && data[1] == 0xfe, data[0] != 0 && data[1] == 0:
		order = binary.LittleEndian
	case data[0] == 0xfe && data[1] == 0xff, data[0] == 0 && data[1] != 0:
		order = binary.BigEndian
	}
	if order != nil {
		units := make([]uint16, len(data)/2)
		for i := range units {
			units[i] = order.Uint16(data[2*i:])
		}
		data = []byte(string(utf16.Decode(units)))
	}
	return bytes.ReplaceAll(data, []byte(byteOrderMark), nil)
}

// splitDER splits data after its first SEQUENCE. If there is none, first is all of data.
func splitDER(data []byte) (first, rest []byte) {
	in := cryptobyte.String(data)
	if !in.ReadASN1Element((*cryptobyte.String)(&first), asn1.SEQUENCE) {
		return data, nil
	}
	return first, in
}

// content returns the content of the SEQUENCE that data starts with, or nil.
func content(data []byte) (inside cryptobyte.String) {
	in := cryptobyte.String(data)
	in.ReadASN1(&inside, asn1.SEQUENCE)
	return inside
}

// oidPKCS7 is the DER of a PKCS#7 content type without its last arc (RFC 2315 section 14).
const oidPKCS7 = "\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x07"

// isPKCS12 reports whether data starts like a PFX of version 3 (RFC 7292 section 4), in DER or BER.
func isPKCS12(data []byte) bool {
	head := data[:min(len(data), 24)]
	return isDER(data) && bytes.Contains(head, []byte("\x02\x01\x03\x30")) && bytes.Contains(head, []byte(oidPKCS7))
}

// isEncryptedPKCS8 reports whether data is an EncryptedPrivateKeyInfo (RFC 5958 section 3).
func isEncryptedPKCS8(data []byte) bool {
	s := content(data)
	return s.SkipASN1(asn1.SEQUENCE) && s.SkipASN1(asn1.OCTET_STRING) && s.Empty()
}

// certificateInDER removes padding and a PKCS#7 container. It returns other data as it is.
func certificateInDER(data []byte) ([]byte, error) {
	if isPKCS12(data) {
		return nil, fmt.Errorf("%w: it is a PKCS#12 file; extract the certificate with: openssl pkcs12 -in FILE -clcerts -nokeys -out cert.pem",
			ErrNotCertificate)
	}
	first, rest := splitDER(data)
	container := bytes.Contains(data[:min(len(data), 16)], []byte(oidPKCS7+"\x02"))
	switch more := slices.ContainsFunc(rest, func(b byte) bool { return b != 0 && b != 0xff }); {
	case container && more:
		return nil, fmt.Errorf("%w: data follows the PKCS#7 structure", ErrAmbiguous)
	case container:
		return certificateInPKCS7(data)
	case more:
		return data, nil
	}
	return first, nil
}

// certificateInPKCS7 returns the one certificate of a SignedData (RFC 5652 section 5.1) that issued none of the others.
func certificateInPKCS7(data []byte) ([]byte, error) {
	first := asn1.Tag(0).ContextSpecific().Constructed()
	var wrapped, set cryptobyte.String
	info := content(data)
	ok := info.SkipASN1(asn1.OBJECT_IDENTIFIER) && info.ReadASN1(&wrapped, first)
	signed := content(wrapped)
	if !ok || !signed.SkipASN1(asn1.INTEGER) || !signed.SkipASN1(asn1.SET) || !signed.SkipASN1(asn1.SEQUENCE) ||
		!signed.ReadASN1(&set, first) {
		return nil, errors.New("no certificate found in the PKCS#7 file; convert it with: openssl pkcs7 -print_certs -in FILE -out cert.pem")
	}
	var all, entries [][]byte
	for der, rest := splitDER(set); len(der) > 0; der, rest = splitDER(rest) {
		all = append(all, der)
	}
	for _, der := range all {
		if !slices.ContainsFunc(all, func(other []byte) bool {
			return !bytes.Equal(der, other) && issued(der, other)
		}) {
			entries = append(entries, der)
		}
	}
	if len(entries) != 1 {
		return nil, errNoChain
	}
	return entries[0], nil
}

// issuerName returns the DER of a certificate's issuer, or nil.
func issuerName(der []byte) (name []byte) {
	tbs := content(content(der))
	if tbs.SkipOptionalASN1(asn1.Tag(0).ContextSpecific().Constructed()) && tbs.SkipASN1(asn1.INTEGER) &&
		tbs.SkipASN1(asn1.SEQUENCE) {
		tbs.ReadASN1Element((*cryptobyte.String)(&name), asn1.SEQUENCE)
	}
	return name
}
