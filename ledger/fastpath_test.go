package ledger

import (
	"bytes"
	"math/rand/v2"
	"reflect"
	"testing"

	"github.com/quorate-pki/quorate/ledger/internal/fastcbor/fastcbortest"
)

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
		var op OpEntry
		fastcbortest.Fill(reflect.ValueOf(&op).Elem(), r)
		demand(op.Encode()[3:], &op)

		_, env, block := randomBlock(r)
		demand(block.append(nil), block)
		demand(block.Txs[0].append(nil), block.Txs[0])
		got, want := block.size(), len(Encode(block))
		if block.Version < 24 && block.Txs[0].Version < 24 && len(block.Txs) == 1 && got != want {
			t.Fatalf("%+v has %d bytes, want %d", block, want, got)
		}
		demand(toBeSigned(env.Protected, env.Payload, ForDryRun), []any{
			"Signature",
			[]byte{},
			env.Protected,
			[]byte(ForDryRun),
			env.Payload,
		})
	}
}

// TestFastDecodingMatchesCodec checks that the hand-written decoders return the same values as the general codec, and
// reject whatever it rejects.
func TestFastDecodingMatchesCodec(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	type plainTx Tx
	type plainHeader Header
	type plainEnvelope envelope
	type plainSubmission submissionWire
	type plainBlock blockWire
	accepted, refused := 0, 0
	for range 20_000 {
		tx, env, block := randomBlock(r)
		var header Header
		fastcbortest.Fill(reflect.ValueOf(&header).Elem(), r)
		for _, c := range []struct {
			raw        []byte
			hand, want any
		}{
			{Encode(tx), &Tx{}, &plainTx{}},
			{Encode(header), &Header{}, &plainHeader{}},
			{Encode(env), &envelope{}, &plainEnvelope{}},
			{Encode(block.Txs[0]), &submissionWire{}, &plainSubmission{}},
			{Encode(block), &blockWire{}, &plainBlock{}},
		} {
			if r.IntN(2) == 0 {
				c.raw = fastcbortest.Corrupt(c.raw, r)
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
	b = blockWire{Version: number(), Header: SignedHeader{Header: octets(), Signature: octets()}, Opening: octets()}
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
		err, want := Decode(raw, &submissionWire{}), Decode(raw, &plain{})
		if (err == nil) != fine || (want == nil) != fine {
			t.Errorf("%d bodies: the fast path gives %v; the codec gives %v", n, err, want)
		}
	}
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
			raw = fastcbortest.Corrupt(raw, r)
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
