package profile

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/x509"
	"encoding/asn1"
	"math/big"
	"testing"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/reason"
)

// caKeyID is the subjectKeyIdentifier of the test CA. Devices have a different one.
var caKeyID = bytes.Repeat([]byte{9}, 20)

// issue turns a self-issued certificate into one that a CA signs, with everything that a CA adds.
func (s *spec) issue(by *spec) *spec {
	s.issuer, s.key, s.alg, s.sigAlg = by.subject, by.key, by.alg, by.sigAlg
	s.aki = ext(extAKI, false, tlv(tagSequence, tlv(0x80, caKeyID)))
	s.more = bytes.Join([][]byte{
		s.more,
		ext(extAIA, false, tlv(tagSequence,
			tlv(tagSequence, oid("\x2b\x06\x01\x05\x05\x07\x30\x01"), tlv(0x86, str("http://ocsp.example"))))),
		ext(extCRLDP, false,
			tlv(tagSequence, tlv(tagSequence, tlv(0xa0, tlv(0xa0, tlv(0x86, str("http://crl.example/a.crl"))))))),
		ext(extPolicies, false, tlv(tagSequence, tlv(tagSequence, oid("\x2a\x03\x04")))),
	}, nil)
	return s
}

// issuing returns a CA whose subjectKeyIdentifier is caKeyID.
func issuing(t testing.TB, kind KeyKind, alg SigAlg) *spec {
	ca := goodCA(t, kind, alg)
	ca.issuer = tlv(tagSequence, attr(oidCN, tagUTF8String, "Cells CA"))
	ca.subject, ca.ski, ca.aki = ca.issuer, ext(extSKI, false, tlv(tagOctetString, caKeyID)), nil
	return ca
}

// validateIssued validates a CA-issued certificate completely.
func validateIssued(t testing.TB, id uint16, ca *Authority, der []byte) error {
	c, err := ParseIssued(der)
	if err != nil {
		return err
	}
	p, _ := ByID(id)
	if err := p.Check(c, blockTime, Grant{}); err != nil {
		return err
	}
	if refusal := c.NamesIssuer(ca.Subject, ca.KeyID()); refusal != nil {
		return refusal
	}
	if !c.IssuedBy(ca.Key) {
		return reason.New(reason.IssuerSignature, "")
	}
	return nil
}

// TestIssued checks that CAs with every kind of key can issue every profile, for every kind of key that the profile
// allows, and that crypto/x509 agrees.
func TestIssued(t *testing.T) {
	keys := newKeys(t)
	for kind, alg := range map[KeyKind]SigAlg{
		P256:    ECDSAWithSHA384,
		P384:    ECDSAWithSHA256,
		Ed25519: Ed25519Sig,
		RSA:     RSAPKCS1SHA384,
	} {
		by := issuing(t, kind, alg)
		raw := by.build(t)
		ca, err := ParseAuthority(raw)
		testkit.Check(t, err)
		parent, err := x509.ParseCertificate(raw)
		testkit.Check(t, err)
		parent.MaxPathLen, parent.PermittedDNSDomains = -1, nil
		for _, r := range rows() {
			p, _ := ByID(r.id)
			for _, device := range r.kinds {
				der := r.good(t, keys, device).issue(by).build(t)
				if err := validateIssued(t, r.id, ca, der); err != nil {
					t.Errorf("%s over %s by %s: %v", p.Name, device, kind, err)
				}
				std, err := x509.ParseCertificate(der)
				testkit.Check(t, err)
				if err := std.CheckSignatureFrom(parent); err != nil {
					t.Errorf("%s over %s by %s: %v", p.Name, device, kind, err)
				}
				if _, err := Parse(der); codeOf(err) != reason.IssuerNotSubject {
					t.Errorf("%s: read as self-issued: %v", p.Name, err)
				}
				if c, err := Read(der); err != nil || !c.Issued() {
					t.Errorf("%s: %v", p.Name, err)
				}
			}
		}
	}
	der := good(t, keys[P256], ECDSAWithSHA256).build(t)
	if c, err := Read(der); err != nil || c.Issued() {
		t.Errorf("a self-issued certificate: %v", err)
	}
	if _, err := ParseIssued(der); codeOf(err) != reason.IssuerIsSubject {
		t.Errorf("ParseIssued of a self-issued certificate: %v", err)
	}
}

