package record

import (
	"errors"
	"testing"

	"github.com/quorate-pki/quorate/ledger"
)

// TestReadKeyRejectsOtherKeysCertificate checks that ReadKey fails if a damaged index lists another key's publication
// in a key's record.
func TestReadKeyRejectsOtherKeysCertificate(t *testing.T) {
	key, other := ledger.Sum([]byte("one key")), ledger.Sum([]byte("another"))
	pub := Publication{LogIndex: 7, Key: key, Batch: []byte{}}
	get := func(kind Kind, _ []byte) ([]byte, error) {
		if kind == KindPublication {
			return pub.Encode(), nil
		}
		return (&keyWire{Certificates: []statusWire{{LogIndex: 7}}}).append(nil), nil
	}
	k, err := ReadKey(get, key)
	if err != nil || len(k.Certificates) != 1 || k.Certificates[0].LogIndex != 7 {
		t.Fatalf("%+v, %v", k, err)
	}
	if _, err := ReadKey(get, other); !errors.Is(err, ErrBadRecord) {
		t.Errorf("a certificate of another key: %v", err)
	}
	pub.LogIndex = 8
	if _, err := ReadKey(get, key); !errors.Is(err, ErrBadRecord) {
		t.Errorf("a record of another entry: %v", err)
	}
}
