package ledger_test

import (
	"testing"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger"
)

// TestIdentifierSerial pins serials that are part of the protocol. The expected hashes come from sha256sum.
func TestIdentifierSerial(t *testing.T) {
	for _, c := range []struct{ source, number, want string }{
		{"key", "\x01", "P-2C70E12B7A0646F92279F427C7B38E73"},
		{"serial-number", "\x01\x0a", "P-D46E9439E3F5-010A"},
		{"serial-number", "\x00\x80", "P-D46E9439E3F5-80"},
		{"serial-number", "\x80", "P-D46E9439E3F5-N80"},
		{"serial-number", "\x00", "P-D46E9439E3F5-00"},
	} {
		id, err := ledger.ParseIdentifier(c.source, "P-")
		if err != nil {
			t.Fatal(err)
		}
		got, err := id.Serial(&profile.Certificate{
			SPKI: []byte("key"), Issuer: []byte("issuer"), Serial: []byte(c.number),
		}, ledger.Hash{})
		if err != nil || got != c.want {
			t.Errorf("%s %x: got %q, %v; want %q", c.source, c.number, got, err, c.want)
		}
	}
}

func FuzzParseIdentifier(f *testing.F) {
	for _, source := range []string{"names", "key", "subject:OU", "subject:", "unknown", ""} {
		f.Add(source, "")
	}
	f.Fuzz(func(t *testing.T, source, prefix string) {
		id, err := ledger.ParseIdentifier(source, prefix)
		if err == nil && (id.String() != source || id.Prefix != prefix || id.Check() != nil) {
			t.Errorf("%q and %q give %+v", source, prefix, id)
		}
	})
}
