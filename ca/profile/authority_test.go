package profile

import (
	"bytes"
	"crypto/x509"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/reason"
)

// keyCertSignAndCRL is the key usage of a CA.
var keyCertSignAndCRL = tlv(tagBitString, []byte{1, 0x06})

// goodCA returns a CA certificate with name constraints, like those that openssl generates.
func goodCA(t testing.TB, kind KeyKind, alg SigAlg) *spec {
	s := good(t, newKeys(t)[kind], alg)
	s.notAfter = tlv(tagUTCTime, str("470101000000Z"))
	s.ku, s.eku, s.san = ext(extKeyUsage, true, keyCertSignAndCRL), nil, nil
	s.bc = ext(extBasicConstraints, true, tlv(tagSequence, tlv(tagBoolean, []byte{0xff}), tlv(tagInteger, []byte{0})))
	s.more = ext(extNameConstraints, true,
		tlv(tagSequence, tlv(tagConstructed, tlv(tagSequence, tlv(0x82, str("cells.example"))))))
	return s
}

func codeOf(err error) reason.Code {
	c, _ := reason.CodeOf(err)
	return c
}

// TestParseAuthority checks that self-issued and intermediate CA certificates with every kind of key are accepted, and
// that crypto/x509 agrees.
func TestParseAuthority(t *testing.T) {
	for kind, alg := range map[KeyKind]SigAlg{
		P256:    ECDSAWithSHA256,
		P384:    ECDSAWithSHA384,
		Ed25519: Ed25519Sig,
		RSA:     RSAPKCS1SHA256,
	} {
		raw := goodCA(t, kind, alg).build(t)
		a, err := ParseAuthority(raw)
		if err != nil {
			t.Fatalf("%s: %v", kind, err)
		}
		if !a.SelfIssued || !a.Constrained || a.PathLen != 0 || a.Key.Kind != kind {
			t.Errorf("%s: read as %+v", kind, a)
		}
		if c, err := x509.ParseCertificate(raw); err != nil || !c.IsCA || !bytes.Equal(c.RawSubject, a.Subject) {
			t.Errorf("%s: crypto/x509 disagrees: %v", kind, err)
		}
		if err := a.Check(blockTime); err != nil {
			t.Errorf("%s: %v", kind, err)
		}
		device, err := Parse(raw)
		testkit.Check(t, err)
		if p, _ := ByID(1); codeOf(p.Check(device, blockTime, Grant{})) == 0 {
			t.Errorf("%s: a CA certificate passes the small-cell profile", kind)
		}
	}
	// An intermediate's algorithm is that of its issuer's key, and its signature is not verified.
	s := goodCA(t, P256, ECDSAWithSHA256)
	s.issuer, s.sigAlg, s.signature = tlv(tagSequence, attr(oidO, tagUTF8String, "Root")), str(sigRSA384),
		tlv(tagBitString, []byte{0}, make([]byte, 384))
	s.aki, s.bc, s.more = ext(extAKI, false, tlv(tagSequence, tlv(0x80, []byte{9}))), ext(extBasicConstraints, true,
		tlv(tagSequence, tlv(tagBoolean, []byte{0xff}))), nil
	if a, err := ParseAuthority(s.build(t)); err != nil || a.SelfIssued || a.Constrained || a.PathLen != -1 {
		t.Errorf("issued by another: %+v, %v", a, err)
	}
}

