package profile

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/emmansun/gmsm/sm2"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/reason"
)

const oidDC OID = "\x09\x92\x26\x89\x93\xf2\x2c\x64\x01\x19"

func dn(rdns ...[]byte) []byte { return tlv(tagSequence, rdns...) }
func cn(s string) []byte       { return attr(oidCN, tagUTF8String, s) }

func withSubject(rdns ...[]byte) func(*spec) {
	return func(s *spec) { s.subject, s.san = dn(rdns...), nil }
}

func withNames(names ...[]byte) func(*spec) {
	return func(s *spec) { s.san = ext(extSAN, false, tlv(tagSequence, names...)) }
}

func typedName(kind OID, value []byte) []byte {
	return tlv(tagConstructed, oid(kind), tlv(tagConstructed, value))
}

// fleet returns a function that has a CA issue a small-cell certificate with one change, and validates it.
func fleet(t *testing.T) func(change func(*spec)) (*Certificate, error) {
	by, device := issuing(t, P256, ECDSAWithSHA256), ed(t)
	ca, err := ParseAuthority(by.build(t))
	testkit.Check(t, err)
	return func(change func(*spec)) (*Certificate, error) {
		s := good(t, device, Ed25519Sig).issue(by)
		change(s)
		der := s.build(t)
		if err := validateIssued(t, SmallCell, ca, der); err != nil {
			return nil, err
		}
		return Read(der)
	}
}

func TestFleetsAccepted(t *testing.T) {
	issue := fleet(t)
	usage := func(critical bool, bits ...byte) func(*spec) {
		return func(s *spec) { s.ku = ext(extKeyUsage, critical, tlv(tagBitString, bits)) }
	}
	for name, change := range map[string]func(*spec){
		"version 1":                   func(s *spec) { s.version, s.noExtensions = nil, true },
		"GeneralizedTime before 2050": func(s *spec) { s.notAfter = tlv(tagGeneralizedTime, str("20460101000000Z")) },
		"a lifetime of 100 years":     func(s *spec) { s.notAfter = tlv(tagGeneralizedTime, str("21270101000000Z")) },
		"keyUsage with trailing bits": usage(true, 0, 0x80, 0),
		"keyUsage not critical":       usage(false, 7, 0x80),
		"other key usages":            usage(true, 4, 0x70),
		"no keyUsage":                 func(s *spec) { s.ku = nil },
		"a private extended usage":    func(s *spec) { s.eku = ext(extEKU, true, tlv(tagSequence, oid("\x2a\x03"))) },
		"CA:FALSE spelled out": func(s *spec) {
			s.bc = ext(extBasicConstraints, false, tlv(tagSequence, []byte{1, 1, 0}))
		},
		"critical FALSE spelled out": func(s *spec) {
			s.more = tlv(tagSequence, oid("\x2a\x03"), []byte{1, 1, 0}, tlv(tagOctetString))
		},
		"an extension below 2.25": func(s *spec) {
			s.more = ext(OID("\x69"+strings.Repeat("\x81", 17)+"\x01"), false, str("x"))
		},
		"a negative serial number": func(s *spec) { s.serial = tlv(tagInteger, []byte{0x80, 1}) },
		"a serial of 21 octets": func(s *spec) {
			s.serial = tlv(tagInteger, []byte{0}, bytes.Repeat([]byte{0xff}, 20))
		},
		"a length in the long form": func(s *spec) { s.serial = []byte{tagInteger, 0x81, 1, 5} },
		"names that are not endorsed": withNames(typedName("\x2a\x03", tlv(tagUTF8String, str("FCC1"))),
			tlv(0xa4, dn(cn("mac"))),
			tlv(0x81, str("a@b.example")), tlv(0x86, str("urn:uuid:f81d4fae-7dec-41d0-a765-00a0c91e6bf6"))),
	} {
		c, err := issue(change)
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		if _, isNF := c.Instance(); isNF || c.DeviceSerial != "SC-0001/A" || len(c.OtherHosts()) > 0 {
			t.Errorf("%s: instance %v, serial %q, hosts %q", name, isNF, c.DeviceSerial, c.OtherHosts())
		}
	}
}