// TestIssuedRefusals has a case for each rule for CA-issued certificates, and for likely attacks.
func TestIssuedRefusals(t *testing.T) {
	by := issuing(t, P256, ECDSAWithSHA256)
	ca, err := ParseAuthority(by.build(t))
	testkit.Check(t, err)
	device := ed(t)
	aki := func(parts ...[]byte) []byte { return ext(extAKI, false, tlv(tagSequence, parts...)) }
	critical := func(o OID) func(*spec) { return func(s *spec) { s.more = ext(o, true, tlv(tagSequence)) } }
	for name, c := range map[string]struct {
		mutate func(*spec)
		want   reason.Code
	}{
		"valid":                  {func(*spec) {}, 0},
		"without pointers":       {func(s *spec) { s.more = nil }, 0},
		"without its own key id": {func(s *spec) { s.ski = nil }, 0},
		"another issuer": {func(s *spec) {
			s.issuer = tlv(tagSequence, attr(oidCN, tagUTF8String, "Another CA"))
		}, reason.IssuerName},
		"the name in another encoding": {func(s *spec) {
			s.issuer = tlv(tagSequence, attr(oidCN, tagPrintableString, "Cells CA"))
		}, reason.IssuerName},
		"no authorityKeyIdentifier":      {func(s *spec) { s.aki = nil }, 0},
		"another authorityKeyIdentifier": {func(s *spec) { s.aki = aki(tlv(0x80, []byte{9})) }, reason.AuthorityKeyID},
		"by issuer and serial number": {func(s *spec) {
			s.aki = aki(tlv(0xa1, tlv(0xa4, s.issuer)), tlv(0x82, []byte{1}))
		}, 0},
		"signed by its own key": {func(s *spec) {
			s.key, s.alg, s.sigAlg = device, Ed25519Sig, str(sigEd25519)
		}, reason.IssuerSignature},
		"signed by another CA":           {func(s *spec) { s.key = newKeys(t)[P256] }, reason.IssuerSignature},
		"another hash than it names":     {func(s *spec) { s.alg = ECDSAWithSHA384 }, reason.IssuerSignature},
		"RSA, by the CA's ECDSA key":     {func(s *spec) { s.sigAlg = str(sigRSA256) }, reason.IssuerSignature},
		"Ed25519, by the CA's ECDSA key": {func(s *spec) { s.sigAlg = str(sigEd25519) }, reason.IssuerSignature},
		"SHA-1": {func(s *spec) {
			s.sigAlg = tlv(tagSequence, oid("\x2a\x86\x48\xce\x3d\x04\x01"))
		}, reason.AlgorithmUnknown},
		"MD5": {func(s *spec) {
			s.sigAlg = tlv(tagSequence, oid("\x2a\x86\x48\x86\xf7\x0d\x01\x01\x04"), []byte{5, 0})
		}, reason.AlgorithmUnknown},
		"NULL parameters with ECDSA": {func(s *spec) {
			s.sigAlg = tlv(tagSequence, oid("\x2a\x86\x48\xce\x3d\x04\x03\x02"), []byte{5, 0})
		}, 0},
		"another algorithm outside": {func(s *spec) { s.outerAlg = str(sigECDSA384) }, reason.AlgorithmMismatch},
		"a signature of zeros": {func(s *spec) {
			s.signature = tlv(tagBitString, []byte{0},
				tlv(tagSequence, tlv(tagInteger, []byte{0}), tlv(tagInteger, []byte{0})))
		}, reason.IssuerSignature},
		"a signature with a long length": {func(s *spec) {
			s.signature = tlv(tagBitString, []byte{0, 0x30, 0x81, 6, 2, 1, 1, 2, 1, 1})
		}, reason.IssuerSignature},
		"no signature": {func(s *spec) { s.signature = tlv(tagBitString, []byte{0}) },
			reason.SignatureForm},
		"a CA itself":               {func(s *spec) { s.bc = by.bc }, reason.BasicConstraintsForm},
		"it signs certificates":     {func(s *spec) { s.ku = by.ku }, reason.KeyUsageForm},
		"nameConstraints":           {func(s *spec) { s.more = by.more }, 0},
		"critical pointers to OCSP": {critical(extAIA), reason.ExtensionNotAllowed},
		"critical pointers to CRLs": {critical(extCRLDP), 0},
		"critical policies":         {critical(extPolicies), 0},
		"an unknown extension":      {func(s *spec) { s.more = ext("\x2a\x03", false, []byte{5, 0}) }, 0},
		"version 1":                 {func(s *spec) { s.version = nil }, reason.CertVersion},
		"unique ids":                {func(s *spec) { s.uniqueIDs = tlv(0x81, []byte{0, 1}) }, 0},
	} {
		s := good(t, device, Ed25519Sig).issue(by)
		c.mutate(s)
		if err := validateIssued(t, SmallCell, ca, s.build(t)); codeOf(err) != c.want {
			t.Errorf("%s: %v, want %s", name, err, c.want)
		}
	}
	c, err := ParseIssued(good(t, device, Ed25519Sig).issue(by).build(t))
	testkit.Check(t, err)
	if refusal := c.NamesIssuer(ca.Subject, nil); refusal != nil {
		t.Errorf("a CA without subjectKeyIdentifier: %v", refusal)
	}
	// The signature (r, n-s) is also valid. The ledger tells two signatures of the same content apart by their hashes.
	var sig struct{ R, S *big.Int }
	_, err = asn1.Unmarshal(c.Signature, &sig)
	testkit.Check(t, err)
	sig.S.Sub(by.key.Public().(*ecdsa.PublicKey).Params().N, sig.S)
	twin, err := asn1.Marshal(sig)
	testkit.Check(t, err)
	if !ca.Key.Verify(c.SigAlg, c.TBS, twin) {
		t.Error("the variant (r, n-s) of an ECDSA signature does not verify")
	}
}

