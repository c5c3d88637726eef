package profile

import (
	"bytes"
	"encoding/base64"
	"os"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/reason"
)

// A signatureVector is a case of testdata/signatures.txt.
type signatureVector struct {
	source         string
	valid          bool
	spki, msg, sig []byte
}

func signatureVectors(t testing.TB) (all []signatureVector) {
	text, err := os.ReadFile("testdata/signatures.txt")
	if err != nil {
		t.Fatal(err)
	}
	decode := func(s string) []byte {
		b, err := base64.StdEncoding.DecodeString(strings.TrimPrefix(s, "-"))
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	var spki []byte
	for line := range strings.Lines(string(text)) {
		switch f := strings.Fields(line); f[0] {
		case "key":
			spki = decode(f[1])
		case "valid", "invalid":
			all = append(all, signatureVector{f[1], f[0] == "valid", spki, decode(f[2]), decode(f[3])})
		}
	}
	return all
}

// TestPublishedVectors also fails if a row of the table has no vector.
func TestPublishedVectors(t *testing.T) {
	covered := map[KeyKind]bool{}
	for _, v := range signatureVectors(t) {
		key, err := ParseCertifiedKey(v.spki)
		if err != nil {
			t.Fatalf("%s: %v", v.source, err)
		}
		if got := key.VerifyCOSE(key.COSE(), v.msg, v.sig); got != v.valid {
			t.Errorf("%s: the result is %v", v.source, got)
		}
		if !v.valid {
			continue
		}
		covered[key.Kind] = true
		for _, sig := range [][]byte{nil, v.sig[1:], append(bytes.Clone(v.sig), 0), make([]byte, len(v.sig))} {
			if key.VerifyCOSE(key.COSE(), v.msg, sig) {
				t.Errorf("%s: a damaged signature of %d bytes verifies", v.source, len(sig))
			}
		}
		for _, other := range Algorithms() {
			if other.Kind != key.Kind && key.VerifyCOSE(other.COSE, v.msg, v.sig) {
				t.Errorf("%s verifies with the algorithm of %s", v.source, other.Name)
			}
		}
		if key.Kind != RSA && len(v.sig) != key.Kind.Algorithm().SignatureSize || len(v.sig) > MaxSignature {
			t.Errorf("%s: the table does not give the signature's size, %d", v.source, len(v.sig))
		}
	}
	for i, a := range Algorithms() {
		if a.Kind != KeyKind(i+1) || !covered[a.Kind] || !a.Certificates.fits(a.Kind) {
			t.Errorf("%s is out of order, has no vector, or cannot sign certificates", a.Name)
		}
	}
}

func TestMalformedMLDSAKeys(t *testing.T) {
	for _, kind := range []KeyKind{MLDSA44, MLDSA65, MLDSA87} {
		id, raw := kind.Algorithm().Identifier, bytes.Repeat([]byte{7}, kind.MLDSA().PublicKeySize())
		spki := func(id string, raw []byte) []byte {
			return tlv(tagSequence, str(id), tlv(tagBitString, []byte{0}, raw))
		}
		if key, err := ParseSPKI(spki(id, raw)); err != nil || key.Kind != kind || !kind.PostQuantum() {
			t.Errorf("%s: %v", kind, err)
		}
		withNull := string(tlv(tagSequence, str(id[2:]), tlv(tagNull)))
		for name, c := range map[string]struct {
			spki []byte
			want reason.Code
		}{
			"short":       {spki(id, raw[1:]), reason.KeyForm},
			"long":        {spki(id, append(bytes.Clone(raw), 7)), reason.KeyForm},
			"empty":       {spki(id, nil), reason.KeyForm},
			"zero vector": {spki(id, append(bytes.Clone(raw[:32]), make([]byte, len(raw)-32)...)), reason.KeyWeak},
			"NULL":        {spki(withNull, raw[2:]), reason.AlgorithmParameters},
			"HashML-DSA":  {spki(idMLDSA+"\x20", raw), reason.KeyUnknown},
		} {
			if _, err := ParseSPKI(c.spki); codeOf(err) != c.want {
				t.Errorf("%s, %s: got %v, want code %d", kind, name, err, c.want)
			}
		}
		if ParseAnySigAlg([]byte(withNull)) != 0 || ParseAnySigAlg([]byte(id)) != kind.Algorithm().Certificates {
			t.Errorf("%s: a signature's identifier must have no parameters", kind)
		}
	}
}

func TestToCOSE(t *testing.T) {
	der, want := []byte{0x30, 6, 2, 1, 5, 2, 1, 7}, make([]byte, 64)
	want[31], want[63] = 5, 7
	if got, err := SM2.Algorithm().ToCOSE(der); err != nil || !bytes.Equal(got, want) {
		t.Errorf("got %x, %v", got, err)
	}
	for _, in := range [][]byte{nil, {0x30}, append(der, 0), want} {
		if got, err := P256.Algorithm().ToCOSE(in); err == nil {
			t.Errorf("%x became %x", in, got)
		}
	}
}

func FuzzVerifyCOSE(f *testing.F) {
	for _, v := range signatureVectors(f) {
		f.Add(v.spki, v.sig)
	}
	f.Fuzz(func(t *testing.T, spki, sig []byte) {
		key, err := ParseCertifiedKey(spki)
		if err != nil && codeOf(err) == reason.Accepted {
			t.Errorf("no reason code in %v", err)
		}
		if err == nil && key.VerifyCOSE(key.COSE(), []byte("nobody signed this"), sig) {
			t.Error("a forged signature verifies")
		}
	})
}

// BenchmarkVerifyCOSE is the basis of Algorithm.Cost, and shows that an invalid signature costs no more than a valid
// one.
func BenchmarkVerifyCOSE(b *testing.B) {
	for _, v := range signatureVectors(b) {
		key, _ := ParseCertifiedKey(v.spki)
		for name, msg := range map[string][]byte{"valid": v.msg, "forged": []byte("other")} {
			if v.valid {
				b.Run(key.Kind.String()+"/"+name, func(b *testing.B) {
					for b.Loop() {
						key.VerifyCOSE(key.COSE(), msg, v.sig)
					}
				})
			}
		}
	}
}