func TestAuthorityRefusals(t *testing.T) {
	yes := tlv(tagBoolean, []byte{0xff})
	for name, c := range map[string]struct {
		mutate func(*spec)
		want   reason.Code
	}{
		"no basicConstraints": {func(s *spec) { s.bc = nil }, 0},
		"an intermediate without basicConstraints": {func(s *spec) { s.bc, s.issuer = nil, dn(cn("Root")) },
			reason.NotACA},
		"a root of version 1": {func(s *spec) { s.version, s.noExtensions = nil, true }, 0},
		"critical policy constraints": {func(s *spec) {
			s.more = ext(extPolicyConstraints, true, tlv(tagSequence))
		}, 0},
		"serial number zero": {func(s *spec) { s.serial = tlv(tagInteger, []byte{0}) }, 0},
		"signed with SHA-1": {func(s *spec) {
			s.sigAlg = tlv(tagSequence, oid(oidPKCS1+"\x05"))
		}, 0},
		"domain components": {func(s *spec) {
			s.subject = dn(attr(oidDC, tagIA5String, "example"), attr(oidDC, tagIA5String, "acme"), cn("CA"))
		}, 0},
		"empty basicConstraints": {func(s *spec) { s.bc = ext(extBasicConstraints, true, tlv(tagSequence)) },
			reason.NotACA},
		"not critical": {func(s *spec) { s.bc = ext(extBasicConstraints, false, tlv(tagSequence, yes)) }, 0},
		"CA:FALSE spelled out": {func(s *spec) {
			s.bc = ext(extBasicConstraints, true, tlv(tagSequence, tlv(tagBoolean, []byte{0})))
		}, reason.NotACA},
		"a path length alone": {func(s *spec) {
			s.bc = ext(extBasicConstraints, true, tlv(tagSequence, tlv(tagInteger, []byte{0})))
		}, reason.NotACA},
		"a negative path length": {func(s *spec) {
			s.bc = ext(extBasicConstraints, true, tlv(tagSequence, yes, tlv(tagInteger, []byte{0x80})))
		}, reason.BasicConstraintsForm},
		"a long path length": {func(s *spec) {
			s.bc = ext(extBasicConstraints, true, tlv(tagSequence, yes, tlv(tagInteger, []byte{1, 0})))
		}, 0},
		"trailing data in basicConstraints": {func(s *spec) {
			s.bc = ext(extBasicConstraints, true, tlv(tagSequence, yes, tlv(tagInteger, []byte{0}), yes))
		}, reason.DERTrailing},
		"no keyUsage": {func(s *spec) { s.ku = nil }, 0},
		"no keyCertSign": {func(s *spec) {
			s.ku = ext(extKeyUsage, true, tlv(tagBitString, []byte{1, 0x02}))
		}, reason.CAKeyUsage},
		"keyUsage not critical": {func(s *spec) { s.ku = ext(extKeyUsage, false, keyCertSignAndCRL) }, 0},
		"keyAgreement too": {func(s *spec) {
			s.ku = ext(extKeyUsage, true, tlv(tagBitString, []byte{2, 0x0c}))
		}, 0},
		"no extensions": {func(s *spec) { s.noExtensions = true }, reason.NotACA},
		"nameConstraints not critical": {func(s *spec) {
			s.more = ext(extNameConstraints, false, tlv(tagSequence, tlv(tagConstructed)))
		}, 0},
		"an unknown critical extension": {func(s *spec) { s.more = ext("\x2a\x03", true, tlv(tagSequence)) },
			reason.ExtensionNotAllowed},
		"a duplicate extension": {func(s *spec) { s.more = s.ku }, reason.ExtensionDuplicate},
		"a bad signature": {func(s *spec) {
			s.signature = tlv(tagBitString, []byte{0}, make([]byte, 64))
		}, reason.SelfSignature},
		"another algorithm outside": {func(s *spec) { s.outerAlg = str(sigRSA256) }, reason.AlgorithmMismatch},
		"version 1":                 {func(s *spec) { s.version = nil }, reason.CertVersion},
		"trailing bytes": {func(s *spec) { s.outer = func(b []byte) []byte { return append(b, 0) } },
			reason.DERTrailing},
		"too large": {func(s *spec) {
			s.more = ext("\x55\x1d\x20", false, tlv(tagOctetString, make([]byte, MaxCertificate)))
		}, reason.DERTooLarge},
	} {
		s := goodCA(t, Ed25519, Ed25519Sig)
		c.mutate(s)
		if _, err := ParseAuthority(s.build(t)); codeOf(err) != c.want {
			t.Errorf("%s: %v, want %s", name, err, c.want)
		}
	}
	small := good(t, rsaKey(t, 2048), RSAPKCS1SHA256)
	ca := goodCA(t, Ed25519, Ed25519Sig)
	small.ku, small.eku, small.san, small.bc = ca.ku, nil, nil, ca.bc
	a, err := ParseAuthority(small.build(t))
	testkit.Check(t, err)
	testkit.Check(t, a.CheckGrant(Grant{LegacyRSA2048: true}))
	if err := a.CheckGrant(Grant{}); codeOf(err) != reason.CAKeySize {
		t.Errorf("RSA 2048 without the grant: %v", err)
	}
}

// TestAuthorityDates checks that an expired CA is refused, that one that starts slightly in the future is accepted, and
// that the bounds are inclusive.
func TestAuthorityDates(t *testing.T) {
	a, err := ParseAuthority(goodCA(t, Ed25519, Ed25519Sig).build(t))
	testkit.Check(t, err)
	ms := func(t time.Time) uint64 { return uint64(t.UnixMilli()) }
	begin, end := time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC), time.Date(2047, 1, 1, 0, 0, 0, 0, time.UTC)
	for at, want := range map[uint64]reason.Code{
		ms(begin.Add(-48 * time.Hour)):               0,
		ms(begin.Add(-48*time.Hour - 1*time.Second)): reason.CAValidity,
		ms(end):                  0,
		ms(end.Add(time.Second)): reason.CAValidity,
	} {
		if err := a.Check(at); codeOf(err) != want {
			t.Errorf("at %d: %v", at, err)
		}
	}
}

// FuzzParseAuthority checks that the parser never panics, that every error has a reason, and that crypto/x509 also
// reads an accepted certificate as a CA.
func FuzzParseAuthority(f *testing.F) {
	f.Add(goodCA(f, P256, ECDSAWithSHA256).build(f))
	f.Add(goodCA(f, Ed25519, Ed25519Sig).build(f))
	f.Fuzz(func(t *testing.T, raw []byte) {
		a, err := ParseAuthority(raw)
		if err != nil {
			if codeOf(err) == 0 {
				t.Fatalf("no reason: %v", err)
			}
			return
		}
		if c, err := x509.ParseCertificate(raw); err == nil &&
			(c.BasicConstraintsValid && !c.IsCA || c.KeyUsage != 0 && c.KeyUsage&x509.KeyUsageCertSign == 0 ||
				!bytes.Equal(c.RawSubject, a.Subject)) {
			t.Errorf("crypto/x509 reads the certificate differently")
		}
	})
}
