package ledger

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"
	"reflect"
	"testing"
)

// fillRandom fills a value recursively with random data, and leaves some pointers and slices nil. Every field is
// eventually set, which exposes a new field that the hand-written encoder lacks.
func fillRandom(v reflect.Value, r *rand.Rand) {
	empty := r.IntN(3) == 0
	switch v.Kind() {
	case reflect.Pointer:
		if !empty {
			v.Set(reflect.New(v.Type().Elem()))
			fillRandom(v.Elem(), r)
		}
	case reflect.Slice:
		if !empty {
			v.Set(reflect.MakeSlice(v.Type(), r.IntN(300), 300))
		}
		fallthrough
	case reflect.Array:
		if v.Type().Elem().Kind() == reflect.Uint8 {
			for b := v.Bytes(); len(b) > 0 && r.IntN(20) > 0; b = b[min(8, len(b)):] {
				copy(b, binary.LittleEndian.AppendUint64(nil, r.Uint64()>>r.IntN(64)))
			}
			return
		}
		for i := range v.Len() {
			if r.IntN(20) > 0 || v.Len() < 20 {
				fillRandom(v.Index(i), r)
			}
		}
	case reflect.String:
		v.SetString("text"[:r.IntN(5)])
	case reflect.Struct:
		for i := range v.NumField() {
			if v.Type().Field(i).IsExported() {
				fillRandom(v.Field(i), r)
			}
		}
	case reflect.Bool:
		v.SetBool(!empty)
	default:
		if !empty {
			v.SetUint(r.Uint64() >> r.IntN(64) & (1<<v.Type().Bits() - 1))
		}
	}
}

// TestFastEncodingMatchesCodec checks that the hand-written encoders produce the same bytes as the general codec, and
// that these decode to the same value.
func TestFastEncodingMatchesCodec(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	demand := func(byHand []byte, v any) {
		t.Helper()
		if want := Encode(v); !bytes.Equal(byHand, want) {
			t.Fatalf("%+v is encoded as\n%x, want\n%x", v, byHand, want)
		}
	}
	for range 3000 {
		var (
			device DeviceRecord
			certID CertIDRecord
			pub    PublicationRecord
			key    keyWire
			op     OpEntry
		)
		for _, v := range []any{&device, &certID, &pub, &key, &op} {
			fillRandom(reflect.ValueOf(v).Elem(), r)
		}
		demand(device.Encode(), device)
		demand(certID.Encode(), certID)
		demand(pub.Encode(), &pub)
		demand(key.append(nil), &key)
		demand(op.Encode()[3:], &op)

		_, env, block := randomBlock(r)
		demand(block.append(nil), block)
		demand(block.Txs[0].append(nil), block.Txs[0])
		if got, want := block.size(), len(Encode(block)); block.Version < 24 && block.Txs[0].Version < 24 && len(block.Txs) == 1 && got != want {
			t.Fatalf("%+v has %d bytes, want %d", block, want, got)
		}
		demand(toBeSigned(env.Protected, env.Payload, ForDryRun), []any{"Signature", []byte{}, env.Protected, []byte(ForDryRun), env.Payload})
	}
}

// TestFastDecodingMatchesCodec checks that the hand-written decoders return the same values as the general codec, and
// reject whatever it rejects.
func TestFastDecodingMatchesCodec(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	type plainDevice DeviceRecord
	type plainCertID CertIDRecord
	type plainPublication PublicationRecord
	type plainTx Tx
	type plainHeader Header
	type plainEnvelope envelope
	type plainSubmission submissionWire
	type plainBlock blockWire
	accepted, refused := 0, 0
	for range 20_000 {
		var pub PublicationRecord
		fillRandom(reflect.ValueOf(&pub).Elem(), r)
		tx, env, block := randomBlock(r)
		var header Header
		fillRandom(reflect.ValueOf(&header).Elem(), r)
		for _, c := range []struct {
			raw        []byte
			hand, want any
		}{
			{DeviceRecord{LogIndex: pub.LogIndex}.Encode(), &DeviceRecord{}, &plainDevice{}},
			{CertIDRecord{LogIndex: pub.LogIndex}.Encode(), &CertIDRecord{}, &plainCertID{}},
			{CertIDRecord{LogIndex: pub.LogIndex, Digests: pub.Batch}.Encode(), &CertIDRecord{}, &plainCertID{}},
			{pub.Encode(), &PublicationRecord{}, &plainPublication{}},
			{Encode(tx), &Tx{}, &plainTx{}},
			{Encode(header), &Header{}, &plainHeader{}},
			{Encode(env), &envelope{}, &plainEnvelope{}},
			{Encode(block.Txs[0]), &submissionWire{}, &plainSubmission{}},
			{Encode(block), &blockWire{}, &plainBlock{}},
		} {
			if r.IntN(2) == 0 {
				c.raw = corrupt(c.raw, r)
			}
			err, want := Decode(c.raw, c.hand), Decode(c.raw, c.want)
			if (err == nil) != (want == nil) {
				t.Fatalf("%x: the fast path gives %+v, %v; the codec gives %+v, %v", c.raw, c.hand, err, c.want, want)
			}
			if err != nil {
				refused++
				continue
			}
			accepted++
			if !bytes.Equal(Encode(c.hand), Encode(c.want)) || !bytes.Equal(Encode(c.hand), c.raw) {
				t.Fatalf("%x: the fast path gives %+v; the codec gives %+v", c.raw, c.hand, c.want)
			}
		}
	}
	if accepted < 5000 || refused < 5000 {
		t.Errorf("%d were accepted and %d refused", accepted, refused)
	}
}