// TestSmallLibrariesAccepted covers the departures from RFC 5280 that a self-issued certificate may have.
func TestSmallLibrariesAccepted(t *testing.T) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	testkit.Check(t, err)
	for name, change := range map[string]func(*spec){
		"ECDSA with NULL":             func(s *spec) { s.sigAlg = str("\x30\x0c" + sigECDSA256[2:] + "\x05\x00") },
		"GeneralizedTime before 2050": func(s *spec) { s.notBefore = tlv(tagGeneralizedTime, str("20270101000000Z")) },
		"CA:FALSE spelled out": func(s *spec) {
			s.bc = ext(extBasicConstraints, false, tlv(tagSequence, tlv(tagBoolean, []byte{0})))
		},
	} {
		s := good(t, key, ECDSAWithSHA256)
		change(s)
		der := s.build(t)
		if err := validate(der, Grant{}); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		if _, err := x509.ParseCertificate(der); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestFleetIdentities(t *testing.T) {
	issue := fleet(t)
	serial := attr(oidSerialNumber, tagPrintableString, "A-1")
	anonymous := func(names ...[]byte) func(*spec) {
		return func(s *spec) { s.subject = dn(); withNames(names...)(s) }
	}
	module := func(serial string) []byte {
		return typedName(oidHardwareModule, tlv(tagSequence, oid("\x2a\x03"), tlv(tagOctetString, str(serial))))
	}
	for _, row := range []struct {
		change        func(*spec)
		serial, hosts string // hosts lists all names that the CA must own
	}{
		{withSubject(cn("ACME-1")), "ACME-1", ""},
		{withSubject(cn("Acme-1.Acme.example.")), "ACME-1", "acme-1.acme.example"},
		{withSubject(cn("ACME-1.20")), "ACME-1.20", ""},
		{withSubject(cn("00:11:22:33:44:55:66:77")), "00:11:22:33:44:55:66:77", ""},
		{withSubject(cn("bank.example"), cn("ACME-1")), "ACME-1", "bank.example"},
		{withSubject(attr(oidCN, tagBMPString, "\x00b\x00.\x00e\x00x"), serial), "A-1", "b.ex"},
		{withSubject(cn("Acme Cell v1.x"), attr(oidSerialNumber, tagPrintableString, "PID:C1 SN:F_1")),
			"PID:C1 SN:F_1", ""},
		{withSubject(cn("Sensor"), attr(oidUserID, tagT61String, "A-2")), "A-2", ""},
		{withSubject(tlv(tagSet, cn("b.example")[2:], serial[2:]), attr(oidEmailAddress, tagIA5String, "a@b.example")),
			"A-1", "b.example"},
		{anonymous(module("A-3")), "A-3", ""},
		{anonymous(module("\x00\xab")), "00AB", ""},
		{anonymous(tlv(0x82, str("a_1.Acme.example")), tlv(0x82, str("A_1.acme.example"))), "A_1", "a_1.acme.example"},
		{withNames(tlv(0x86, str("https://u@Bank.example:443/x")), tlv(0x86, str("sip:a@sip.example;x"))), "SC-0001/A",
			"bank.example sip.example"},
		{withNames(tlv(0x82, str("*.a.example")), typedName(oidSRVName, tlv(tagIA5String, str("_x.b.example")))),
			"SC-0001/A", "*.a.example b.example"},
	} {
		c, err := issue(row.change)
		if err != nil {
			t.Errorf("%s: %v", row.serial, err)
			continue
		}
		_, typed := c.HardwareType()
		hosts := strings.Join(slices.Concat(c.DNSNames, c.OtherHosts()), " ")
		if c.DeviceSerial != row.serial || hosts != row.hosts || typed {
			t.Errorf("serial %q, hosts %q, hardware type %v; want %q, %q",
				c.DeviceSerial, hosts, typed, row.serial, row.hosts)
		}
	}
}

// TestRefusalsNameTheValue covers the faults that are refused even from a CA, and the details of self-issued
// certificates.
func TestRefusalsNameTheValue(t *testing.T) {
	issue, key := fleet(t), ed(t)
	purpose := func(o OID) func(*spec) { return func(s *spec) { s.eku = ext(extEKU, false, tlv(tagSequence, oid(o))) } }
	usage := func(bits ...byte) func(*spec) {
		return func(s *spec) { s.ku = ext(extKeyUsage, true, tlv(tagBitString, bits)) }
	}
	serial := func(s string) []byte { return attr(oidSerialNumber, tagPrintableString, s) }
	const byCA, selfIssued = true, false
	for _, row := range []struct {
		byCA   bool
		change func(*spec)
		code   reason.Code
		detail string
	}{
		{byCA, purpose(ekuOCSPSigning), reason.ExtendedKeyUsageForm, "1.3.6.1.5.5.7.3.9"},
		{byCA, purpose(ekuAny), reason.ExtendedKeyUsageForm, "2.5.29.37.0"},
		{byCA, usage(0, 0x84), reason.KeyUsageForm, "keyCertSign"},
		{byCA, usage(1, 0x82), reason.KeyUsageForm, "cRLSign"},
		{byCA, func(s *spec) { s.bc = ext(extBasicConstraints, false, tlv(tagSequence, []byte{1, 1, 1})) },
			reason.BasicConstraintsForm, "CA:TRUE"},
		{byCA, func(s *spec) { s.more = ext(extNetscapeType, false, tlv(tagBitString, []byte{2, 4})) },
			reason.ExtensionNotAllowed, "nsCertType"},
		{byCA, func(s *spec) { s.more = ext("\x69\x90\x80\x80\x80\x00", true, str("x")) }, reason.ExtensionNotAllowed,
			"2.25.4294967296"},
		{byCA, func(s *spec) { s.more = ext(extNFTypes, false, tlv(tagSequence)) },
			reason.ExtensionNotAllowed, "nfTypes"},
		{byCA, withNames(tlv(0x87, []byte{192, 0, 2, 1})), reason.SANKind, "192.0.2.1"},
		{byCA, withNames(tlv(0x86, str("https://[::1]/"))), reason.SANKind, "::1"},
		{byCA, withNames(tlv(0x82, str("b*.acme.example"))), reason.DNSName, "b*.acme.example"},
		{byCA, withSubject(serial("A"), cn("192.0.2.1")), reason.CommonName, "192.0.2.1"},
		{byCA, withSubject(serial("A"), cn("2001:db8::1")), reason.CommonName, "2001:db8::1"},
		{byCA, withSubject(serial("A"), cn("localhost")), reason.CommonName, "localhost"},
		{byCA, withSubject(serial("A"), cn("bank.example\x00.acme.example")), reason.CommonName, "bank.example"},
		{byCA, withSubject(serial("A"), serial("B")), reason.DeviceSerialTwice, `"A" and "B"`},
		{byCA, withSubject(attr(oidO, tagUTF8String, "Acme")), reason.DeviceSerialMissing, "O=Acme"},
		{selfIssued, usage(6, 0xc0), reason.KeyUsageForm, "nonRepudiation"},
		{selfIssued, usage(0, 0x80), reason.DERValue, "keyUsage"},
		{selfIssued, func(s *spec) { s.more = ext("\x2a\x03", false, str("x")) }, reason.ExtensionNotAllowed, "1.2.3"},
		{selfIssued, withNames(typedName("\x2a\x04", tlv(tagNull))), reason.SANKind, "otherName of type 1.2.4"},
		{selfIssued, withNames(tlv(0x82, str("Upper.example"))), reason.DNSName, "Upper.example"},
		{selfIssued, func(s *spec) { s.notAfter = tlv(tagGeneralizedTime, str("21270101000000Z")) },
			reason.NotAfterTooFar, "25 years"},
	} {
		var err error
		if row.byCA {
			_, err = issue(row.change)
		} else {
			s := good(t, key, Ed25519Sig)
			row.change(s)
			err = validate(s.build(t), Grant{})
		}
		if codeOf(err) != row.code || !strings.Contains(err.Error(), row.detail) {
			t.Errorf("got %v, want %s with %s", err, row.code, row.detail)
		}
	}
}

// TestFleetAlgorithms verifies certificates that crypto/x509 signed with the algorithms that only CAs may use.
func TestFleetAlgorithms(t *testing.T) {
	p521, err := ecdsa.GenerateKey(elliptic.P521(), rand.Reader)
	testkit.Check(t, err)
	rsa := rsaKey(t, 2048)
	for alg, key := range map[x509.SignatureAlgorithm]crypto.Signer{x509.ECDSAWithSHA512: p521, x509.SHA512WithRSA: rsa,
		x509.SHA256WithRSAPSS: rsa, x509.SHA384WithRSAPSS: rsa, x509.SHA512WithRSAPSS: rsa} {
		device := &x509.Certificate{
			SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "A-1"}, SignatureAlgorithm: alg,
		}
		device.NotAfter = device.NotBefore.AddDate(2040, 0, 0)
		der, err := x509.CreateCertificate(rand.Reader, device, &x509.Certificate{Subject: pkix.Name{CommonName: "CA"}},
			p521.Public(), key)
		testkit.Check(t, err)
		c, err := ParseIssued(der)
		testkit.Check(t, err)
		ca, err := ParseCertifiedKey(spkiOf(t, key.Public()))
		testkit.Check(t, err)
		if !c.IssuedBy(ca) || ca.Verify(c.SigAlg, c.Raw, c.Signature) {
			t.Errorf("%s: the signature does not verify, or verifies for other bytes", alg)
		}
		testkit.Check(t, iot().Check(c, blockTime, Grant{LegacyRSA2048: true}))
		if err := iot().Check(c, blockTime, Grant{}); (codeOf(err) == reason.LegacyKeyNotGranted) != (ca.Kind == RSA) {
			t.Errorf("%s without the legacy grant: %v", alg, err)
		}
	}
}

