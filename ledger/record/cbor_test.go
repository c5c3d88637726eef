package record

import (
	"bytes"
	"math/rand/v2"
	"reflect"
	"testing"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/internal/fastcbor/fastcbortest"
)

func random[T any](r *rand.Rand) *T {
	v := new(T)
	fastcbortest.Fill(reflect.ValueOf(v).Elem(), r)
	return v
}

// TestFastEncodingMatchesCodec checks that the hand-written encoders produce the same bytes as the general codec.
func TestFastEncodingMatchesCodec(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for range 3000 {
		device, certID, pub, key := random[Device](r), random[CertID](r), random[Publication](r), random[keyWire](r)
		encoded := map[any][]byte{
			device: device.Encode(),
			certID: certID.Encode(),
			pub:    pub.Encode(),
			key:    key.append(nil),
		}
		for v, got := range encoded {
			if want := ledger.Encode(v); !bytes.Equal(got, want) {
				t.Fatalf("%+v is encoded as\n%x, want\n%x", v, got, want)
			}
		}
	}
}

// TestFastDecodingMatchesCodec checks that the hand-written decoders return the same values as the general codec, and
// reject whatever it rejects.
func TestFastDecodingMatchesCodec(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	type plainDevice Device
	type plainCertID CertID
	type plainPublication Publication
	accepted := map[bool]int{}
	for range 20_000 {
		pub := random[Publication](r)
		for _, c := range []struct {
			raw         []byte
			fast, plain any
		}{
			{Device{LogIndex: pub.LogIndex}.Encode(), &Device{}, &plainDevice{}},
			{CertID{LogIndex: pub.LogIndex}.Encode(), &CertID{}, &plainCertID{}},
			{CertID{LogIndex: pub.LogIndex, Digests: pub.Batch}.Encode(), &CertID{}, &plainCertID{}},
			{pub.Encode(), &Publication{}, &plainPublication{}},
		} {
			if r.IntN(2) == 0 {
				c.raw = fastcbortest.Corrupt(c.raw, r)
			}
			err, want := ledger.Decode(c.raw, c.fast), ledger.Decode(c.raw, c.plain)
			if (err == nil) != (want == nil) || err == nil && !bytes.Equal(ledger.Encode(c.fast), c.raw) {
				t.Fatalf("%x: the fast path gives %+v, %v; the codec gives %+v, %v", c.raw, c.fast, err, c.plain, want)
			}
			accepted[err == nil]++
		}
	}
	if accepted[true] < 5000 || accepted[false] < 5000 {
		t.Errorf("%d were accepted and %d refused", accepted[true], accepted[false])
	}
}

func TestUsualKeyDecodesLikeAnyOther(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for range 3000 {
		raw := ledger.Encode(keyWire{Certificates: []statusWire{*random[statusWire](r)}})
		var w keyWire
		if !w.decodeUsual(raw) || !bytes.Equal(ledger.Encode(w), raw) {
			t.Fatalf("%x is decoded as %+v", raw, w)
		}
		raw[r.IntN(len(raw))] ^= 1 << r.IntN(8)
		if w.decodeUsual(raw) && !bytes.Equal(ledger.Encode(w), raw) {
			t.Fatalf("the altered %x is decoded as %+v", raw, w)
		}
	}
}
