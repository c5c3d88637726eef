package ca_test

import (
	"bytes"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"io"
	"math/big"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/reason"
)

func TestCertificateFile(t *testing.T) {
	dir, der := t.TempDir(), selfIssue(t, profile.Ed25519)
	path := filepath.Join(dir, "cert.pem")
	testkit.Check(t, ca.WriteCertificate(path, der))
	data := ca.EncodeCertificate(der)
	for name, content := range map[string][]byte{
		"PEM": data, "DER": der, "text before": append([]byte("Certificate:\n    Data:\n"), data...),
		"text that begins with 0":       append([]byte("0 a certificate\n"), data...),
		"text after":                    append(bytes.Clone(data), "the end\n"...),
		"CRLF":                          bytes.ReplaceAll(data, []byte("\n"), []byte("\r\n")),
		"text that begins with 0 alone": append([]byte("0\n"), data...),
	} {
		testkit.Check(t, os.WriteFile(path, content, 0o644))
		got, err := ca.ReadCertificate(path)
		if err != nil || !bytes.Equal(got, der) {
			t.Errorf("%s: %v", name, err)
		}
	}
	for name, content := range map[string][]byte{
		"empty": nil, "one byte": {0x30}, "text": []byte("no certificate"), "two": append(bytes.Clone(data), data...),
		"wrong block": bytes.ReplaceAll(data, []byte("CERTIFICATE"), []byte("PUBLIC KEY")), "cut": data[:len(data)/2],
		"huge": append(data, bytes.Repeat([]byte("x"), 65<<10)...),
		// OpenSSL reads the first block, and pem.Decode skips it.
		"skipped block": append(bytes.ReplaceAll(data, []byte("-\n"), []byte("-\f\n")), data...),
	} {
		testkit.Check(t, os.WriteFile(path, content, 0o644))
		if _, err := ca.ReadCertificate(path); err == nil {
			t.Errorf("%s was read", name)
		} else if code, ok := reason.CodeOf(err); !ok || code != reason.BadCertificateFile {
			t.Errorf("%s: %v", name, err)
		}
	}
	if _, err := ca.ReadCertificate(filepath.Join(dir, "missing")); !os.IsNotExist(err) {
		t.Errorf("missing: %v", err)
	}
	if _, err := ca.ReadCertificate(dir); err == nil {
		t.Error("a directory was read")
	}
}

// pkcs8 returns a new Ed25519 private key in DER. It is short enough for a one-byte length.
func pkcs8(t *testing.T) []byte {
	_, key, err := ed25519.GenerateKey(nil)
	testkit.Check(t, err)
	der, err := x509.MarshalPKCS8PrivateKey(key)
	testkit.Check(t, err)
	return der
}

func TestReadCertificateNeverReturnsAKey(t *testing.T) {
	cert, key := selfIssue(t, profile.Ed25519), pkcs8(t)
	p256, err := ca.GenerateKey(profile.P256, rand.Reader)
	testkit.Check(t, err)
	longKey, err := x509.MarshalPKCS8PrivateKey(p256)
	testkit.Check(t, err)
	path := filepath.Join(t.TempDir(), "file")
	for _, c := range []struct {
		name  string
		file  []byte
		other bool // the file contains no certificate at all, so a directory walk may skip it
	}{
		{"short DER key", key, true},
		{"long DER key", longKey, true},
		{"DER key and a newline", slices.Concat(longKey, []byte("\n")), true},
		{"PEM key", pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}), true},
		{"key labelled as a certificate", ca.EncodeCertificate(key), true},
		{"key after a DER certificate", slices.Concat(cert, key), false},
		{"key inside the PEM block", ca.EncodeCertificate(slices.Concat(cert, key)), false},
		{"mislabelled key before a certificate", slices.Concat(ca.EncodeCertificate(key), ca.EncodeCertificate(cert)),
			false},
		{"mislabelled key after a certificate", slices.Concat(ca.EncodeCertificate(cert), ca.EncodeCertificate(key)),
			false},
		{"truncated certificate", cert[:len(cert)-1], false},
	} {
		testkit.Check(t, os.WriteFile(path, c.file, 0o600))
		der, err := ca.ReadCertificate(path)
		code, _ := reason.CodeOf(err)
		if der != nil || code != reason.BadCertificateFile || errors.Is(err, ca.ErrNotCertificate) != c.other {
			t.Errorf("%s: got %d bytes and error %v", c.name, len(der), err)
		}
	}
}