// randomBlock returns a random transaction, envelope and block. They are unrelated and need not be valid.
func randomBlock(r *rand.Rand) (tx Tx, env envelope, b blockWire) {
	number := func() uint64 { return r.Uint64() >> r.IntN(64) }
	octets := func() []byte { return make([]byte, r.IntN(30)) }
	tx = Tx{Version: number(), Work: number(), Weight: number(),
		Expires: Millis(number()), Mode: Mode(number()),
		Signers: make([]Hash, r.IntN(3)), Bodies: make([]Hash, r.IntN(30))}
	env = envelope{Protected: octets(), Payload: octets()}
	for range r.IntN(4) {
		env.Signatures = append(env.Signatures, coseSignature{Protected: octets(), Signature: octets()})
	}
	b = blockWire{Version: number(), Header: SignedHeader{Header: octets(), Signature: octets()}}
	for range 1 + r.IntN(3) {
		w := submissionWire{Version: number(), Envelope: octets()}
		for range r.IntN(4) {
			w.Bodies = append(w.Bodies, octets())
		}
		b.Txs = append(b.Txs, w)
	}
	return tx, env, b
}

// TestFastDecodingArrayLimit checks that the hand-written decoders have the same limit on array lengths as the general
// codec.
func TestFastDecodingArrayLimit(t *testing.T) {
	type plain submissionWire
	for n, fine := range map[int]bool{MaxOperations: true, MaxOperations + 1: true, MaxOperations + 2: false} {
		raw := Encode(submissionWire{Bodies: make([][]byte, n)})
		if err, want := Decode(raw, &submissionWire{}), Decode(raw, &plain{}); (err == nil) != fine || (want == nil) != fine {
			t.Errorf("%d bodies: the fast path gives %v; the codec gives %v", n, err, want)
		}
	}
}

// corrupt changes random bytes of an encoding, mostly near its start, or changes its length.
func corrupt(raw []byte, r *rand.Rand) []byte {
	for range 1 + r.IntN(2) {
		if len(raw) == 0 {
			break
		}
		at := r.IntN(len(raw))
		if r.IntN(2) == 0 {
			at %= 20
		}
		switch r.IntN(4) {
		case 0:
			raw[at] = byte(r.Uint32())
		case 1:
			raw[at] ^= 1 << r.IntN(8)
		case 2:
			raw = append(raw[:at], append([]byte{byte(r.Uint32())}, raw[at:]...)...)
		case 3:
			raw = raw[:len(raw)-r.IntN(2)]
		}
	}
	return raw
}

// TestFastPublishDecodingMatchesCodec checks that the hand-written decoder of publications agrees with the general
// codec.
func TestFastPublishDecodingMatchesCodec(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	byHand, issued := 0, 0
	for range 20_000 {
		p := Publish{Profile: r.Uint64() >> r.IntN(64), Certificate: make([]byte, r.IntN(600))}
		if r.IntN(10) == 0 {
			p.Commitment = new(Hash)
		}
		if r.IntN(2) == 0 {
			p.CA = &Hash{byte(r.Uint32())}
		}
		raw := EncodeBody(OpPublish, p)
		if r.IntN(3) > 0 {
			raw = corrupt(raw, r)
		}
		if at := len(raw) - 1 - r.IntN(40); at > 0 && r.IntN(3) == 0 {
			raw[at] ^= 1 << r.IntN(8) // in the CA field
		}
		got := parsePublish(raw)
		if got == nil {
			continue
		}
		byHand++
		if got.CA != nil {
			issued++
		}
		var w bodyWire
		var want Publish
		if err := Decode(raw, &w); err != nil || w.Op != OpPublish {
			t.Fatalf("%x: the fast path accepts it, but the codec gives %v", raw, err)
		}
		if err := Decode(w.Arguments, &want); err != nil || checkBody(&want) != nil || !reflect.DeepEqual(got, &want) {
			t.Fatalf("%x: the fast path gives %+v, want %+v: %v", raw, got, want, err)
		}
	}
	if byHand < 5000 || issued < 2000 {
		t.Errorf("the fast path read only %d bodies, %d of them with a CA", byHand, issued)
	}
}
