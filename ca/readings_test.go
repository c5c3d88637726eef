package ca_test

import (
	"bytes"
	"crypto/ed25519"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/pem"
	"math/big"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/smallstep/pkcs7"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
)

// lookalike returns a new self-signed CA certificate. All have one subject, so any two of them look like a chain.
func lookalike(note string) []byte {
	public, key, _ := ed25519.GenerateKey(nil)
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "device"}, IsCA: true, BasicConstraintsValid: true,
		ExtraExtensions: []pkix.Extension{{Id: asn1.ObjectIdentifier{1, 2, 3}, Value: []byte(note)}},
	}
	return testkit.Must(x509.CreateCertificate(nil, template, template, public, key))
}

// wrappings returns a certificate in many forms, by name.
func wrappings(der []byte) map[string]string {
	text, container := string(ca.EncodeCertificate(der)), testkit.Must(pkcs7.DegenerateCertificate(der))
	return map[string]string{
		"PEM":             text,
		"DER":             string(der),
		"PKCS#7":          string(container),
		"PKCS#7 in PEM":   string(pem.EncodeToMemory(&pem.Block{Type: "PKCS7", Bytes: container})),
		"UTF-16":          "\xff\xfe" + strings.Join(strings.Split(text, ""), "\x00") + "\x00",
		"byte order mark": "\ufeff" + text,
		"a later mark":    "text\n\ufeff" + text,
		"an empty line":   strings.Replace(text, "\n-----END", "\n\n-----END", 1),
		"a header":        strings.Replace(text, "-----\n", "-----\nName: value\n\n", 1),
		"trusted":         strings.ReplaceAll(text, "CERTIFICATE", "TRUSTED CERTIFICATE"),
		"old label":       strings.ReplaceAll(text, "CERTIFICATE", "X509 CERTIFICATE"),
		"key label":       strings.ReplaceAll(text, "CERTIFICATE", "PRIVATE KEY"),
		"inside DER":      string(lookalike("\n" + text)),
	}
}

// TestOpenSSLReadsTheSameCertificate puts two certificates into one file, in every pair of forms.
func TestOpenSSLReadsTheSameCertificate(t *testing.T) {
	openssl, path := testtier.Peer(t, "openssl"), filepath.Join(t.TempDir(), "file")
	seconds := wrappings(lookalike(""))
	seconds["nothing"] = ""
	accepted := 0
	for firstName, first := range wrappings(lookalike("")) {
		for secondName, second := range seconds {
			name, file := firstName+", then "+secondName, []byte(first)
			if second != "" {
				file = append(file, "\n"+second...)
			}
			testkit.Check(t, os.WriteFile(path, file, 0o644))
			imported, err := ca.ImportCertificate(path)
			if err != nil {
				continue
			}
			accepted++
			theirs, err := exec.Command(openssl, "x509", "-in", path, "-outform", "DER").Output()
			if err == nil && !bytes.Equal(imported, theirs) {
				t.Errorf("%s: an import reads another certificate than OpenSSL", name)
			}
			if der, refusal := ca.ReadCertificate(path); refusal == nil && !bytes.Equal(der, theirs) {
				t.Errorf("%s: a check reads a certificate that OpenSSL does not read: %v", name, err)
			}
		}
	}
	if accepted < 10 {
		t.Errorf("imports read only %d of the files", accepted)
	}
}

// FuzzDecodeCertificate checks that a file which crypto/tls would read too means the same certificate to it.
func FuzzDecodeCertificate(f *testing.F) {
	for _, file := range wrappings(lookalike("")) {
		f.Add([]byte(file))
	}
	f.Fuzz(func(t *testing.T, file []byte) {
		der, err := ca.DecodeCertificate(file)
		block, _ := pem.Decode(bytes.TrimPrefix(file, []byte("\ufeff")))
		if err == nil && block != nil && block.Type == "CERTIFICATE" && !bytes.Contains(block.Bytes, der) {
			t.Errorf("got another certificate than the first block's from %q", file)
		}
	})
}