// TestChainFile checks that a TLS server's file, with its certificate followed by its CAs, is read as that certificate.
func TestChainFile(t *testing.T) {
	public, key, err := ed25519.GenerateKey(nil)
	testkit.Check(t, err)
	named := func(name string, isCA bool) *x509.Certificate {
		return &x509.Certificate{
			SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: name}, IsCA: isCA, BasicConstraintsValid: true,
		}
	}
	of := func(subject, issuer *x509.Certificate) string {
		der, err := x509.CreateCertificate(nil, subject, issuer, public, key)
		testkit.Check(t, err)
		return string(ca.EncodeCertificate(der))
	}
	root, middle, leaf := named("root", true), named("middle", true), named("leaf", false)
	const secret = "-----BEGIN PRIVATE KEY-----\nAAAA\n-----END PRIVATE KEY-----\n"
	first, above, top := of(leaf, middle), of(middle, root), of(root, root)
	path := filepath.Join(t.TempDir(), "fullchain.pem")
	for name, c := range map[string]struct {
		file string
		ok   bool
	}{
		"one CA":           {first + above, true},
		"two":              {first + above + top, true},
		"a CA's own":       {above + top, true},
		"one left out":     {first + top, false},
		"in reverse order": {above + first, false},
		"two devices":      {first + first, false},
		"issued by no CA":  {of(leaf, leaf) + of(leaf, root), false},
		"a key after":      {first + above + secret, true},
		"a key before":     {secret + first, true},
		"a key alone":      {secret, false},
		"a public key":     {first + strings.ReplaceAll(secret, "PRIVATE", "PUBLIC"), false},
	} {
		testkit.Check(t, os.WriteFile(path, []byte(c.file), 0o644))
		der, err := ca.ReadCertificate(path)
		if (err == nil) != c.ok ||
			c.ok && !strings.HasPrefix(strings.TrimPrefix(c.file, secret), string(ca.EncodeCertificate(der))) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestStream(t *testing.T) {
	a, b := selfIssue(t, profile.P256), selfIssue(t, profile.Ed25519)
	pa, pb := string(ca.EncodeCertificate(a)), string(ca.EncodeCertificate(b))
	cut := pa[:strings.Index(pa, "-----END")]
	for _, c := range []struct {
		name, in string
		want     [][]byte
		fails    bool
		code     reason.Code // 0 for an error without a reason code
	}{
		{"nothing", "", nil, false, 0},
		{"text only", "no certificate here\n", nil, false, 0},
		{"one", pa, [][]byte{a}, false, 0},
		{"two", pa + pb, [][]byte{a, b}, false, 0},
		{"no last line feed", pa + strings.TrimSuffix(pb, "\n"), [][]byte{a, b}, false, 0},
		{"text between", "first\n" + pa + "\nsubject=/CN=x\n\n" + pb + "last\n", [][]byte{a, b}, false, 0},
		{"CRLF", strings.ReplaceAll(pa+"text\n"+pb, "\n", "\r\n"), [][]byte{a, b}, false, 0},
		{"blanks at the ends of lines", strings.ReplaceAll(pa, "\n", " \n"), [][]byte{a}, false, 0},
		{"cut in the body", pa + pb[:len(pb)/2], [][]byte{a}, true, 0},
		{"cut in BEGIN", pa + "-----BEGIN CERT", [][]byte{a}, true, 0},
		{"cut before END", pa + cut, [][]byte{a}, true, 0},
		{"cut before the next", cut + pb, nil, true, reason.BadCertificateFile},
		{"END alone", pa + "-----END CERTIFICATE-----\n" + pb, [][]byte{a}, true, reason.BadCertificateFile},
		{"byte order mark", "\ufeff" + pa, [][]byte{a}, false, 0},
		{"DER before", string(b) + "\n" + pa, nil, true, reason.BadCertificateFile},
		{"indented", "  " + strings.ReplaceAll(pa, "\n", "\n  "), nil, true, reason.BadCertificateFile},
		{"wrong block", pa + strings.ReplaceAll(pb, "CERTIFICATE", "PRIVATE KEY") + pb, [][]byte{a}, true,
			reason.BadCertificateFile},
		{"key labelled as a certificate", pa + string(ca.EncodeCertificate(pkcs8(t))) + pb, [][]byte{a}, true,
			reason.BadCertificateFile},
		{"key inside the block", string(ca.EncodeCertificate(slices.Concat(a, pkcs8(t)))), nil, true,
			reason.BadCertificateFile},
		{"trusted certificate", strings.ReplaceAll(pa, "CERTIFICATE", "TRUSTED CERTIFICATE"), nil, true,
			reason.BadCertificateFile},
		{"END of another block type", strings.Replace(pa, "END CERTIFICATE", "END PUBLIC KEY", 1), nil, true,
			reason.BadCertificateFile},
		{"bad base64", strings.Replace(pa, "MII", "M*I", 1), nil, true, reason.BadCertificateFile},
		{"too long", "-----BEGIN CERTIFICATE-----\n" + strings.Repeat(strings.Repeat("A", 64)+"\n", 400), nil, true,
			reason.DERTooLarge},
		{"endless line", pa + strings.Repeat("A", 1<<20), [][]byte{a}, true, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			for _, in := range []io.Reader{strings.NewReader(c.in), iotest.OneByteReader(strings.NewReader(c.in))} {
				var got [][]byte
				var fault error
				for der, err := range ca.Stream(in) {
					if fault != nil {
						t.Fatal("the stream continues after an error")
					}
					if fault = err; err == nil {
						got = append(got, bytes.Clone(der))
					}
				}
				if len(got) != len(c.want) {
					t.Fatalf("%d certificates, want %d (%v)", len(got), len(c.want), fault)
				}
				for i := range got {
					if !bytes.Equal(got[i], c.want[i]) {
						t.Errorf("certificate %d differs", i)
					}
				}
				if code, _ := reason.CodeOf(fault); (fault != nil) != c.fails || code != c.code {
					t.Errorf("ended with %v, want code %d", fault, c.code)
				}
			}
		})
	}
}

func TestStreamReaderFails(t *testing.T) {
	broken := errors.New("broken pipe")
	in := io.MultiReader(strings.NewReader(string(ca.EncodeCertificate(selfIssue(t, profile.Ed25519)))),
		iotest.ErrReader(broken))
	n := 0
	var last error
	for _, err := range ca.Stream(in) {
		if last = err; err == nil {
			n++
		}
	}
	if n != 1 || !errors.Is(last, broken) {
		t.Errorf("%d certificates, then %v", n, last)
	}
}

// TestStreamStops checks that Stream reads no further than its consumer does.
func TestStreamStops(t *testing.T) {
	one := string(ca.EncodeCertificate(selfIssue(t, profile.Ed25519)))
	n := 0
	for _, err := range ca.Stream(strings.NewReader(strings.Repeat(one, 3))) {
		testkit.Check(t, err)
		n++
		break
	}
	if n != 1 {
		t.Errorf("%d", n)
	}
}
