package foreign

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"math/big"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestReadNote(t *testing.T) {
	got, err := ReadNote(strings.NewReader("\ufeffSerial,model\r\n# lot 17\n\n A-1 ,x\n\"B,2\"\n"), "lot.csv")
	if want := []string{"A-1", "B,2"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
	for text, want := range map[string]string{
		"serial\n":                       "lists no device",
		"A\n" + strings.Repeat("x", 200): "lot.csv:2",
		"\"A":                            "line 1",
	} {
		if _, err := ReadNote(strings.NewReader(text), "lot.csv"); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.20q: got %v, want %q", text, err, want)
		}
	}
}

func TestReadNoteAsToolsWriteIt(t *testing.T) {
	key := strings.Repeat("aB", 32)
	for text, want := range map[string][]string{
		"\ufeff\"Serial Number\";\"Model, size\"\r\n\"A,1\";\"x\ny\"\r\nA-2;1,5\r\n;\r\n": {"A,1", "A-2"},
		"sep=;\nserial;model\nA-1;x\n":   {"A-1"},
		"# lot 17, pallet 2\nA#1;x\n":    {"A#1"},
		"A-1,x;y\rA-2,x\r":               {"A-1", "A-2"},
		"\xff\xfeA\x00\t\x00x\x00\n\x00": {"A"},
		"00:1A:2B\n":                     {"00:1A:2B"},
		key + "  -\n" + key + " *dev.der\n" + strings.Repeat("aB:", 31) + "aB\n": {key, key, key},
	} {
		if got, err := ReadNote(strings.NewReader(text), "lot.csv"); err != nil || !slices.Equal(got, want) {
			t.Errorf("%q: got %q, %v; want %q", text, got, err, want)
		}
	}
}

func FuzzReadNote(f *testing.F) {
	f.Add("serial\nA-1,x\n")
	f.Fuzz(func(t *testing.T, text string) {
		entries, err := ReadNote(strings.NewReader(text), "lot.csv")
		if err == nil && (len(entries) == 0 || slices.Contains(entries, "")) {
			t.Errorf("accepted %q", entries)
		}
	})
}

func FuzzReadCRL(f *testing.F) {
	key, now := ed25519.NewKeyFromSeed(make([]byte, 32)), time.Unix(1_800_000_000, 0)
	ca := &x509.Certificate{
		Subject: pkix.Name{CommonName: "CA"}, SubjectKeyId: []byte{1}, KeyUsage: x509.KeyUsageCRLSign,
		PublicKey: key.Public(),
	}
	der, err := x509.CreateRevocationList(rand.Reader, &x509.RevocationList{
		Number:                    big.NewInt(1),
		ThisUpdate:                now,
		NextUpdate:                now,
		RevokedCertificateEntries: []x509.RevocationListEntry{{SerialNumber: big.NewInt(10), RevocationTime: now}},
	}, ca, key)
	if err != nil {
		f.Fatal(err)
	}
	f.Add(der)
	f.Fuzz(func(t *testing.T, raw []byte) {
		list, err := readCRL(raw, []*x509.Certificate{ca}, now, now)
		if err == nil && (len(list.entries) != 1 || !strings.HasSuffix(list.entries[0].link, ":a")) {
			t.Errorf("accepted entries that the CA did not sign: %v", list.entries)
		}
	})
}