// FuzzParseIssued checks that the parser never panics, that every error has a reason, that crypto/x509 agrees if it can
// read the certificate, and that no input is both self-issued and CA-issued.
func FuzzParseIssued(f *testing.F) {
	keys := newKeys(f)
	by := issuing(f, P256, ECDSAWithSHA256)
	f.Add(by.build(f))
	for _, r := range rows() {
		f.Add(r.good(f, keys, r.kinds[0]).issue(by).build(f))
		f.Add(r.good(f, keys, r.kinds[0]).build(f))
	}
	f.Fuzz(func(t *testing.T, der []byte) {
		c, err := ParseIssued(der)
		if err != nil {
			onlyReasons(t, err)
			return
		}
		if _, err := Parse(der); err == nil {
			t.Fatal("the certificate also parses as self-issued")
		}
		for _, p := range All() {
			if err := p.Check(c, blockTime, Grant{LegacyRSA2048: true}); err != nil {
				onlyReasons(t, err)
				continue
			}
			std, err := x509.ParseCertificate(der)
			if err != nil {
				continue // crypto/x509 is stricter than OpenSSL
			}
			if !bytes.Equal(std.RawIssuer, c.Issuer) || !bytes.Equal(std.AuthorityKeyId, c.authorityKeyID) ||
				std.IsCA || !bytes.Equal(std.Signature, c.Signature) {
				t.Fatal("crypto/x509 reads the certificate differently")
			}
		}
	})
}