func TestSM2(t *testing.T) {
	key, err := sm2.GenerateKey(rand.Reader)
	testkit.Check(t, err)
	s := good(t, ed(t), Ed25519Sig)
	point := slices.Concat([]byte{0, 4}, key.X.FillBytes(make([]byte, 32)), key.Y.FillBytes(make([]byte, 32)))
	s.sigAlg, s.spki = tlv(tagSequence, oid(oidIn(sigSM2))), tlv(tagSequence, str(keySM2), tlv(tagBitString, point))
	unsigned, err := Parse(s.build(t))
	testkit.Check(t, err)
	for id, want := range map[string]reason.Code{sm2DefaultID: 0, "somebody else": reason.SelfSignature} {
		sig, err := key.SignWithSM2(rand.Reader, []byte(id), unsigned.TBS)
		testkit.Check(t, err)
		s.signature = tlv(tagBitString, []byte{0}, sig)
		if err := validate(s.build(t), Grant{SM2: true}); codeOf(err) != want {
			t.Errorf("signer id %q: %v, want %s", id, err, want)
		}
	}
	if err := validate(s.build(t), Grant{}); codeOf(err) != reason.AlgorithmUnknown {
		t.Errorf("without the grant: %v", err)
	}
	if _, err := ParseSPKI(s.spki); codeOf(err) != reason.KeyUnknown {
		t.Errorf("as a key of an admin or line: %v", err)
	}
}

// TestPublicRoots reads the system's root certificates. Only a weak RSA exponent is a reason to refuse one.
func TestPublicRoots(t *testing.T) {
	files, _ := filepath.Glob("/usr/share/ca-certificates/mozilla/*.crt")
	if len(files) == 0 {
		t.Skip("the package ca-certificates is not installed")
	}
	for _, file := range files {
		text, err := os.ReadFile(file)
		testkit.Check(t, err)
		block, _ := pem.Decode(text)
		if _, err := ParseAuthority(block.Bytes); err != nil && !strings.Contains(err.Error(), "RSA exponent") {
			t.Errorf("%s: %v", file, err)
		}
	}
}
